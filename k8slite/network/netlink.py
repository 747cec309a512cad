"""Manages links, addresses, routes and conntrack flows over netlink, using pyroute2.

pyroute2 has no types; this module adds them. Each handle must be closed by the thread that opened
it, since pyroute2 opens another socket for each thread. Nothing here awaits: pyroute2's synchronous
functions run their own event loop for each request, independent of trio. A request takes about half
a millisecond; deleting links takes longer in the kernel.

A socket belongs to the network namespace in which it was created, even if its thread leaves it. So
`Rtnl(namespace)` creates it within `namespaces.inside`. `IPRoute(netns=...)` would fork a process
for each socket, which is slow and unsafe with threads.

Errors are OSErrors with the kernel's errno and a description. Importing pyroute2 takes about 0.35 s
of CPU time, so only code that runs as root imports this module.
"""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import os
import socket
from collections.abc import Collection, Iterator
from types import TracebackType
from typing import Any, Final, Self

import attrs
from pyroute2 import Conntrack, IPRoute, NetlinkError
from pyroute2.netlink.nfnetlink.nfctsocket import IPS_SEEN_REPLY, NFCTAttrTuple

from k8slite.network.host_routes import OWN_PROTOCOL
from k8slite.network.namespaces import inside

WITHOUT_ASKING: Final = 0x02
"""IFA_F_NODAD: no duplicate address detection."""
TC_INGRESS, TC_EGRESS = 0xFFFFFFF2, 0xFFFFFFF3


@attrs.frozen
class Link:
    """An interface. `master` is the index of its bridge, or 0."""

    index: int
    name: str
    kind: str
    master: int


@contextlib.contextmanager
def _trying(what: str) -> Iterator[None]:
    try:
        yield
    except NetlinkError as error:
        raise OSError(error.code, f"{os.strerror(error.code)}: can't {what}") from error


