"""The kubelet's Node object. Pure, except for `read_machine`."""

from __future__ import annotations

import os
import platform
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.api.meta import Obj, format_time
from k8slite.api.values.cidrs import first_range
from k8slite.api.values.quantity import subtract
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.eviction_thresholds import reserved
from k8slite.kubelet.runtime.interface import Features, Image
from raftkv.base.text_files import read_host_file

IMAGES_MAX = 50

CONDITIONS = (
    (
        "MemoryPressure",
        "False",
        "KubeletHasSufficientMemory",
        "kubelet has sufficient memory available",
    ),
    ("DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    ("PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
    ("Ready", "True", "KubeletReady", "kubelet is posting ready status"),
)


UNDER_PRESSURE = {
    "MemoryPressure": ("KubeletHasInsufficientMemory", "kubelet has insufficient memory available"),
    "DiskPressure": ("KubeletHasDiskPressure", "kubelet has disk pressure"),
    "PIDPressure": ("KubeletHasInsufficientPID", "kubelet has insufficient PID available"),
}
_NO_FEATURES: Final = Features(mounts=False, real_processes=False, limits=False)
_NO_DEVICES: Mapping[str, tuple[int, int]] = {}


@attrs.frozen
class Machine:
    """The host's properties as reported in the Node."""

    capacity: Mapping[str, str]
    info: Mapping[str, Any]


def make_node(config: KubeletConfig, machine: Machine) -> Obj:
    """Return the Node to register; its status is set with `node_status`."""
    arch, system = machine.info["architecture"], machine.info["operatingSystem"]
    labels = {
        "beta.kubernetes.io/arch": arch,
        "beta.kubernetes.io/os": system,
        "kubernetes.io/arch": arch,
        "kubernetes.io/hostname": config.node_name,
        "kubernetes.io/os": system,
        **config.labels,
    }
    spec: Obj = {}
    if config.pod_cidr:
        spec.update(podCIDR=first_range(config.pod_cidr), podCIDRs=config.pod_cidr.split(","))
    if config.provider_id:
        spec["providerID"] = config.provider_id
    if config.taints:
        spec["taints"] = [dict(taint) for taint in config.taints]
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {
            "name": config.node_name,
            "labels": labels,
            "annotations": {"volumes.kubernetes.io/controller-managed-attach-detach": "true"},
        },
        "spec": spec,
    }


def allocatable(config: KubeletConfig, machine: Machine) -> dict[str, str]:
    """Return the capacity minus the eviction thresholds."""
    left = dict(machine.capacity)
    for resource, amount in reserved(config.eviction, machine.capacity).items():
        if resource in left:
            left[resource] = subtract(left[resource], amount)
    return left


def node_status(
    config: KubeletConfig,
    machine: Machine,
    *,
    old: Obj,
    port: int,
    runtime: str,
    images: Sequence[Image],
    now: float,
    pressures: Collection[str] = (),
    devices: Mapping[str, tuple[int, int]] = _NO_DEVICES,
    volumes: Sequence[str] = (),
    problem: str = "",
    features: Features = _NO_FEATURES,
) -> Obj:
    """Return the complete status.

    `old` is the current one, for transition times. `pressures` lists conditions such as
    MemoryPressure. `devices` holds the total and healthy number by resource. `volumes` holds those
    in use, which must not be detached. `problem` says why no pod can run.
    """
    before = {c["type"]: c for c in old.get("conditions") or ()}
    others = _advertised(old, {**machine.capacity, **devices})
    stamp = format_time(now)
    conditions = []
    for kind, status, reason, message in CONDITIONS:
        if kind in pressures:
            status, reason, message = "True", *UNDER_PRESSURE[kind]
        if kind == "Ready" and problem:
            status, reason, message = "False", "KubeletNotReady", problem
        last = before.get(kind)
        same = last is not None and last.get("status") == status
        conditions.append(
            {
                "type": kind,
                "status": status,
                "lastHeartbeatTime": stamp,
                "lastTransitionTime": last["lastTransitionTime"] if same and last else stamp,
                "reason": reason,
                "message": message,
            }
        )
    return {
        "capacity": {
            **others,
            **machine.capacity,
            **{k: str(n) for k, (n, _) in devices.items()},
        },
        "allocatable": {
            **others,
            **allocatable(config, machine),
            **{k: str(n) for k, (_, n) in devices.items()},
        },
        "conditions": conditions,
        "addresses": _addresses(config),
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        "nodeInfo": {
            **machine.info,
            "containerRuntimeVersion": runtime,
            "kubeletVersion": config.version,
            "kubeProxyVersion": "",
        },
        "images": [
            {"names": list(image.names), "sizeBytes": image.size_bytes}
            for image in images[:IMAGES_MAX]
        ],
        "volumesInUse": [*volumes] or None,
        "features": {"supplementalGroupsPolicy": features.mounts},
        "runtimeHandlers": [
            {
                "name": name,
                "features": {
                    "recursiveReadOnlyMounts": features.read_only_below,
                    "userNamespaces": features.own_users,
                },
            }
            for name in ("", *features.handlers)
        ],
    }


