// A controller that follows fabric8's leader election example. See ../logs.py for its log.
import org.apache.flink.kubernetes.shaded.io.fabric8.kubernetes.api.model.ConfigMap;
import org.apache.flink.kubernetes.shaded.io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import org.apache.flink.kubernetes.shaded.io.fabric8.kubernetes.client.*;
import org.apache.flink.kubernetes.shaded.io.fabric8.kubernetes.client.dsl.base.*;
import org.apache.flink.kubernetes.shaded.io.fabric8.kubernetes.client.extended.leaderelection.*;
import org.apache.flink.kubernetes.shaded.io.fabric8.kubernetes.client.extended.leaderelection.resourcelock.*;
import java.io.*;
import java.time.Duration;
import java.util.Locale;
import java.util.UUID;
import java.util.concurrent.*;

public class Fabric8 {
    static final String POD = System.getenv("POD");
    static final String IDENTITY = System.getenv("SUFFIX") == null ? POD : POD + "_" + UUID.randomUUID();
    static final ScheduledExecutorService TIMERS = Executors.newScheduledThreadPool(2);
    static PrintStream log;
    static Future<?> watchdog;

    /** Logs the writes that succeed, because the library has no callback for them. */
    static class RecordingLock extends LeaseLock {
        RecordingLock() {
            super("default", "controller", IDENTITY);
        }

        @Override
        public synchronized void create(KubernetesClient client, LeaderElectionRecord lease) {
            super.create(client, lease);
            recordWrite(lease);
        }

        @Override
        public synchronized void update(KubernetesClient client, LeaderElectionRecord lease) {
            super.update(client, lease);
            recordWrite(lease);
        }
    }

    static void record(String event) {
        String line = String.format(Locale.ROOT, "%.3f %s%n", System.currentTimeMillis() / 1e3, event);
        log.print(line);
        System.out.print(line);
    }

    static void recordWrite(LeaderElectionRecord lease) {
        record(IDENTITY.equals(lease.getHolderIdentity()) ? "renewed" : "released");
        if (watchdog != null) {
            watchdog.cancel(false);
        }
        if (System.getenv("WATCHDOG") != null) {
            long delay = seconds("DEADLINE").toMillis();
            watchdog = TIMERS.schedule(Fabric8::exitAfterLoss, delay, TimeUnit.MILLISECONDS);
        }
    }

    static void exitAfterLoss() {
        record("lost");
        Runtime.getRuntime().halt(1);
    }

    static Duration seconds(String name) {
        return Duration.ofMillis((long) (Double.parseDouble(System.getenv(name)) * 1000));
    }

    static void work(KubernetesClient client) {
        record("working");
        ConfigMap map = new ConfigMapBuilder().withNewMetadata().withName("work").endMetadata().build();
        String patch = "{\"data\": {\"at\": \"" + System.nanoTime() + "\"}}";
        try {
            client.configMaps().resource(map).patch(PatchContext.of(PatchType.JSON_MERGE), patch);
        } catch (KubernetesClientException error) {
            System.out.println(error);
        }
    }

    public static void main(String[] arguments) throws IOException {
        log = new PrintStream(new FileOutputStream("/logs/" + POD + ".log", true));
        record("started");
        // The election keeps the default timeout and retries. The work has none that its log would miss.
        KubernetesClient client = new KubernetesClientBuilder().build();
        RequestConfig once = new RequestConfigBuilder().withRequestTimeout(1000).withRequestRetryBackoffLimit(0).build();
        KubernetesClient worker = client.newClient(once).adapt(KubernetesClient.class);
        Runnable lead = () -> TIMERS.scheduleWithFixedDelay(() -> work(worker), 0, 500, TimeUnit.MILLISECONDS);
        LeaderElectionConfig config = new LeaderElectionConfigBuilder()
            .withName("controller")
            .withLock(new RecordingLock())
            .withLeaseDuration(seconds("LEASE"))
            .withRenewDeadline(seconds("DEADLINE"))
            .withRetryPeriod(seconds("RETRY"))
            .withLeaderCallbacks(new LeaderCallbacks(lead, Fabric8::exitAfterLoss, leader -> {}))
            .build();
        client.leaderElector().withConfig(config).build().run();
    }
}
