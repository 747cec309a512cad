"""The devices that an isolated node may use: a few harmless ones, and those that the user shares.

A device file proves nothing, since a pod can make one with mknod. So the list comes from the
machine's files, and the containers' cgroups enforce it.
"""

from __future__ import annotations

import contextlib
import glob
import os
import stat
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

HARMLESS: Final = (
    "null", "zero", "full", "random", "urandom", "tty", "kmsg", "fuse", "net/tun", "loop-control",
    "nvidia*",
)  # fmt: skip
"""Patterns below /dev. NVIDIA's GPUs are among them because the kubelet offers them to pods."""
LOOP_MAJOR: Final = 7
TERMINALS_MAJOR: Final = 136
OWN: Final = ("pts", "shm", "mqueue", "console", "ptmx", "tty")
"""Entries of /dev that each container has for itself."""
MACHINE_CLASSES: Final = frozenset(
    {"bsg", "mtd", "nvme", "nvme-generic", "ptp", "rtc", "scsi_generic", "watchdog"}
)
"""The classes of character devices that reach a disk, set a clock or reboot the machine."""
OLD_WATCHDOG: Final = (10, 130)

Device = dict[str, Any]
"""An entry of an OCI bundle's `linux.devices`."""
Rule = dict[str, Any]
"""An entry of its `linux.resources.devices`."""


def device_at(path: str) -> Device | None:
    """Describe the file, if it is a device. Raises OSError."""
    info = os.stat(path)
    kind = {stat.S_IFCHR: "c", stat.S_IFBLK: "b"}.get(stat.S_IFMT(info.st_mode))
    if kind is None:
        return None
    numbers = {"major": os.major(info.st_rdev), "minor": os.minor(info.st_rdev)}
    mode = {"fileMode": stat.S_IMODE(info.st_mode), "uid": info.st_uid, "gid": info.st_gid}
    return {"path": path, "type": kind, **numbers, **mode}


def devices_below(path: str) -> Iterator[Device]:
    """Find the device at a path, or those in a directory, where links are not followed."""
    with contextlib.suppress(OSError):  # removed meanwhile
        if not os.path.isdir(path):
            yield from filter(None, [device_at(path)])
            return
        for name in sorted(os.listdir(path)):
            if name not in OWN and not os.path.islink(f"{path}/{name}"):
                yield from devices_below(f"{path}/{name}")


def harmless_devices() -> list[Device]:
    paths = [path for pattern in HARMLESS for path in sorted(glob.glob(f"/dev/{pattern}"))]
    return [device for path in paths for device in devices_below(path)]


def allow_list(shared: Iterable[Sequence[Any]]) -> list[Rule]:
    """Return the cgroup rules of a privileged container. `shared` is as `Node.shared`."""
    rules = [rule_for(device, "rwm") for device in harmless_devices()]
    rules.append({"allow": True, "access": "rwm", "type": "b", "major": LOOP_MAJOR})
    rules.append({"allow": True, "access": "rwm", "type": "c", "major": TERMINALS_MAJOR})
    for path, read_only in shared:
        real = os.path.realpath(path)
        if real == "/dev" and not read_only:  # with the devices that appear later
            return [{"allow": True, "access": "rwm"}]
        if f"{real}/".startswith("/dev/") or not os.path.isdir(real):
            rules += [rule_for(d, "rm" if read_only else "rwm") for d in devices_below(real)]
    return rules


def rule_for(device: Device, access: str) -> Rule:
    numbers = {key: device[key] for key in ("type", "major", "minor")}
    return {"allow": True, "access": access, **numbers}


def access_to(device: Device, rules: Iterable[Rule]) -> set[str]:
    """Return the letters of "rwm" that the rules allow for a device. Pure."""
    return {
        letter
        for rule in rules
        if all(rule.get(key, device[key]) == device[key] for key in ("type", "major", "minor"))
        for letter in rule["access"]
    }


def can_harm_machine(device: Device) -> bool:
    """Return whether only the user, and no device plugin or volume, may give it to a pod."""
    if device["type"] == "b" or (device["major"], device["minor"]) == OLD_WATCHDOG:
        return True
    group = os.path.realpath(f"/sys/dev/char/{device['major']}:{device['minor']}/subsystem")
    return os.path.basename(group) in MACHINE_CLASSES


def is_on_machine(device: Device) -> bool:
    """Return whether the machine has this device under the same path."""
    found = next(devices_below(device["path"]), {})
    return all(found.get(key) == device[key] for key in ("type", "major", "minor"))
