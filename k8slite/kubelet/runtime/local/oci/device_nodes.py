"""Host devices in OCI format."""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterable
from typing import Any, Final

from k8slite.kubelet.runtime.interface import ConfigFailure, Device

OWN: Final = ("pts", "shm", "mqueue", "console", "ptmx", "tty")
"""Entries of /dev that each container has for itself."""


def machine_devices() -> tuple[Device, ...]:
    """Return all devices of the host, for privileged containers."""
    found = []
    for top, folders, files in os.walk("/dev"):
        folders[:] = [name for name in folders if name not in OWN]
        for name in files:
            path = os.path.join(top, name)
            with contextlib.suppress(OSError):  # removed meanwhile
                kind = stat.S_IFMT(os.lstat(path).st_mode)
                if kind in (stat.S_IFCHR, stat.S_IFBLK) and name not in OWN:
                    found.append(Device(path, path))
    return tuple(found)


def device_nodes(devices: Iterable[Device]) -> list[dict[str, Any]]:
    """Return the devices in OCI format. Raises ConfigFailure for a path that is not a device."""
    found = []
    for device in devices:
        try:
            info = os.stat(device.host_path)
        except OSError as error:
            raise ConfigFailure(f"device {device.host_path}: {error.strerror}") from None
        kinds = {stat.S_IFCHR: "c", stat.S_IFBLK: "b"}
        kind = kinds.get(stat.S_IFMT(info.st_mode))
        if kind is None:
            raise ConfigFailure(f"{device.host_path} is no device")
        numbers = {"major": os.major(info.st_rdev), "minor": os.minor(info.st_rdev)}
        mode = {"fileMode": stat.S_IMODE(info.st_mode), "uid": info.st_uid, "gid": info.st_gid}
        found.append({"path": device.container_path, "type": kind, **numbers, **mode})
    return found
