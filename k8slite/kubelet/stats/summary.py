"""Builds the response for `/stats/summary`: the kubelet's Summary API (stats/v1alpha1). Pure.

Beside `usageNanoCores` there is an additional field `windowSeconds`: the period of that average.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

import attrs

from k8slite.api.meta import Obj, format_time
from k8slite.kubelet.runtime.interface import NOTHING, ContainerState, ContainerStatus
from k8slite.kubelet.stats.sample import Sample
from k8slite.kubelet.stats.traffic import Traffic

_NO_TRAFFIC: Final[Mapping[str, Traffic]] = MappingProxyType({})


class FileSystem(NamedTuple):
    capacity_bytes: int
    available_bytes: int
    inodes: int
    inodes_free: int


@attrs.frozen
class MachineState:
    """The state of the host, which several nodes may share.

    `started_at` is when the kubelet started, wall-clock seconds.
    """

    memory_bytes: int = 0
    memory_available_bytes: int = 0
    file_system: FileSystem | None = None
    pids_max: int = 0
    pids: int = 0
    started_at: float = 0.0


class PodContainers(NamedTuple):
    """A pod with its running containers."""

    pod: Obj
    containers: Sequence[ContainerStatus]


def running_containers(
    pods: Iterable[Obj], statuses: Iterable[ContainerStatus]
) -> list[PodContainers]:
    """Group running containers by pod, omitting pods that have none."""
    by_pod: dict[str, list[ContainerStatus]] = {}
    for status in statuses:
        if status.state is ContainerState.RUNNING:
            by_pod.setdefault(status.pod_uid, []).append(status)
    return [
        PodContainers(pod, by_pod[pod["metadata"]["uid"]])
        for pod in pods
        if pod["metadata"]["uid"] in by_pod
    ]


def make_summary(
    node_name: str,
    machine: MachineState,
    node: Sample | None,
    pods: Iterable[PodContainers],
    samples: Mapping[str, Sample],
    traffic: Mapping[str, Traffic] = _NO_TRAFFIC,
    *,
    only_cpu_and_memory: bool = False,
) -> Obj:
    """Build the response of /stats/summary. `traffic` is keyed by pod UID."""
    whole: Obj = {
        "nodeName": node_name,
        "startTime": format_time(machine.started_at),
        **_measured(node, machine.memory_available_bytes),
    }
    if not only_cpu_and_memory:
        whole |= _machine(machine, node)
    told = []
    for each in pods:
        shown = _pod(each, samples, only_cpu_and_memory)
        counted = traffic.get(each.pod["metadata"]["uid"])
        if counted is not None and not only_cpu_and_memory:
            shown["network"] = _network(counted, node.at if node else machine.started_at)
        told.append(shown)
    return {"node": whole, "pods": told}


def _network(traffic: Traffic, at: float) -> Obj:
    link = {
        "name": "eth0",
        "rxBytes": traffic.rx_bytes,
        "rxErrors": traffic.rx_errors,
        "txBytes": traffic.tx_bytes,
        "txErrors": traffic.tx_errors,
    }
    return {"time": format_time(at), **link, "interfaces": [link]}


def _measured(sample: Sample | None, available: int | None = None) -> Obj:
    if sample is None:
        return {}
    time = format_time(sample.at)
    usage = sample.usage
    cpu: Obj = {"time": time}
    if sample.nano_cores is not None and sample.window_seconds is not None:
        cpu["usageNanoCores"] = sample.nano_cores
        cpu["windowSeconds"] = round(sample.window_seconds, 3)
    cpu["usageCoreNanoSeconds"] = usage.cpu_ns
    memory: Obj = {"time": time}
    if available is not None:
        memory["availableBytes"] = available
    memory |= {
        "usageBytes": usage.memory_bytes,
        "workingSetBytes": usage.working_set_bytes,
        "rssBytes": usage.rss_bytes,
        "pageFaults": usage.page_faults,
        "majorPageFaults": usage.major_page_faults,
    }
    return {"cpu": cpu, "memory": memory}


def _machine(machine: MachineState, node: Sample | None) -> Obj:
    told: Obj = {}
    time = format_time(node.at if node is not None else machine.started_at)
    if machine.file_system is not None:
        disk = machine.file_system
        fs = {
            "time": time,
            "availableBytes": disk.available_bytes,
            "capacityBytes": disk.capacity_bytes,
            "usedBytes": disk.capacity_bytes - disk.available_bytes,
            "inodesFree": disk.inodes_free,
            "inodes": disk.inodes,
            "inodesUsed": disk.inodes - disk.inodes_free,
        }
        told |= {"fs": fs, "runtime": {"imageFs": fs, "containerFs": fs}}
    if machine.pids_max:
        told["rlimit"] = {"time": time, "maxpid": machine.pids_max, "curproc": machine.pids}
    return told


def _pod(each: PodContainers, samples: Mapping[str, Sample], only_cpu_and_memory: bool) -> Obj:
    meta = each.pod["metadata"]
    containers = []
    found: list[Sample] = []
    for status in each.containers:
        sample = samples.get(status.id)
        if sample is None:
            continue
        found.append(sample)
        started = format_time(status.started_at)
        containers.append({"name": status.name, "startTime": started, **_measured(sample)})
    whole = {
        "podRef": {key: meta[key] for key in ("name", "namespace", "uid")},
        "startTime": (each.pod.get("status") or {}).get("startTime"),
        "containers": containers,
        **_measured(_sum(found)),
    }
    if found and not only_cpu_and_memory:
        processes = sum(sample.usage.processes for sample in found)
        whole["process_stats"] = {"process_count": processes}
    return whole


def _sum(samples: Sequence[Sample]) -> Sample | None:
    """Return the sum of samples taken at the same time. It has a rate if all of them have."""
    if not samples:
        return None
    rates = [sample.nano_cores for sample in samples]
    windows = [sample.window_seconds for sample in samples]
    return Sample(
        samples[0].at,
        sum((sample.usage for sample in samples), NOTHING),
        None if None in rates else sum(rate or 0 for rate in rates),
        None if None in windows else max(window or 0.0 for window in windows),
    )
