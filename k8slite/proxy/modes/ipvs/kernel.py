"""Reads and changes the kernel's IPVS load balancer over netlink.

pyroute2 has no types. Raises NetlinkError and OSError.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from struct import pack
from typing import Any, Final

from k8slite.proxy.modes.iptables.rules import host_cidr
from k8slite.proxy.modes.ipvs.plan import Destination, VirtualServer
from k8slite.proxy.modes.ipvs.steps import (
    AddDestination,
    AddServer,
    DeleteDestination,
    DeleteServer,
    Live,
    SetServer,
    SetWeight,
    Step,
)

INTERFACE: Final = "kube-ipvs0"
PERSISTENT: Final = 0x1
ALL_FLAGS: Final = 0xFFFFFFFF
MASQUERADE: Final = 0
"""The forwarding method: NAT."""
NUMBERS: Final = {
    "TCP": socket.IPPROTO_TCP,
    "UDP": socket.IPPROTO_UDP,
    "SCTP": socket.IPPROTO_SCTP,
}
WIDTHS: Final[dict[int, int]] = {socket.AF_INET: 32, socket.AF_INET6: 128}
"""The number of bits in an address."""
GLOBAL: Final = 0
"""RT_SCOPE_UNIVERSE, for configured addresses."""
UNREAD_COLONS: Final = 15
"""The number of colons in an unparsed address, which is 16 bytes in hexadecimal."""
WHOLE_IPV6: Final = socket.inet_ntoa(pack("=I", 128))
"""The affinity mask for single IPv6 clients, which the kernel expects as a number of bits."""
NAMES: Final = {int(number): name for name, number in NUMBERS.items()}
SYSCTLS: Final = {
    "vs/conntrack": "1",  # masquerading needs conntrack
    "vs/expire_nodest_conn": "1",
    "vs/expire_quiescent_template": "1",  # affinity must not lead to draining endpoints
    "ip_forward": "1",
}
STRICT_ARP: Final = {"conf/all/arp_ignore": "1", "conf/all/arp_announce": "2"}
"""kube-proxy's `strictARP`. Without it, every node answers ARP for the addresses of INTERFACE."""


class Kernel:
    """Reads and changes the kernel's IPVS state.

    `balancer` and `links` are pyroute2's IPVS and IPRoute for one network namespace.
    """

    def __init__(self, balancer: Any, links: Any) -> None:
        self._balancer = balancer
        self._links = links

    def prepare(self, *, strict_arp: bool = False) -> None:
        """Create the interface and configure IPVS."""
        if not self._links.link_lookup(ifname=INTERFACE):
            self._links.link("add", ifname=INTERFACE, kind="dummy")
        for name, value in (SYSCTLS | STRICT_ARP if strict_arp else SYSCTLS).items():
            path = Path("/proc/sys/net/ipv4", name)
            if path.exists():
                path.write_text(value)

    def servers(self) -> dict[VirtualServer, Live]:
        """Return all virtual servers by address, including those of others."""
        found = {}
        for message in self._balancer.service("dump"):
            nla = message.get("service")
            protocol = NAMES.get(nla.get("protocol"))
            family = nla.get("af")
            if protocol is None or family not in WIDTHS or nla.get("addr") is None:
                continue  # firewall marks have no address
            where = VirtualServer(protocol, _ip(nla.get("addr"), family), int(nla.get("port")))
            is_persistent = (nla.get("flags") or {}).get("flags", 0) & PERSISTENT
            live = Live(
                str(nla.get("sched_name")), int(nla.get("timeout") or 0) if is_persistent else 0
            )
            for end, weight, _ in self._destinations(where):
                live.weights[end] = weight
            found[where] = live
        return found

    def connections(
        self, servers: Iterable[VirtualServer]
    ) -> dict[tuple[VirtualServer, Destination], int]:
        """Return the number of connections of each endpoint, including closing ones."""
        return {
            (where, end): connections
            for where in servers
            for end, _, connections in self._destinations(where)
        }

    def _destinations(self, where: VirtualServer) -> Iterator[tuple[Destination, int, int]]:
        """List a virtual server's destinations as (address, weight, connections)."""
        family = socket.AF_INET6 if ":" in where.ip else socket.AF_INET
        for message in self._balancer.dest("dump", service=_service(where)):
            nla = message.get("dest")
            connections = (nla.get("active_conns") or 0) + (nla.get("inact_conns") or 0)
            end = _ip(nla.get("addr"), family), int(nla.get("port"))
            yield end, int(nla.get("weight") or 0), connections

    def addresses(self) -> dict[str, None]:
        """Return the addresses of the interface."""
        found = self._links.link_lookup(ifname=INTERFACE)
        if not found:
            return {}
        return {
            str(each.get("address")): None
            for family in WIDTHS
            for each in self._links.addr("dump", family=family, index=found[0])
            if each["scope"] == GLOBAL
        }

    def set_addresses(self, old: Iterable[str], new: Iterable[str]) -> None:
        """Replace the addresses `old` by `new`."""
        found = self._links.link_lookup(ifname=INTERFACE)
        if not found:
            raise OSError(errno.ENODEV, f"there is no interface {INTERFACE}")
        was = dict.fromkeys(old)
        wanted = dict.fromkeys(new)
        for ip in wanted:
            if ip not in was:
                self._links.addr("replace", index=found[0], address=host_cidr(ip))
        for ip in was:
            if ip not in wanted:
                self._links.addr("del", index=found[0], address=host_cidr(ip))

    def delete_interface(self) -> None:
        if self._links.link_lookup(ifname=INTERFACE):
            self._links.link("del", ifname=INTERFACE)

    def carry_out(self, step: Step) -> None:
        """Send the request for a step."""
        REQUESTS[type(step)](self._balancer, step)


