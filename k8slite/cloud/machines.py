"""The interface to a cloud's machines, and its implementation for the local cloud.

The local cloud is a JSON file with the machines by node name. Whoever starts and stops machines
updates it (`k8slite.cluster.nodes.machines`). A machine that is not in the file does not exist.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Protocol

import attrs


@attrs.frozen
class VirtualMachine:
    """A machine as the cloud provider describes it.

    `addresses` holds pairs such as ("InternalIP", "10.89.7.11"). `marks` holds the `labels` and
    `taints` that its owner wants on its node.
    """

    provider_id: str
    addresses: tuple[tuple[str, str], ...]
    type: str
    zone: str
    region: str
    marks: Mapping[str, Any] = attrs.field(factory=dict)

    @classmethod
    def from_json(cls, found: Mapping[str, Any]) -> VirtualMachine:
        addresses = tuple((kind, address) for kind, address in found["addresses"])
        return cls(**{**found, "addresses": addresses})


class MachineProvider(Protocol):
    """The instances and zones of a cloud."""

    def list(self) -> Mapping[str, VirtualMachine] | None:
        """Return all machines by node name, or None if they are currently unknown, so that no node
        is deleted by mistake.
        """
        ...

    def is_ours(self, provider_id: str) -> bool:
        """Return whether a node with this spec.providerID belongs to this cloud."""
        ...


@attrs.frozen
class NodeAddresses:
    """The next hop for packets to a node's pods."""

    address: str
    pod_cidr: str


class RouteProvider(Protocol):
    """Routes between the pod ranges of nodes."""

    def ensure(self, nodes: Mapping[str, NodeAddresses]) -> None:
        """Create exactly these routes, and delete others. Blocking. Raises OSError."""
        ...


class LocalMachines:
    """Reads the cluster's machines from a local file. Their provider IDs start with `prefix`."""

    def __init__(self, path: Path, prefix: str) -> None:
        self._path = path
        self._prefix = prefix
        self._read_at = -1
        self._found: dict[str, VirtualMachine] | None = None

    def is_ours(self, provider_id: str) -> bool:
        return provider_id.startswith(self._prefix)

    def list(self) -> Mapping[str, VirtualMachine] | None:
        try:
            changed_at = os.stat(self._path).st_mtime_ns
            if changed_at != self._read_at:
                stored = json.loads(self._path.read_bytes())["machines"]
                self._found = {n: VirtualMachine.from_json(each) for n, each in stored.items()}
                self._read_at = changed_at
        except (OSError, ValueError, LookupError, TypeError):
            return None
        return self._found
