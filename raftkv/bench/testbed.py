"""Inspects the machines of a benchmark before it starts: their disks and their distances."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from typing import Any

import attrs

from raftkv.bench.disk import Disk, data_parent, probe_disk
from raftkv.bench.hosts.cluster import check_hosts, open_on_hosts
from raftkv.bench.hosts.ssh import Host


@attrs.frozen
class Testbed:
    """What was measured about the machines. The empty host name stands for this machine."""

    disks: dict[str, Disk] = attrs.field(factory=dict)
    machines: dict[str, str] = attrs.field(factory=dict)
    """An ID for each host, which is the same for hosts that share a kernel."""
    round_trips_ms: dict[tuple[str, str], float] = attrs.field(factory=dict)
    avoided_directory: str = ""
    """The temporary directory, if the data went elsewhere because it is in memory."""

    def shared_machines(self) -> list[list[str]]:
        """Return the groups of hosts that are really one machine."""
        groups: dict[str, list[str]] = {}
        for host, machine in self.machines.items():
            groups.setdefault(machine, []).append(host)
        return [hosts for hosts in groups.values() if len(hosts) > 1]

    def distance_ms(self, one: str, other: str) -> float:
        return self.round_trips_ms.get((one, other)) or self.round_trips_ms.get((other, one), 0.0)

    def results(self) -> dict[str, Any]:
        return {
            "disks": [{"host": host, **disk._asdict()} for host, disk in self.disks.items()],
            "avoided_directory": self.avoided_directory,
            "shared_machines": self.shared_machines(),
            "round_trips": [{"hosts": list(k), "ms": v} for k, v in self.round_trips_ms.items()],
        }


async def inspect_testbed(
    directory: str | None,
    hosts: Sequence[Host],
    size: int,
    options: Sequence[str] = (),
    needs_etcd: bool = False,
) -> Testbed:
    """Inspect the first `size` hosts, or without hosts this machine. Raises BenchFailed, OSError.

    A trial cluster runs on the hosts, so that a closed port shows before any measurement.
    """
    if not hosts:
        usual = directory or tempfile.gettempdir()
        parent = data_parent(directory)
        return Testbed({"": probe_disk(parent)}, avoided_directory="" if parent == usual else usual)
    await check_hosts(hosts[size:])
    found = Testbed()
    names = [host.name for host in hosts[:size]]
    async with open_on_hosts(hosts[:size], options) as running:
        for number, (name, session) in enumerate(zip(names, running.sessions, strict=True)):
            found.machines[name], disk = await session.call("inspect")
            found.disks[name] = Disk(*disk)
            if needs_etcd:
                await session.call("etcd_version", session.host.etcd)
            trips = await session.call("round_trips", running.endpoints[number + 1 :])
            for other, ms in zip(names[number + 1 :], trips, strict=True):
                if ms is not None:
                    found.round_trips_ms[name, other] = ms
    return found
