"""Faults of networks and disks, as context managers. A fault lasts as long as its block.

Faults are cumulative: if two partitions overlap, a link heals when both have ended. Hosts are given
by name, as host objects, or as lists of these.
"""

from __future__ import annotations

import abc
import contextlib
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Union

import trio

from netsim.fabric import Fabric
from netsim.link import Link

if TYPE_CHECKING:
    from netsim.disk import SimDisk
    from netsim.hosts import SimHost

HostLike = Union[str, "SimHost"]
Group = Union[str, "SimHost", Iterable[Union[str, "SimHost"]]]


class NetworkFaults(abc.ABC):
    """Faults between hosts, for simulated (World) and real networks (Relay)."""

    fabric: Fabric

    @abc.abstractmethod
    def host_names(self) -> list[str]:
        """All current hosts."""

    def _group(self, group: Group) -> list[str]:
        if isinstance(group, str):
            return [group]
        if isinstance(group, Iterable):
            return [name for part in group for name in self._group(part)]
        return [group.name]

    def _between(self, sources: Group, targets: Group) -> list[Link]:
        return [
            self.fabric.link(source, target)
            for source in self._networks(sources)
            for target in self._networks(targets)
            if source != target
        ]

    def _networks(self, group: Group) -> list[str]:
        """List the hosts whose links a group uses. Extra processes share their host's links."""
        machines = self.fabric.machines
        names = (machines[n].network if n in machines else n for n in self._group(group))
        return list(dict.fromkeys(names))

    @contextlib.contextmanager
    def _blocked(self, what: str, links: list[Link]) -> Iterator[None]:
        self.fabric.note(f"{what} begins")
        for link in links:
            link.blocks += 1
        try:
            yield
        finally:
            for link in links:
                link.blocks -= 1
            self.fabric.note(f"{what} ends")

    def one_way(self, source: Group, target: Group) -> contextlib.AbstractContextManager[None]:
        """Block everything from `source` to `target`, but not the opposite direction."""
        links = self._between(source, target)
        return self._blocked(f"one_way {self._group(source)} {self._group(target)}", links)

    def partition(self, a: Group, b: Group) -> contextlib.AbstractContextManager[None]:
        """Block everything between the two groups."""
        links = self._between(a, b) + self._between(b, a)
        return self._blocked(f"partition {self._group(a)} {self._group(b)}", links)

    def isolate(self, host: HostLike) -> contextlib.AbstractContextManager[None]:
        """Partition a host from all other current hosts."""
        (name,) = self._group(host)
        return self.partition(name, [other for other in self.host_names() if other != name])

    @contextlib.contextmanager
    def delay(
        self, source: Group, target: Group, seconds: float, jitter: float = 0.0
    ) -> Iterator[None]:
        """Delay everything from `source` to `target`."""
        links = self._between(source, target)
        self.fabric.note(f"delay {self._group(source)} {self._group(target)} {seconds} {jitter}")
        for link in links:
            link.add_delay(seconds, jitter)
        try:
            yield
        finally:
            for link in links:
                link.remove_delay(seconds, jitter)

    @contextlib.contextmanager
    def drop(self, source: Group, target: Group, probability: float) -> Iterator[None]:
        """Lose segments from `source` to `target`, which are then retransmitted."""
        links = self._between(source, target)
        self.fabric.note(f"drop {self._group(source)} {self._group(target)} {probability}")
        for link in links:
            link.add_loss(probability)
        try:
            yield
        finally:
            for link in links:
                link.remove_loss(probability)

    @contextlib.contextmanager
    def narrow(self, source: Group, target: Group, bandwidth: float) -> Iterator[None]:
        """Limit the bandwidth from `source` to `target` (bytes per second)."""
        links = self._between(source, target)
        self.fabric.note(f"narrow {self._group(source)} {self._group(target)} {bandwidth}")
        for link in links:
            link.add_cap(bandwidth)
        try:
            yield
        finally:
            for link in links:
                link.remove_cap(bandwidth)


class Faults(NetworkFaults):
    """The network and disk fault methods of a World."""

    hosts: dict[str, SimHost]

    def host_names(self) -> list[str]:
        return list(self.hosts)

    def _disks(self, host: HostLike) -> list[SimDisk]:
        (name,) = self._group(host)
        return self.hosts[name].sim_disks()

    @contextlib.contextmanager
    def sync_errors(self, host: HostLike) -> Iterator[None]:
        """Make every sync on the host fail with EIO during the block."""
        disks = self._disks(host)
        for disk in disks:
            disk.sync_fails += 1
        try:
            yield
        finally:
            for disk in disks:
                disk.sync_fails -= 1

    @contextlib.contextmanager
    def slow_disk(self, host: HostLike, seconds: float) -> Iterator[None]:
        """Add `seconds` to every sync on the host during the block."""
        disks = self._disks(host)
        for disk in disks:
            disk.slowdown += seconds
        try:
            yield
        finally:
            for disk in disks:
                disk.slowdown -= seconds

    @contextlib.contextmanager
    def hung_disk(self, host: HostLike) -> Iterator[None]:
        """Make every sync on the host hang until the block ends."""
        disks = self._disks(host)
        for disk in disks:
            disk.hangs += 1
            if disk.hung is None:
                disk.hung = trio.Event()
        try:
            yield
        finally:
            for disk in disks:
                disk.hangs -= 1
                if disk.hung is not None and not disk.hangs:
                    disk.hung.set()
                    disk.hung = None

    @contextlib.contextmanager
    def full_disk(self, host: HostLike, capacity: float = 0.0) -> Iterator[None]:
        """Make appends beyond `capacity` bytes fail with ENOSPC during the block."""
        disks = self._disks(host)
        for disk in disks:
            disk.limits.append(capacity)
        try:
            yield
        finally:
            for disk in disks:
                disk.limits.remove(capacity)