class Rtnl:
    """A routing netlink socket, in the namespace at this path (None: the current one)."""

    def __init__(self, namespace: str | None = None) -> None:
        with inside(namespace):
            self._kernel: Any = IPRoute()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._kernel.close()

    # --- links ----------------------------------------------------------------------------------

    def links(self) -> list[str]:
        """Return the names of all interfaces."""
        with _trying("list the interfaces"):
            return [str(link.get("ifname")) for link in self._kernel.link("dump")]

    def described_links(self) -> dict[int, Link]:
        """Return all interfaces by their indexes."""
        with _trying("list the interfaces"):
            return {
                link["index"]: Link(
                    link["index"],
                    link.get("ifname"),
                    link.get(("linkinfo", "kind")) or "physical",
                    link.get("master") or 0,
                )
                for link in self._kernel.link("dump")
            }

    def has_bpf_filter(self, index: int) -> bool:
        """Return whether traffic control runs an eBPF program on an interface's packets."""
        with _trying("list the tc filters"):
            return any(
                found.get_attr("TCA_KIND") == "bpf"
                for parent in (TC_INGRESS, TC_EGRESS)
                for found in list(self._kernel.get_filters(index=index, parent=parent))
            )

    def index(self, name: str) -> int:
        """Return an interface's index. Raises OSError (ENODEV) if it does not exist."""
        return int(self._link(name)["index"])

    def mtu(self, name: str) -> int:
        return int(self._link(name).get("mtu"))

    def hardware_address(self, name: str) -> str:
        return str(self._link(name).get("address"))

    def set_hardware_address(self, name: str, address: str) -> None:
        with _trying(f"give {name} the MAC address {address}"):
            self._kernel.link("set", ifname=name, address=address)

    def _link(self, name: str) -> Any:
        with _trying(f"find the interface {name}"):
            (link,) = self._kernel.link("get", ifname=name)
            return link

    def outward_mtus(self) -> list[int]:
        """Return the MTUs of the interfaces with an IPv4 default route, in any routing table."""
        with _trying("list the routes"):
            routes = self._kernel.route("dump", family=socket.AF_INET)
            used = {route.get("oif") for route in routes if not route["dst_len"]}
            return [each.get("mtu") for each in self._kernel.link("dump") if each["index"] in used]

    def has_link(self, name: str) -> bool:
        try:
            self.index(name)
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
            return False
        return True

    def add_veth(
        self, name: str, peer: str, peer_namespace: str, *, bridge: str | None = None
    ) -> None:
        """Create a pair: one end here, up and optionally in a bridge, the other in another
        namespace. Both get the MTU of the bridge.
        """
        master = None if bridge is None else self._link(bridge)
        size = {} if master is None else {"mtu": master.get("mtu")}
        port = {} if master is None else {"master": master["index"], **size}
        fd = os.open(peer_namespace, os.O_RDONLY | os.O_CLOEXEC)
        try:
            other = {"ifname": peer, "net_ns_fd": fd, **size}
            with _trying(f"make the link {name}"):
                self._kernel.link("add", ifname=name, kind="veth", state="up", peer=other, **port)
        finally:
            os.close(fd)

    def add_bridge(self, name: str, hardware_address: str, mtu: int) -> None:
        """Create a bridge and set it up. Its MAC address and MTU do not depend on its ports."""
        with _trying(f"make the bridge {name}"):
            self._kernel.link(
                "add", ifname=name, kind="bridge", state="up", address=hardware_address
            )
            self._kernel.link("set", ifname=name, mtu=mtu)  # only a change makes it last

    def set_up(self, name: str) -> None:
        with _trying(f"set the interface {name} up"):
            self._kernel.link("set", ifname=name, state="up")

    def set_down(self, name: str) -> None:
        with _trying(f"set the interface {name} down"):
            self._kernel.link("set", ifname=name, state="down")

    def delete_link(self, name: str) -> bool:
        """Delete an interface, and return whether it existed."""
        try:
            with _trying(f"delete the interface {name}"):
                self._kernel.link("del", ifname=name)
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
            return False
        return True

    # --- addresses and routes -------------------------------------------------------------------

    def addresses(self) -> list[ipaddress.IPv4Interface]:
        """Return all IPv4 addresses of this namespace, with their networks."""
        with _trying("list the addresses"):
            return [
                ipaddress.IPv4Interface(f"{found.get('address')}/{found['prefixlen']}")
                for found in self._kernel.addr("dump", family=socket.AF_INET)
            ]

    def labelled_addresses(self) -> list[tuple[str, str]]:
        """Return each global address of both families with its label, or its interface's name."""
        with _trying("list the addresses"):
            names = {link["index"]: link.get("ifname") for link in self._kernel.link("dump")}
            return [
                (
                    str(found.get("local") or found.get("address")),
                    str(found.get("label") or names.get(found["index"])),
                )
                for found in self._kernel.addr("dump")
                if found["scope"] == 0
            ]

    def add_address(self, name: str, address: str, *, label: str = "") -> None:
        """Add an address such as "10.244.1.1/24" to an interface, unless it already has it."""
        index = self.index(name)
        # Addresses are unique by construction, and duplicate address detection takes a second.
        more: dict[str, object] = {"flags": WITHOUT_ASKING} if ":" in address else {}
        if label:
            more["label"] = label
        with _trying(f"give {name} the address {address}"):
            self._kernel.addr("replace", index=index, address=address, **more)

    def delete_address(self, name: str, address: str) -> None:
        """Remove an address from an interface, if it is present."""
        index = self.index(name)
        try:
            with _trying(f"take the address {address} from {name}"):
                self._kernel.addr("del", index=index, address=address)
        except OSError as error:
            if error.errno != errno.EADDRNOTAVAIL:
                raise

    def gateways(self) -> dict[str, str]:
        """IPv4 routes with a gateway, except for the default route: gateways by destination."""
        with _trying("list the routes"):
            return {
                f"{found.get('dst')}/{found['dst_len']}": str(found.get("gateway"))
                for found in self._kernel.route("dump", family=socket.AF_INET)
                if found.get("dst") and found.get("gateway")
            }

    def link_towards(self, address: str) -> int:
        """Return the index of the interface that packets to an address leave by, or 0."""
        try:
            return int(self._kernel.route("get", dst=address)[0].get("oif") or 0)
        except NetlinkError:  # no route, or a blackhole
            return 0

    def delete_route(self, destination: str) -> None:
        """Delete a route, if it exists."""
        try:
            with _trying(f"delete the route to {destination}"):
                self._kernel.route("del", dst=destination)
        except OSError as error:
            if error.errno != errno.ESRCH:
                raise

    def set_route(
        self, destination: str, *, gateway: str | None = None, link: str | None = None
    ) -> None:
        """Create or replace the route to a network such as "10.244.2.0/24" or "0.0.0.0/0", by a
        gateway, or without one directly over a link.
        """
        route: dict[str, object] = {"dst": destination}
        if gateway is not None:
            route["gateway"] = gateway
            if not destination.endswith("/0"):
                route["proto"] = OWN_PROTOCOL
        else:
            route["scope"] = "link"
        if link is not None:
            route["oif"] = self.index(link)
        with _trying(f"set the route to {destination}"):
            self._kernel.route("replace", **route)


def forget_flows(namespace: str | None, ports: Collection[int], ends: Collection[str]) -> None:
    """Delete UDP flows to `ports` of this node, unless `ends` answer them, so that clients are
    routed again.

    Otherwise a client that keeps its source port would always reach the first endpoint. Flows to
    other servers with such a port are not affected.
    """
    with inside(namespace), _trying("forget flows"):
        for family in (socket.AF_INET, socket.AF_INET6):
            with contextlib.closing(Conntrack(nfgen_family=family)) as kernel:
                for port in ports:
                    wanted = NFCTAttrTuple(family, proto=socket.IPPROTO_UDP, dport=port)
                    for flow in list(kernel.dump_entries(tuple_orig=wanted)):
                        there, back = flow.tuple_orig, flow.tuple_reply
                        is_led = (back.saddr, back.sport) != (there.daddr, there.dport)
                        if back.saddr in ends or (not is_led and flow.status & IPS_SEEN_REPLY):
                            continue
                        with contextlib.suppress(NetlinkError):  # it has just ended
                            kernel.entry("del", tuple_orig=there)
