"""The scheduler's metrics, with the names of kube-scheduler."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from raftkv.base.prometheus import Metrics, exponential_buckets

SECONDS = exponential_buckets(0.001, 15)
LONG_SECONDS = exponential_buckets(0.01, 20)
COUNTS = (1.0, 2.0, 4.0, 8.0, 16.0)
HELP = {
    "scheduler_pending_pods": "Pods waiting in each queue.",
    "scheduler_plugin_errors_total": "Unexpected errors, each of which failed one pod.",
    "scheduler_plugin_unschedulable_total": "Attempts in which a plugin rejected a pod.",
    "scheduler_pod_scheduling_attempts": "Attempts needed to schedule a pod.",
    "scheduler_pod_scheduling_sli_duration_seconds": "Time to schedule a pod, over all attempts.",
    "scheduler_preemption_attempts_total": "Attempts to preempt pods.",
    "scheduler_queue_incoming_pods_total": "Pods added to each queue.",
    "scheduler_schedule_attempts_total": "Scheduling attempts, by result.",
    "scheduler_scheduling_algorithm_duration_seconds": "Time to choose a node for a pod.",
    "scheduler_scheduling_attempt_duration_seconds": "Time that one attempt took.",
}


class Measures:
    def __init__(self, metrics: Metrics) -> None:
        metrics.describe(HELP)
        self._metrics = metrics
        labels = ("profile", "result")
        self.attempts = metrics.counter("scheduler_schedule_attempts_total", labels)
        self.attempt_seconds = metrics.histogram(
            "scheduler_scheduling_attempt_duration_seconds", labels, SECONDS
        )
        self.algorithm_seconds = metrics.histogram(
            "scheduler_scheduling_algorithm_duration_seconds", (), SECONDS
        )
        self.pod_seconds = metrics.histogram(
            "scheduler_pod_scheduling_sli_duration_seconds", ("attempts",), LONG_SECONDS
        )
        self.pod_attempts = metrics.histogram("scheduler_pod_scheduling_attempts", (), COUNTS)
        self.preemptions = metrics.counter("scheduler_preemption_attempts_total")
        self.unschedulable = metrics.counter(
            "scheduler_plugin_unschedulable_total", ("plugin", "profile")
        )
        self.errors = metrics.counter(
            "scheduler_plugin_errors_total", ("extension_point", "plugin", "profile")
        )
        self.incoming = metrics.counter("scheduler_queue_incoming_pods_total", ("event", "queue"))

    def watch_queue(self, count: Callable[[str], int], places: Mapping[str, str]) -> None:
        """Export the number of pods in each part of the queue.

        `places` holds kube-scheduler's names.
        """
        self._metrics.gauge(
            "scheduler_pending_pods",
            ("queue",),
            lambda: {(shown,): float(count(place)) for place, shown in places.items()},
        )
