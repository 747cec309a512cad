"""Journal records about virtual addresses, such as those of kube-vip and MetalLB. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple


class AddressHolders(NamedTuple):
    """The nodes that answer ARP for an IP address, from `t` until the next such record."""

    t: float
    ip: str
    holders: Sequence[str] = ()
    """All nodes that claim it, including those that a partition hides."""
    reachable: Sequence[str] = ()
    """The holders that answer the clients."""
    rivals: Sequence[str] = ()
    """The holders that are on the same side of all partitions as another holder."""
    cached: str = ""
    """The node to which the clients' ARP cache sends their packets, if any."""
    leaks_arp: bool = False
    """Whether the kernel lets ARP cross partitions, so that cut-off holders seem reachable."""

    @property
    def seen_holders(self) -> str:
        """The holders that answer the clients, in words."""
        return " and ".join(self.reachable) or "nobody"


class AddressProbe(NamedTuple):
    """One request to a virtual address, sent at `t` on a new connection."""

    t: float
    at: str
    """The address as the check names it: `endpoint`, IP or IP:PORT, with the path if it has one."""
    ip: str
    error: str = ""
    alternatives: Sequence[str] = ()
    """After an error, the nodes that could have served: see docs/testing/virtual-addresses.md."""
    seconds: float = 0.0
    """How long it took."""


class AddressPrograms(NamedTuple):
    """The pods that could add an address to their node, before the steps or at a pod fault."""

    t: float
    nodes: Mapping[str, str]
    """The node of each pod, by NAMESPACE/NAME."""


AddressRecord = AddressHolders | AddressProbe | AddressPrograms