def _ip(value: Any, family: int) -> str:
    """Normalize an address from pyroute2, whose format depends on the order of attributes."""
    if isinstance(value, str):
        if value.count(":") != UNREAD_COLONS:
            return value
        value = bytes.fromhex(value.replace(":", ""))
    return socket.inet_ntop(family, bytes(value)[: WIDTHS[family] // 8])


def _service(where: VirtualServer, scheduler: str = "", persistence: int = 0) -> Any:
    from pyroute2 import IPVSService

    more: dict[str, Any] = {}
    if scheduler:
        flags = PERSISTENT if persistence else 0
        more = {
            "sched_name": scheduler,
            "timeout": persistence,
            "flags": {"flags": flags, "mask": ALL_FLAGS},
            "netmask": WHOLE_IPV6 if ":" in where.ip else "255.255.255.255",
        }
    number = NUMBERS[where.protocol]
    return IPVSService(addr=where.ip, port=where.port, protocol=number, **more)


def _destination(end: Destination, weight: int = 0) -> Any:
    from pyroute2 import IPVSDest

    return IPVSDest(addr=end[0], port=end[1], fwd_method=MASQUERADE, weight=weight)


def _write_server(verb: str) -> Callable[[Any, Any], None]:
    def request(balancer: Any, step: AddServer | SetServer) -> None:
        balancer.service(verb, service=_service(step.where, step.scheduler, step.persistence))

    return request


def _write_destination(verb: str) -> Callable[[Any, Any], None]:
    def request(balancer: Any, step: AddDestination | SetWeight) -> None:
        dest = _destination(step.end, step.weight)
        balancer.dest(verb, service=_service(step.where), dest=dest)

    return request


def _delete_server(balancer: Any, step: DeleteServer) -> None:
    balancer.service("del", service=_service(step.where))


def _delete_destination(balancer: Any, step: DeleteDestination) -> None:
    balancer.dest("del", service=_service(step.where), dest=_destination(step.end))


REQUESTS: Final[dict[type[Step], Callable[[Any, Any], None]]] = {
    AddServer: _write_server("add"),
    SetServer: _write_server("set"),
    DeleteServer: _delete_server,
    AddDestination: _write_destination("add"),
    SetWeight: _write_destination("set"),
    DeleteDestination: _delete_destination,
}
