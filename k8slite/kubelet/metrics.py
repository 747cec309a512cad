"""The kubelet's metrics, under their upstream names so that existing dashboards work.

For what is read from its state at each scrape, see `stats.kubelet_metrics`.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from typing import Final

import trio

from k8slite.api.meta import Obj
from k8slite.client.build_info import export_build_info
from k8slite.kubelet.pods import all_containers, ephemeral_containers, init_containers
from k8slite.kubelet.probes.machine import ProbeKind
from k8slite.kubelet.runtime.interface import ContainerStatus
from raftkv.base.prometheus import DEFAULT_BUCKETS, Metrics

_LONG_SECONDS: Final = (0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 300, 600, 1800, 3600)
_PROBED: Final = ("container", "namespace", "pod", "probe_type")
_RESULTS: Final = {True: "successful", False: "failed"}
HELP = {
    "kubelet_admission_rejections_total": "Pods that the kubelet refused to run.",
    "kubelet_evictions": "Evicted pods, by the signal or limit that caused it.",
    "kubelet_pleg_relist_duration_seconds": "Time to list the runtime's containers.",
    "kubelet_pod_start_duration_seconds": "Time to start a new pod.",
    "kubelet_pod_worker_duration_seconds": "Time to sync a pod.",
    "kubelet_runtime_operations_duration_seconds": "Time that a runtime call took.",
    "kubelet_runtime_operations_errors_total": "Failed runtime calls.",
    "kubelet_runtime_operations_total": "Runtime calls.",
    "kubelet_started_containers_errors_total": "Failed attempts to start a container.",
    "kubelet_started_containers_total": "Attempts to start a container.",
    "kubelet_started_pods_errors_total": "Failed attempts to create a sandbox.",
    "kubelet_started_pods_total": "Attempts to create a sandbox.",
    "kubelet_terminated_containers_total": "Containers that have exited.",
    "prober_probe_duration_seconds": "Time that a probe took.",
    "prober_probe_total": "Probes, by result.",
}


class KubeletMetrics:
    """The kubelet's metrics: `registry` is served at /metrics, `probes` at /metrics/probes."""

    def __init__(self) -> None:
        self.registry = Metrics(HELP)
        self.probes = Metrics(HELP)
        export_build_info(self.registry)
        counter, histogram = self.registry.counter, self.registry.histogram
        kind, operation = ("container_type",), ("operation_type",)
        self._pods = counter("kubelet_started_pods_total")
        self._pod_errors = counter("kubelet_started_pods_errors_total")
        self._pods.add(by=0)
        self._pod_errors.add(by=0)
        self._started = counter("kubelet_started_containers_total", kind)
        self._start_errors = counter("kubelet_started_containers_errors_total", ("code", *kind))
        self._terminated = counter(
            "kubelet_terminated_containers_total", (*kind, "exit_code", "reason")
        )
        self._operations = counter("kubelet_runtime_operations_total", operation)
        self._operation_errors = counter("kubelet_runtime_operations_errors_total", operation)
        self._operation_seconds = histogram(
            "kubelet_runtime_operations_duration_seconds", operation, DEFAULT_BUCKETS
        )
        self.rejections = counter("kubelet_admission_rejections_total", ("reason",))
        self.evictions = counter("kubelet_evictions", ("eviction_signal",))
        self.pod_start_seconds = histogram("kubelet_pod_start_duration_seconds", (), _LONG_SECONDS)
        self.sync_seconds = histogram(
            "kubelet_pod_worker_duration_seconds", operation, DEFAULT_BUCKETS
        )
        self.relist_seconds = histogram("kubelet_pleg_relist_duration_seconds", (), DEFAULT_BUCKETS)
        self._probes = self.probes.counter("prober_probe_total", (*_PROBED, "pod_uid", "result"))
        self._probe_seconds = self.probes.histogram(
            "prober_probe_duration_seconds", _PROBED, DEFAULT_BUCKETS
        )

    @contextmanager
    def starting_pod(self) -> Iterator[None]:
        """Count an attempt to create a sandbox, and its failure."""
        self._pods.add()
        try:
            yield
        except Exception:
            self._pod_errors.add()
            raise

    @contextmanager
    def operation(self, name: str) -> Iterator[None]:
        """Count and time a call of the runtime."""
        began = trio.current_time()
        try:
            yield
        except Exception:
            self._operation_errors.add(name)
            raise
        finally:
            self._operations.add(name)
            self._operation_seconds.observe(trio.current_time() - began, name)

    def container_started(self, pod: Obj, name: str, error: str = "") -> None:
        """Count an attempt to start a container. `error` is the reason of its failure."""
        kind = _container_type(pod, name)
        self._started.add(kind)
        if error:
            self._start_errors.add(error, kind)

    def container_terminated(self, pod: Obj, status: ContainerStatus) -> None:
        kind = _container_type(pod, status.name)
        self._terminated.add(kind, str(status.exit_code), status.reason)

    def probed(self, pod: Obj, name: str, kind: ProbeKind, success: bool, seconds: float) -> None:
        labels = _probe_labels(pod, name, kind)
        self._probes.add(*labels, pod["metadata"]["uid"], _RESULTS[success])
        self._probe_seconds.observe(seconds, *labels)

    def forget(self, pod: Obj) -> None:
        """Remove the series of a pod that is gone."""
        for container, kind in product(all_containers(pod), ProbeKind):
            labels = _probe_labels(pod, container["name"], kind)
            self._probe_seconds.remove(*labels)
            for result in _RESULTS.values():
                self._probes.remove(*labels, pod["metadata"]["uid"], result)


def _probe_labels(pod: Obj, name: str, kind: ProbeKind) -> tuple[str, ...]:
    return name, pod["metadata"]["namespace"], pod["metadata"]["name"], kind.value.capitalize()


def _container_type(pod: Obj, name: str) -> str:
    if any(each["name"] == name for each in init_containers(pod)):
        return "init_container"
    if any(each["name"] == name for each in ephemeral_containers(pod)):
        return "ephemeral_container"
    return "container"
