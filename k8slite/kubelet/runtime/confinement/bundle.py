"""Rewrites an OCI bundle's `config.json`, ours or containerd's, for an isolated node."""

from __future__ import annotations

import copy
import os
from collections.abc import Collection
from typing import Any, Final

from k8slite.kubelet.runtime.confinement.devices import (
    access_to,
    allow_list,
    can_harm_machine,
    devices_below,
    is_on_machine,
    rule_for,
)
from k8slite.kubelet.runtime.confinement.node import Node
from k8slite.kubelet.runtime.shim.covers import COPY, Cover, is_below
from k8slite.kubelet.runtime.shim.kernel import Failure

DROPPED: Final = ("CAP_SYS_TIME", "CAP_SYS_MODULE", "CAP_SYS_RAWIO")
"""These capabilities act only on the whole machine."""
DENIED: Final = {
    "CAP_SYS_BOOT": ("kexec_load", "kexec_file_load"),
    "CAP_SYS_ADMIN": ("swapon", "swapoff"),
}
"""The machine-wide syscalls of capabilities that pods keep: reboot(2) ends only a PID namespace."""
CHANGES_OF_KERNEL_LOG: Final = (4, 5, 6, 7, 8)
"""The actions of syslog(2) that clear the log, or change what the console shows."""
FIFREEZE: Final = 0xC0045877
"""The ioctl of `fsfreeze`, which on most volumes would stop all writes to the machine's disk."""
ARCHITECTURES: Final = {"x86_64": ("X86_64", "X86", "X32"), "aarch64": ("AARCH64", "ARM")}
"""A filter kills the programs of architectures that it does not list."""
PERMISSIVE: Final = ("SCMP_ACT_ALLOW", "SCMP_ACT_LOG")
REFUSE: Final = {"action": "SCMP_ACT_ERRNO", "errnoRet": 1}

Bundle = dict[str, Any]


def confine(original: Bundle, node: Node, *, in_user_namespace: bool = False) -> Bundle:
    """Return the bundle without what would reach beyond the node.

    Raises Failure if it has a device that the user must share first, or OSError.
    """
    bundle = copy.deepcopy(original)
    linux = bundle["linux"]
    bundle["process"] = confine_process(bundle["process"])
    if seccomp := _filter(linux.get("seccomp"), _capabilities(bundle)):
        linux["seccomp"] = seccomp
    _check_grants(linux, node)
    if is_privileged(linux):
        _give_nodes_devices(linux, node, in_user_namespace)
    linux["namespaces"] = _namespaces(linux["namespaces"], node)
    return bundle


def confine_process(process: dict[str, Any]) -> dict[str, Any]:
    """Return a container's first process, or one of `exec`, without `DROPPED`. Pure."""
    sets = process.get("capabilities") or {}
    kept = {name: [c for c in each or () if c not in DROPPED] for name, each in sets.items()}
    return {**process, "capabilities": kept}


def is_privileged(linux: dict[str, Any]) -> bool:
    """Return whether the `linux` part of a bundle that is not confined yet allows all devices."""
    rules = (linux.get("resources") or {}).get("devices") or ()
    return any(rule["allow"] and rule.get("type", "a") == "a" for rule in rules)


def _capabilities(bundle: Bundle) -> list[str]:
    return list(bundle["process"]["capabilities"].get("bounding") or ())


def _filter(profile: dict[str, Any] | None, capabilities: Collection[str]) -> dict[str, Any] | None:
    """Return the container's seccomp profile, if any, with the machine-wide calls denied."""
    names = [name for held, calls in DENIED.items() if held in capabilities for name in calls]
    rules: list[dict[str, Any]] = [{"names": names, **REFUSE}] if names else []
    if "CAP_SYSLOG" in capabilities or "CAP_SYS_ADMIN" in capabilities:
        rules += [
            {"names": ["syslog"], **REFUSE, "args": [{"index": 0, "value": n, "op": "SCMP_CMP_EQ"}]}
            for n in CHANGES_OF_KERNEL_LOG
        ]
    if "CAP_SYS_ADMIN" in capabilities:
        request = {"index": 1, "value": 2**32 - 1, "valueTwo": FIFREEZE, "op": "SCMP_CMP_MASKED_EQ"}
        rules.append({"names": ["ioctl"], **REFUSE, "args": [request]})
    if not rules:
        return profile
    if profile is None:
        architectures = [f"SCMP_ARCH_{name}" for name in ARCHITECTURES.get(os.uname().machine, ())]
        profile = {"defaultAction": "SCMP_ACT_ALLOW", "architectures": architectures}
    others = [
        {**rule, "names": kept}
        for rule in profile.get("syscalls") or ()
        if (kept := [name for name in rule["names"] if name not in names])
    ]
    return {
        **profile,
        "syscalls": others + (rules if profile["defaultAction"] in PERMISSIVE else []),
    }


