package com.example.pages;

import io.fabric8.kubernetes.client.http.AsyncBody;
import io.fabric8.kubernetes.client.http.HttpRequest;
import io.fabric8.kubernetes.client.http.HttpResponse;
import io.fabric8.kubernetes.client.http.Interceptor;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;

/**
 * Ends the process when the leader has not renewed its Lease for the renew deadline.
 *
 * <p>fabric8 checks that deadline only between requests. While a renewal hangs, the leader would
 * keep working, even after a standby has taken over.
 */
final class LeaseWatchdog implements Interceptor {
  private final ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
  private final Duration renewDeadline;
  private Future<?> exit;

  LeaseWatchdog(Duration renewDeadline) {
    this.renewDeadline = renewDeadline;
  }

  @Override
  public void after(
      HttpRequest request, HttpResponse<?> response, AsyncBody.Consumer<List<ByteBuffer>> body) {
    // This operator writes only one Lease, and each successful write acquires or renews it.
    boolean isLease = request.uri().getPath().contains("/apis/coordination.k8s.io/");
    if (isLease && !request.method().equals("GET") && response.isSuccessful()) {
      restartTimer();
    }
  }

  private synchronized void restartTimer() {
    if (exit != null) {
      exit.cancel(false);
    }
    exit = timer.schedule(this::halt, renewDeadline.toMillis(), TimeUnit.MILLISECONDS);
  }

  private void halt() {
    System.err.println("exiting, because the Lease was not renewed in time");
    // System.exit would let the reconcilers go on until the shutdown hooks have finished.
    Runtime.getRuntime().halt(1);
  }
}
