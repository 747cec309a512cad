"""The known devices and their allocation to containers, with a checkpoint file.

The rules are those of the kubelet's device manager. A device belongs to one container until its pod
is removed; a restarted container keeps its devices; unhealthy devices are not allocated.
"""

from __future__ import annotations

import json
from collections.abc import Container, Sequence
from pathlib import Path
from typing import Any

import attrs

from k8slite.api.meta import Obj
from k8slite.kubelet.runtime.local.records import write_json


class NoDevices(Exception):
    """Raised when there are not enough free devices, with the same message as in Kubernetes."""


@attrs.define
class Ledger:
    """Tracks a node's devices and the containers that they are allocated to.

    `devices` maps each resource and device ID to its health. `sick` holds devices reported as
    unhealthy by their plugin, also while it is disconnected.
    """

    devices: dict[str, dict[str, bool]] = attrs.field(factory=dict)
    sick: dict[str, set[str]] = attrs.field(factory=dict)
    _taken: dict[tuple[str, str, str], tuple[str, ...]] = attrs.field(factory=dict)
    """Device IDs by pod uid, container and resource."""

    def counts(self) -> dict[str, tuple[int, int]]:
        """Return the total and healthy number of devices, by resource."""
        return {
            resource: (len(found), sum(found.values())) for resource, found in self.devices.items()
        }

    def lost(self, resource: str) -> None:
        """Mark a disconnected plugin's devices as unhealthy, so that they cannot be allocated."""
        self.devices[resource] = dict.fromkeys(self.devices.get(resource, ()), False)

    def health(self, pod: str, container: str) -> list[Obj]:
        """Return the health of a container's devices, in the format of its status."""
        return [
            {
                "name": resource,
                "resources": [
                    {
                        "resourceID": each,
                        "health": "Unhealthy" if each in self.sick.get(resource, ()) else "Healthy",
                    }
                    for each in ids
                ],
            }
            for (owner, name, resource), ids in sorted(self._taken.items())
            if (owner, name) == (pod, container)
        ]

    def all_held(self, pod: str, container: str) -> dict[str, tuple[str, ...]]:
        """Return a container's devices, by resource."""
        return {own[2]: ids for own, ids in self._taken.items() if own[:2] == (pod, container)}

    def healthy(self) -> dict[str, list[str]]:
        """Return the healthy devices by resource, free or allocated."""
        return {
            resource: sorted(each for each, well in known.items() if well)
            for resource, known in self.devices.items()
        }

    def taken(self, resource: str) -> set[str]:
        return {each for (_, _, own), ids in self._taken.items() if own == resource for each in ids}

    def held(self, pod: str, container: str, resource: str) -> tuple[str, ...]:
        return self._taken.get((pod, container, resource), ())

    def free(self, resource: str) -> list[str]:
        """Return the devices that can be allocated, sorted."""
        taken = self.taken(resource)
        known = self.devices.get(resource, {})
        return sorted(each for each, healthy in known.items() if healthy and each not in taken)

    def take(
        self,
        pod: str,
        container: str,
        resource: str,
        amount: int,
        preferred: Sequence[str] = (),
    ) -> tuple[str, ...]:
        """Allocate devices to a container, preferred ones first. If it already has as many, it
        keeps them. Raises NoDevices.
        """
        key = pod, container, resource
        if len(self._taken.get(key, ())) == amount:
            return self._taken[key]
        self._taken.pop(key, None)
        free = sorted(self.free(resource), key=lambda each: each not in preferred)
        if len(free) < amount:
            raise NoDevices(
                f"requested number of devices unavailable for {resource}. Requested: {amount}, "
                f"Available: {len(free)}"
            )
        self._taken[key] = tuple(free[:amount])
        return self._taken[key]

    def keep_only(self, pods: Container[str]) -> bool:
        """Release the devices of all other pods, and return whether there were any."""
        gone = [key for key in self._taken if key[0] not in pods]
        for key in gone:
            del self._taken[key]
        return bool(gone)

    def release(self, pod: str) -> bool:
        """Release the devices of a completed pod, and return whether it had any."""
        held = [key for key in self._taken if key[0] == pod]
        for key in held:
            del self._taken[key]
        return bool(held)

    def save(self, path: Path) -> None:
        """Write the devices and allocations to a checkpoint file. Raises OSError."""
        taken = [[*key, list(ids)] for key, ids in self._taken.items()]
        known = {resource: sorted(found) for resource, found in self.devices.items()}
        write_json(path, {"taken": taken, "devices": known})

    def load(self, path: Path) -> None:
        """Load the state of an earlier kubelet, if there is any.

        Devices are unavailable until their plugins register again.
        """
        try:
            stored: dict[str, Any] = json.loads(path.read_text())
        except (FileNotFoundError, ValueError):
            return
        for pod, container, resource, ids in stored["taken"]:
            self._taken[pod, container, resource] = tuple(ids)
        for resource, ids in stored["devices"].items():
            self.devices[resource] = dict.fromkeys(ids, False)
