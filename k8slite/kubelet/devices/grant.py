"""What a container needs for its devices: nodes, mounts, variables etc. Pure."""

from __future__ import annotations

import attrs

from k8slite.kubelet.runtime.interface import Device, Hook, Mount


@attrs.frozen
class Grant:
    env: tuple[tuple[str, str], ...] = ()
    mounts: tuple[Mount, ...] = ()
    devices: tuple[Device, ...] = ()
    hooks: tuple[Hook, ...] = ()
    groups: tuple[int, ...] = ()

    def __add__(self, other: Grant) -> Grant:
        return Grant(
            self.env + other.env,
            self.mounts + other.mounts,
            self.devices + other.devices,
            self.hooks + other.hooks,
            self.groups + other.groups,
        )
