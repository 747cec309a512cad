"""Loopback addresses for pods that use the host's network: one address per pod.

Owns the table of allocated addresses, in memory or in a file that survives restarts. Linux accepts
all of 127.0.0.0/8 without configuration, so there is nothing to set up or remove. Implements
`PodNetwork` (in `runtime.interface`).
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
from pathlib import Path

from k8slite.api.meta import Obj
from k8slite.kubelet.runtime.interface import NetworkFailure
from k8slite.kubelet.runtime.local.records import write_json


class LoopbackNetwork:
    """Allocates addresses from a range such as `127.244.1.0/24` in ascending order.

    An address is reused only after all others, so that clients with an old address do not reach a
    new pod. `host_ports` says whether another component forwards host ports.
    """

    def __init__(
        self, pod_cidr: str, directory: str | Path | None = None, *, host_ports: bool = False
    ) -> None:
        self.host_ports = host_ports
        self._network = ipaddress.ip_network(pod_cidr)
        self._file = None if directory is None else Path(directory) / "addresses.json"
        self._addresses: dict[str, str] = {}
        self._last = 0
        if self._file is not None:
            self._file.parent.mkdir(parents=True, exist_ok=True)
            with contextlib.suppress(FileNotFoundError):
                stored = json.loads(self._file.read_text())
                self._addresses, self._last = stored["addresses"], stored["last"]

    def link_of(self, pod_id: str) -> str:
        return ""

    async def attach(self, pod_id: str, netns: str | None, pod: Obj | None = None) -> str:
        if pod_id not in self._addresses:
            self._addresses[pod_id] = self._next()
            self._store()
        return self._addresses[pod_id]

    async def detach(self, pod_id: str, netns: str | None) -> None:
        if self._addresses.pop(pod_id, None) is not None:
            self._store()

    def _next(self) -> str:
        taken = set(self._addresses.values())
        usable = self._network.num_addresses - 2  # without the first and the last address
        for step in range(1, usable + 1):
            number = (self._last + step - 1) % usable + 1
            address = str(self._network[number])
            if address not in taken:
                self._last = number
                return address
        raise NetworkFailure(f"no address left in {self._network}: {len(taken)} pods have one")

    def _store(self) -> None:
        if self._file is None:
            return
        write_json(self._file, {"addresses": self._addresses, "last": self._last})
