"""`/metrics/resource` and `/metrics/cadvisor`: the samples in Prometheus' text format. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from k8slite.kubelet.runtime.interface import NOTHING, ContainerStatus, Usage
from k8slite.kubelet.stats.sample import NANO, Sample
from k8slite.kubelet.stats.summary import PodContainers
from k8slite.kubelet.stats.traffic import Traffic
from raftkv.base.prometheus import TEXT_TYPE, format_family, format_labels, format_sample

CONTENT_TYPE = TEXT_TYPE
SANDBOX_IMAGE: Final = "registry.k8s.io/pause"


class _Family(NamedTuple):
    """A metric with its samples as lines of text."""

    name: str
    kind: str
    help: str
    lines: list[str]

    def add(self, labels: Mapping[str, str], value: float, at: float | None) -> None:
        self.lines.append(format_sample(self.name, format_labels(labels.items()), value, at))


def _text(families: Iterable[_Family]) -> str:
    return "".join(format_family(each.name, each.kind, each.lines, each.help) for each in families)


def resource_text(
    node: Sample | None, pods: Iterable[PodContainers], samples: Mapping[str, Sample]
) -> str:
    """Return the kubelet's resource metrics, which metrics-server reads."""
    names = {
        (what, kind): _Family(
            f"{what}_{name}",
            type_,
            f"[STABLE] {text} of the {what}",
            [],
        )
        for what in ("container", "node", "pod")
        for kind, name, type_, text in (
            ("cpu", "cpu_usage_seconds_total", "counter", "Cumulative cpu time consumed"),
            ("memory", "memory_working_set_bytes", "gauge", "Current working set"),
        )
    }
    starts = _Family(
        "container_start_time_seconds", "gauge", "[STABLE] Start time of the container", []
    )

    def add(what: str, labels: Mapping[str, str], usage: Usage, at: float) -> None:
        names[what, "cpu"].add(labels, usage.cpu_ns / NANO, at)
        names[what, "memory"].add(labels, usage.working_set_bytes, at)

    if node is not None:
        add("node", {}, node.usage, node.at)
    for pod, status, sample in _each(pods, samples):
        labels = {"container": status.name, **pod}
        add("container", labels, sample.usage, sample.at)
        starts.add(labels, status.started_at, sample.at)
    for pod, usage, at in _sums(_each(pods, samples)):
        add("pod", pod, usage, at)
    error = _Family(
        "resource_scrape_error", "gauge", "[STABLE] 1 if there was an error, 0 otherwise", []
    )
    error.add({}, 0, None)
    return _text([*names.values(), starts, error])


_Row = tuple[dict[str, str], ContainerStatus, Sample]


def _each(pods: Iterable[PodContainers], samples: Mapping[str, Sample]) -> Iterable[_Row]:
    for each in pods:
        meta = each.pod["metadata"]
        for status in each.containers:
            if status.id in samples:
                pod = {"namespace": meta["namespace"], "pod": meta["name"]}
                yield pod, status, samples[status.id]


def _sums(rows: Iterable[_Row]) -> Iterable[tuple[dict[str, str], Usage, float]]:
    sums: dict[tuple[str, ...], tuple[dict[str, str], Usage, float]] = {}
    for pod, _, sample in rows:
        key = tuple(pod.values())
        before = sums.get(key, (pod, NOTHING, 0.0))
        sums[key] = pod, before[1] + sample.usage, sample.at
    return sums.values()


def cadvisor_text(
    pods: Sequence[PodContainers],
    samples: Mapping[str, Sample],
    traffic: Mapping[str, Traffic],
) -> str:
    """Return the most commonly used cAdvisor metrics. `traffic` is keyed by pod uid."""
    rows: tuple[tuple[str, str, str, Callable[[Usage], float]], ...] = (
        ("container_cpu_usage_seconds_total", "counter", "Cumulative cpu time consumed",
         lambda usage: usage.cpu_ns / NANO),
        ("container_memory_usage_bytes", "gauge", "Current memory usage",
         lambda usage: usage.memory_bytes),
        ("container_memory_working_set_bytes", "gauge", "Current working set",
         lambda usage: usage.working_set_bytes),
        ("container_memory_rss", "gauge", "Size of RSS", lambda usage: usage.rss_bytes),
        ("container_memory_cache", "gauge", "Size of the page cache",
         lambda usage: usage.cache_bytes),
        ("container_memory_swap", "gauge", "Swap usage", lambda usage: usage.swap_bytes),
        ("container_processes", "gauge", "Number of processes running inside the container",
         lambda usage: usage.processes),
        ("container_cpu_cfs_periods_total", "counter", "Periods in which a CPU limit applied",
         lambda usage: usage.cpu_periods),
        ("container_cpu_cfs_throttled_periods_total", "counter", "Periods that hit the CPU limit",
         lambda usage: usage.throttled_periods),
        ("container_cpu_cfs_throttled_seconds_total", "counter", "Time held back by the CPU limit",
         lambda usage: usage.throttled_ns / NANO),
    )  # fmt: skip
    found = list(_each(pods, samples))
    families = []
    for name, kind, text, value in rows:
        family = _Family(name, kind, text, [])
        for pod, status, sample in found:
            if "_cfs_" in name and not sample.usage.cpu_periods:
                continue  # it has no CPU limit
            labels = {"container": status.name}
            if name == "container_cpu_usage_seconds_total":
                labels["cpu"] = "total"
            # Recording rules select `image!=""` to tell containers from the cgroups above them.
            labels |= {"id": f"/{status.id}", "image": status.image or status.image_id}
            family.add({**labels, "name": status.id, **pod}, value(sample.usage), sample.at)
        families.append(family)
    at = max((sample.at for _, _, sample in found), default=0.0)
    return _text([*families, *_traffic(pods, traffic, at)])


_TRAFFIC: Final = {
    "receive_bytes": "rx_bytes",
    "receive_packets": "rx_packets",
    "receive_errors": "rx_errors",
    "receive_packets_dropped": "rx_dropped",
    "transmit_bytes": "tx_bytes",
    "transmit_packets": "tx_packets",
    "transmit_errors": "tx_errors",
    "transmit_packets_dropped": "tx_dropped",
}


def _traffic(
    pods: Iterable[PodContainers], traffic: Mapping[str, Traffic], at: float
) -> Iterable[_Family]:
    """Build the network metrics. As in cAdvisor, they belong to the pod's sandbox container."""
    rows = []
    for each in pods:
        meta = each.pod["metadata"]
        if meta["uid"] in traffic:
            labels = {"container": "", "id": f"/pod{meta['uid']}", "image": SANDBOX_IMAGE}
            labels |= {"interface": "eth0", "name": meta["uid"]}
            labels |= {"namespace": meta["namespace"], "pod": meta["name"]}
            rows.append((labels, traffic[meta["uid"]]))
    for name, field in _TRAFFIC.items():
        what = name.replace("_", " ")
        family = _Family(f"container_network_{name}_total", "counter", f"Network {what}", [])
        for labels, counted in rows:
            family.add(labels, getattr(counted, field), at)
        yield family