def _check_grants(linux: dict[str, Any], node: Node) -> None:
    """Give disks and the like only the access that the node has. Raises Failure if that is none."""
    for device in filter(can_harm_machine, linux.get("devices") or ()):
        access = access_to(device, allow_list(node.shared))
        if not access:
            raise Failure(
                f"{device['path']} would be the machine's device {device['major']}:"
                f"{device['minor']}, which is not shared with the node: share it with --mount"
            )
        for rule in linux["resources"]["devices"]:
            if rule["allow"] and "minor" in rule and access_to(device, [rule]):
                rule["access"] = "".join(letter for letter in rule["access"] if letter in access)


def _give_nodes_devices(linux: dict[str, Any], node: Node, in_user_namespace: bool) -> None:
    """Let a privileged container use its node's devices, instead of all."""
    granted = linux.get("devices") or []
    allowed = allow_list(node.shared)
    on_node = [
        {**device, "path": "/dev" + device["path"].removeprefix(node.dev)}
        for device in devices_below(node.dev)
        if access_to(device, allowed)
    ]
    if in_user_namespace:  # the runtime cannot call mknod there, and binds the machine's files
        on_node = list(filter(is_on_machine, on_node))
    linux["devices"] = list({device["path"]: device for device in (*on_node, *granted)}.values())
    allowed += [rule_for(device, "rwm") for device in granted if not can_harm_machine(device)]
    linux["resources"]["devices"] = [{"allow": False, "access": "rwm"}, *allowed]


def _namespaces(namespaces: list[dict[str, str]], node: Node) -> list[dict[str, str]]:
    """Replace the machine's processes, host name, IPC and cgroups with the node's."""
    by_type = {each["type"]: each for each in namespaces}
    for kind in ("ipc", "pid", "uts"):
        machines = f"/proc/self/ns/{kind}"
        path = by_type.get(kind, {"path": machines}).get("path")
        if path and os.path.samefile(path, machines):
            by_type[kind] = {"type": kind, "path": f"/proc/{node.pid}/ns/{kind}"}
    if os.path.exists("/sys/fs/cgroup/cgroup.controllers"):  # version 1 shows only its own groups
        by_type.setdefault("cgroup", {"type": "cgroup"})
    return list(by_type.values())


def covers_of(bundle: Bundle, node: Node) -> dict[str, Any]:
    """Return the arguments of `cover_container`, except the PID. Pure.

    A volume in /proc or /sys comes from the node, where it is covered already, or from the user.
    """
    is_closed = "/proc/sys" in (bundle["linux"].get("readonlyPaths") or ())
    is_open = not is_closed or "CAP_SYS_ADMIN" in _capabilities(bundle)  # which can remount
    volumes = [
        os.path.normpath(mount["destination"])
        for mount in bundle["mounts"]
        if mount.get("type") not in ("proc", "sysfs")
    ]
    covers = [c for c in node.covers if not any(is_below(c.path, path) for path in volumes)]
    if not is_open:  # the runtime has made the rest read-only
        copied = [cover.path for cover in covers if cover.kind == COPY]
        covers = [cover for cover in covers if _is_part_of_copy(cover, copied)]
    return {"covers": covers, "copies": node.copies, "is_open": is_open}


def own_proc_of(bundle: Bundle, node: Node) -> dict[str, Any]:
    """Return the arguments of `link_own_proc`, except the PID."""
    points = [
        os.path.normpath(f"{mount['destination']}/{os.path.relpath(node.proc, mount['source'])}")
        for mount in bundle["mounts"]
        if mount.get("source", "").startswith("/") and is_below(node.proc, mount["source"])
    ]
    others = [point for point in points if point != "/proc"]  # that one replaces the container's
    return {"points": others, "node_proc": node.proc, "scratch": node.copies}


def _is_part_of_copy(cover: Cover, copied: list[str]) -> bool:
    return any(is_below(cover.path, path) for path in copied)
