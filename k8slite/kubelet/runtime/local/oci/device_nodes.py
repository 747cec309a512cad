"""Host devices in OCI format."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from k8slite.kubelet.runtime.confinement.devices import device_at, devices_below
from k8slite.kubelet.runtime.interface import ConfigFailure, Device


def machine_devices() -> tuple[Device, ...]:
    """Return all devices of the host, for the privileged containers of shared nodes."""
    return tuple(Device(each["path"], each["path"]) for each in devices_below("/dev"))


def device_nodes(devices: Iterable[Device]) -> list[dict[str, Any]]:
    """Return the devices in OCI format. Raises ConfigFailure for a path that is not a device."""
    found = []
    for device in devices:
        try:
            node = device_at(device.host_path)
        except OSError as error:
            raise ConfigFailure(f"device {device.host_path}: {error.strerror}") from None
        if node is None:
            raise ConfigFailure(f"{device.host_path} is no device")
        found.append({**node, "path": device.container_path})
    return found
