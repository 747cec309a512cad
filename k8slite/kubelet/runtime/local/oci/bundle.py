"""Creates the `config.json` of an OCI bundle from a container's configuration. Pure.

Default mounts, masked paths and permissions are those of unprivileged containers in containerd.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Sequence
from pathlib import PurePosixPath
from typing import Any

from k8slite.kubelet.runtime.interface import (
    ContainerConfig,
    Device,
    Hook,
    Identity,
    Mount,
    Resources,
    Security,
)
from k8slite.kubelet.runtime.local.oci.weights import container_weight

DEFAULT_CAPABILITIES = [
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FSETID",
    "CAP_FOWNER",
    "CAP_MKNOD",
    "CAP_NET_RAW",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_SETFCAP",
    "CAP_SETPCAP",
    "CAP_NET_BIND_SERVICE",
    "CAP_SYS_CHROOT",
    "CAP_KILL",
    "CAP_AUDIT_WRITE",
]
ALL_CAPABILITIES = [
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_DAC_READ_SEARCH",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_SETPCAP",
    "CAP_LINUX_IMMUTABLE",
    "CAP_NET_BIND_SERVICE",
    "CAP_NET_BROADCAST",
    "CAP_NET_ADMIN",
    "CAP_NET_RAW",
    "CAP_IPC_LOCK",
    "CAP_IPC_OWNER",
    "CAP_SYS_MODULE",
    "CAP_SYS_RAWIO",
    "CAP_SYS_CHROOT",
    "CAP_SYS_PTRACE",
    "CAP_SYS_PACCT",
    "CAP_SYS_ADMIN",
    "CAP_SYS_BOOT",
    "CAP_SYS_NICE",
    "CAP_SYS_RESOURCE",
    "CAP_SYS_TIME",
    "CAP_SYS_TTY_CONFIG",
    "CAP_MKNOD",
    "CAP_LEASE",
    "CAP_AUDIT_WRITE",
    "CAP_AUDIT_CONTROL",
    "CAP_SETFCAP",
    "CAP_MAC_OVERRIDE",
    "CAP_MAC_ADMIN",
    "CAP_SYSLOG",
    "CAP_WAKE_ALARM",
    "CAP_BLOCK_SUSPEND",
    "CAP_AUDIT_READ",
    "CAP_PERFMON",
    "CAP_BPF",
    "CAP_CHECKPOINT_RESTORE",
]
"""Ordered by their numbers in the kernel."""
MASKED = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
]
READ_ONLY = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"]


def _mount(target: str, kind: str, options: str) -> dict[str, Any]:
    return {"destination": target, "type": kind, "source": kind, "options": options.split(",")}


SYSTEM_MOUNTS = [
    _mount("/proc", "proc", "nosuid,noexec,nodev"),
    _mount("/dev", "tmpfs", "nosuid,strictatime,mode=755,size=65536k"),
    _mount("/dev/pts", "devpts", "nosuid,noexec,newinstance,ptmxmode=0666,mode=0620,gid=5"),
    _mount("/dev/mqueue", "mqueue", "nosuid,noexec,nodev"),
    _mount("/dev/shm", "tmpfs", "nosuid,noexec,nodev,mode=1777,size=65536k"),
]


def capabilities_of(
    security: Security, there: Collection[str] = frozenset(ALL_CAPABILITIES)
) -> list[str]:
    """Return the container's capabilities as in containerd: the defaults, plus `add`, minus `drop`.

    `ALL` means all in `there`, and is applied before the single names.
    """
    everything = [c for c in ALL_CAPABILITIES if c in there]
    if security.privileged:
        return everything

    def full(names: tuple[str, ...]) -> list[str]:
        return [n if n.startswith("CAP_") else f"CAP_{n}" for n in (n.upper() for n in names)]

    drop = full(security.drop_capabilities)
    add = full(security.add_capabilities)
    start = [] if "CAP_ALL" in drop else everything if "CAP_ALL" in add else DEFAULT_CAPABILITIES
    return [c for c in dict.fromkeys((*start, *add)) if c not in drop and c != "CAP_ALL"]


def capabilities_in(mask: int) -> frozenset[str]:
    """Return the capabilities in a mask from /proc/PID/status."""
    return frozenset(name for bit, name in enumerate(ALL_CAPABILITIES) if mask >> bit & 1)


def limits_of(
    resources: Resources,
    *,
    privileged: bool,
    devices: tuple[Device, ...] = (),
    nodes: Sequence[dict[str, Any]] = (),
    one_tree: bool = False,
) -> dict[str, Any]:
    """Build the resource limits of an OCI spec. `one_tree` is true on cgroup v2."""
    limits: dict[str, Any] = {
        "devices": [
            {"allow": privileged, "access": "rwm"},
            *(
                {
                    "allow": True,
                    "access": device.permissions,
                    **{key: node[key] for key in ("type", "major", "minor")},
                }
                for device, node in zip(devices, nodes, strict=True)
            ),
        ]
    }
    cpu = {}
    if resources.cpu_shares:
        cpu["shares"] = resources.cpu_shares
    if resources.cpu_quota_us:
        cpu["quota"], cpu["period"] = resources.cpu_quota_us, resources.cpu_period_us
    if cpu:
        limits["cpu"] = cpu
    if resources.memory_bytes:
        limits["memory"] = {"limit": resources.memory_bytes}
    if one_tree:  # out of memory: kill all processes of the container
        limits["unified"] = {"memory.oom.group": "1"}
        if resources.cpu_shares:  # versions of runc convert shares differently, and so would resize
            limits["unified"]["cpu.weight"] = str(container_weight(resources.cpu_shares))
    if resources.pids_max:
        limits["pids"] = {"limit": resources.pids_max}
    return limits


def _access(mount: Mount) -> str:
    if not mount.read_only:
        return "rw"
    return "rro" if mount.recursive_read_only else "ro"


def _depth(mount: Mount) -> int:
    """Return a mount's path depth, the sort key that keeps one mount from hiding another."""
    return len(PurePosixPath(posixpath.normpath(mount.container_path)).parts)