def _advertised(old: Obj, known: Collection[str]) -> dict[str, str]:
    """Return the extended resources that others have added to the capacity."""
    return {k: v for k, v in (old.get("capacity") or {}).items() if k not in known}


OWN_FIELDS: Final = (
    "capacity",
    "allocatable",
    "addresses",
    "daemonEndpoints",
    "nodeInfo",
    "images",
    "volumesInUse",
    "features",
    "runtimeHandlers",
)


def same_but_heartbeat(old: Obj, new: Obj) -> bool:
    """Return whether only heartbeat times differ; conditions of other components are ignored."""

    def bare(status: Obj) -> dict[str, Any]:
        mine = {kind for kind, *_ in CONDITIONS}
        conditions = {
            c["type"]: {k: v for k, v in c.items() if k != "lastHeartbeatTime"}
            for c in status.get("conditions") or ()
            if c["type"] in mine
        }
        return {"conditions": conditions, **{f: status.get(f) or None for f in OWN_FIELDS}}

    return bare(old) == bare(new)


def status_patch(old: Obj, new: Obj) -> Obj:
    """Return a strategic merge patch: conditions are merged by type, addresses replaced.

    Resources that are no longer in the capacity are removed from allocatable.
    """
    gone = dict.fromkeys((old.get("allocatable") or {}).keys() - new["allocatable"].keys())
    return {
        "status": {
            **new,
            "allocatable": {**gone, **new["allocatable"]},
            "addresses": [*new["addresses"], {"$patch": "replace"}],
        }
    }


def read_machine(config: KubeletConfig, *, real: bool) -> Machine:
    """Measure this host; for a node that is not `real`, return fixed values."""
    pods = str(config.max_pods)
    if not real:
        capacity = {"cpu": "8", "memory": "32Gi", "ephemeral-storage": "100Gi", "pods": pods}
        info = _info("fake", "fake", "Fake OS", "fake", "amd64")
        return Machine({**capacity, **(config.capacity or {})}, info)
    stat = os.statvfs(config.root_dir)
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    capacity = {
        "cpu": str(os.cpu_count() or 1),
        "memory": f"{memory // 1024}Ki",
        "ephemeral-storage": f"{stat.f_blocks * stat.f_frsize // 1024}Ki",
        "hugepages-1Gi": "0",
        "hugepages-2Mi": "0",
        "pods": pods,
    }
    arch = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    machine_id = config.host.machine_id()
    boot_id = config.host.boot_id()
    info = _info(machine_id, boot_id, _os_name(), platform.release(), arch)
    return Machine({**capacity, **(config.capacity or {})}, info)


def _info(machine_id: str, boot_id: str, os_image: str, kernel: str, arch: str) -> dict[str, str]:
    return {
        "machineID": machine_id,
        "systemUUID": machine_id,
        "bootID": boot_id,
        "kernelVersion": kernel,
        "osImage": os_image,
        "operatingSystem": "linux",
        "architecture": arch,
    }


def _os_name() -> str:
    for line in read_host_file("/etc/os-release").splitlines():
        if line.startswith("PRETTY_NAME="):
            return line.partition("=")[2].strip('"')
    return "Linux"


def _addresses(config: KubeletConfig) -> list[Obj]:
    found = [
        *(("InternalIP", ip) for ip in config.node_ips),
        ("ExternalIP", config.external_ip),
        ("Hostname", config.node_name),
    ]
    return [{"type": kind, "address": address} for kind, address in found if address]
