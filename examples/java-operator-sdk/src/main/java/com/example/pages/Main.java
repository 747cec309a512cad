package com.example.pages;

import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.javaoperatorsdk.operator.Operator;
import io.javaoperatorsdk.operator.api.config.LeaderElectionConfiguration;
import io.javaoperatorsdk.operator.api.config.LeaderElectionConfigurationBuilder;
import java.util.List;
import java.util.UUID;

/** An operator that keeps a ConfigMap for each Page. README.md shows how to test it. */
public final class Main {
  private Main() {}

  public static void main(String[] arguments) throws InterruptedException {
    var operator =
        new Operator(
            settings -> {
              if (List.of(arguments).contains("--leader-elect")) {
                var election = election();
                settings.withLeaderElectionConfiguration(election);
                settings.withKubernetesClient(clientWithWatchdog(election));
              }
            });
    operator.register(new PageReconciler());
    operator.start();
    Thread.currentThread().join();
  }

  private static KubernetesClient clientWithWatchdog(LeaderElectionConfiguration election) {
    var watchdog = new LeaseWatchdog(election.getRenewDeadline());
    return new KubernetesClientBuilder()
        .withHttpClientBuilderConsumer(http -> http.addOrReplaceInterceptor("watchdog", watchdog))
        .build();
  }

  private static LeaderElectionConfiguration election() {
    // The default identity is the pod's name. A restarted container would find that name in the
    // Lease, and start to work before it has renewed the Lease.
    String pod = System.getenv().getOrDefault("HOSTNAME", "pages");
    return LeaderElectionConfigurationBuilder.aLeaderElectionConfiguration("pages")
        .withLeaseNamespace(System.getenv().getOrDefault("POD_NAMESPACE", "default"))
        .withIdentity(pod + "_" + UUID.randomUUID())
        .build();
  }
}