def make_bundle(
    config: ContainerConfig,
    *,
    argv: tuple[str, ...],
    env: dict[str, str],
    cwd: str,
    identity: Identity,
    namespaces_pid: int,
    host_pid: bool,
    pid_namespace: str = "",
    cgroup: str,
    oom_score_adj_min: int,
    nodes: Sequence[dict[str, Any]] = (),
    seccomp: dict[str, Any] | None = None,
    there: Collection[str] = frozenset(ALL_CAPABILITIES),
    one_tree: bool = False,
) -> dict[str, Any]:
    """Build the OCI config.json for a container that joins `namespaces_pid`'s namespaces.

    `nodes` gives the devices in OCI format. `seccomp` is the filter. `there` gives the available
    capabilities.
    """
    security = config.security
    open_proc = security.privileged or security.unmasked_proc
    capabilities = capabilities_of(security, there)
    own_cgroups = one_tree and not security.privileged  # else it cannot find its limits among all
    namespaces = _namespaces(namespaces_pid, pid_namespace, host_pid, own_cgroups)
    has_profile = security.apparmor not in ("", "runtime")
    gives_mounts = any(mount.propagation == "shared" for mount in config.mounts)
    return {
        "ociVersion": "1.0.2",
        "process": {
            "terminal": config.tty,
            "user": {
                "uid": identity.uid,
                "gid": identity.gid,
                "additionalGids": list(dict.fromkeys((identity.gid, *identity.groups))),
            },
            "args": list(argv),
            "env": [f"{name}={value}" for name, value in env.items()],
            "cwd": cwd,
            "capabilities": {
                "bounding": capabilities,
                # Other users than root lose these at exec, except for the program's file
                # capabilities, which `noNewPrivileges` limits to the permitted ones.
                "effective": capabilities,
                "permitted": capabilities,
                "inheritable": [],
            },
            "noNewPrivileges": security.no_new_privileges,
            **({"apparmorProfile": security.apparmor} if has_profile else {}),
            "oomScoreAdj": max(config.resources.oom_score_adj, oom_score_adj_min),
        },
        "root": {"path": "rootfs", "readonly": security.read_only_root},
        **({"hooks": _hooks(config.hooks)} if config.hooks else {}),
        "mounts": _mounts(config),
        "linux": {
            "resources": limits_of(
                config.resources,
                privileged=security.privileged,
                devices=config.devices,
                nodes=nodes,
                one_tree=one_tree,
            ),
            "devices": [*nodes],
            "cgroupsPath": f"/{cgroup}",
            "namespaces": namespaces,
            "maskedPaths": [] if open_proc else MASKED,
            "readonlyPaths": [] if open_proc else READ_ONLY,
            **({"rootfsPropagation": "rshared"} if gives_mounts else {}),
            **({} if seccomp is None else {"seccomp": seccomp}),
        },
    }


def _namespaces(
    namespaces_pid: int, pid_namespace: str, host_pid: bool, own_cgroups: bool
) -> list[dict[str, str]]:
    """Return the namespaces that the container joins, which have a path, and those that it gets
    anew.
    """
    joined = {"network": "net", "ipc": "ipc", "uts": "uts"}
    namespaces: list[dict[str, str]] = [
        {"type": kind, "path": f"/proc/{namespaces_pid}/ns/{file}"} for kind, file in joined.items()
    ]
    namespaces.append({"type": "mount"})
    if own_cgroups:
        namespaces.append({"type": "cgroup"})
    if pid_namespace:
        namespaces.append({"type": "pid", "path": pid_namespace})
    elif not host_pid:
        namespaces.append({"type": "pid"})
    return namespaces


def _mounts(config: ContainerConfig) -> list[dict[str, Any]]:
    """Return the system's mounts that no volume replaces, and then the volumes."""
    access = "rw" if config.security.privileged else "ro"
    mounts = [
        *SYSTEM_MOUNTS,
        _mount("/sys", "sysfs", f"nosuid,noexec,nodev,{access}"),
        _mount("/sys/fs/cgroup", "cgroup", f"nosuid,noexec,nodev,relatime,{access}"),
    ]
    replaced = {posixpath.normpath(mount.container_path) for mount in config.mounts}
    mounts = [
        mount
        for mount in mounts
        if mount["destination"] not in replaced
        and not ("/dev" in replaced and mount["destination"].startswith("/dev/"))
    ]
    mounts += [
        {
            "destination": mount.container_path,
            "type": "bind",
            "source": mount.host_path,
            "options": ["rbind", f"r{mount.propagation}", _access(mount)],
        }
        for mount in sorted(config.mounts, key=_depth)
    ]
    return mounts


def _hooks(hooks: Sequence[Hook]) -> dict[str, list[dict[str, Any]]]:
    found: dict[str, list[dict[str, Any]]] = {}
    for hook in hooks:
        made: dict[str, Any] = {"path": hook.path, "args": [*hook.args], "env": [*hook.env]}
        if hook.timeout_seconds:
            made["timeout"] = hook.timeout_seconds
        found.setdefault(hook.moment, []).append(made)
    return found
