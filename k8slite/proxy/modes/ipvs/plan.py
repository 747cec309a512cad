"""Computes IPVS virtual servers, their addresses, and packet filter sets from a table. Pure.

As in kube-proxy's ipvs mode, every address of a service is a virtual server of the kernel's load
balancer. It is also assigned to the interface `kube-ipvs0`, so that the kernel accepts packets for
it. Sets decide what is masqueraded or rejected. They are nftables sets in the tables `ip
k8slite-ipvs` and `ip6 k8slite-ipvs`:

    KUBE-CLUSTER-IP         masqueraded unless from pods, so that replies come back through the node
    KUBE-EXTERNAL-IP        masqueraded; also load balancers' addresses
    KUBE-EXTERNAL-IP-LOCAL  with external policy Local: masqueraded only for the node itself
    KUBE-NODE-PORT          as the two above, for node ports
    KUBE-NODE-PORT-LOCAL
    KUBE-ELSEWHERE          policy Local, endpoints on other nodes only: for pods and the node
    KUBE-LOOP-BACK          hairpin traffic of a pod to itself
    KUBE-FIREWALL           addresses that only KUBE-SOURCES may use
    KUBE-IPVS-IPS           on the interface: rejected if no service has the port
"""

from __future__ import annotations

import ipaddress
import itertools
from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.proxy.table import IPV4, IPV6, Endpoint, ServicePort, Table, family_of

TABLE: Final = "k8slite-ipvs"
WORDS: Final = {IPV4: ("ip", "ipv4_addr"), IPV6: ("ip6", "ipv6_addr")}
"""The names in nft of the IP family and its address type."""
MARK: Final = "0x4000"
PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
_FRONT: Final = "type {address} . inet_proto . inet_service;"
_PORT: Final = "type inet_proto . inet_service;"
SETS: Final = {
    "KUBE-CLUSTER-IP": _FRONT,
    "KUBE-EXTERNAL-IP": _FRONT,
    "KUBE-EXTERNAL-IP-LOCAL": _FRONT,
    "KUBE-NODE-PORT": _PORT,
    "KUBE-NODE-PORT-LOCAL": _PORT,
    "KUBE-ELSEWHERE": _FRONT,
    "KUBE-LOOP-BACK": "type {address} . inet_proto . inet_service . {address};",
    "KUBE-FIREWALL": _FRONT,
    "KUBE-SOURCES": "type {address} . inet_proto . inet_service . {address}; flags interval;",
    "KUBE-IPVS-IPS": "type {address};",
}

Destination = tuple[str, int]
"""Address and port of an endpoint."""


class VirtualServer(NamedTuple):
    """An address served by IPVS."""

    protocol: str
    ip: str
    port: int


class Server(NamedTuple):
    """A virtual server's configuration. `persistence` is in seconds, and 0 disables it."""

    persistence: int
    endpoints: tuple[Destination, ...]


Sets = dict[str, dict[str, None]]
"""The elements of each set in a table."""


def _no_elements() -> dict[str, Sets]:
    return {family: {name: {} for name in SETS} for family in WORDS}


@attrs.define
class IpvsPlan:
    """The desired IPVS servers, interface addresses and nftables sets (per IP family)."""

    servers: dict[VirtualServer, Server] = attrs.Factory(dict)
    addresses: dict[str, None] = attrs.Factory(dict)
    """Addresses for the interface: all except for those of the node itself."""
    sets: dict[str, Sets] = attrs.Factory(_no_elements)


def make_plan(
    table: Table, node_addresses: Sequence[str], families: Collection[str] = (IPV4,)
) -> IpvsPlan:
    """Return the plan for a table in these IP families.

    Node ports are served at `node_addresses`.
    """
    plan = IpvsPlan()
    own = {
        family: [_plain(ip) for ip in node_addresses if family_of(ip) == family]
        for family in families
    }
    for entry in table.values():
        if entry.protocol in PROTOCOLS and entry.family in own:
            _add(plan, _plainly(entry), own[entry.family])
    for ip in plan.addresses:
        plan.sets[family_of(ip)]["KUBE-IPVS-IPS"][ip] = None
    return plan


def _plain(ip: str) -> str:
    """Return an address in the kernel's notation, since IPv6 addresses have several."""
    return str(ipaddress.IPv6Address(ip)) if ":" in ip else ip


def _plainly(entry: ServicePort) -> ServicePort:
    if entry.family == IPV4:
        return entry
    ends = entry.endpoints, entry.local_endpoints
    endpoints, local = (
        tuple(each._replace(ip=_plain(each.ip)) for each in those) for those in ends
    )
    return attrs.evolve(
        entry,
        cluster_ip=_plain(entry.cluster_ip),
        external_ips=tuple(map(_plain, entry.external_ips)),
        balancer_ips=tuple(map(_plain, entry.balancer_ips)),
        endpoints=endpoints,
        local_endpoints=local,
    )


def _add(plan: IpvsPlan, entry: ServicePort, node_addresses: Sequence[str]) -> None:
    sets = plan.sets[entry.family]
    protocol = entry.protocol.lower()
    _serve(plan, entry, entry.cluster_ip, entry.port, entry.cluster_endpoints)
    sets["KUBE-CLUSTER-IP"][f"{entry.cluster_ip} . {protocol} . {entry.port}"] = None
    is_elsewhere = bool(entry.endpoints) and not entry.external_endpoints
    outer = entry.endpoints if is_elsewhere else entry.external_endpoints
    suffix = "-LOCAL" if entry.external_local else ""
    for ip, port in _outer_fronts(entry, node_addresses):
        _serve(plan, entry, ip, port, outer)
        if is_elsewhere:
            sets["KUBE-ELSEWHERE"][f"{ip} . {protocol} . {port}"] = None
    for ip in entry.external_ips:
        sets[f"KUBE-EXTERNAL-IP{suffix}"][f"{ip} . {protocol} . {entry.port}"] = None
    if entry.node_port:
        sets[f"KUBE-NODE-PORT{suffix}"][f"{protocol} . {entry.node_port}"] = None
    for ip in (entry.cluster_ip, *entry.external_ips):
        if ip not in node_addresses:
            plan.addresses[ip] = None
    for each in entry.all_endpoints:
        sets["KUBE-LOOP-BACK"][f"{each.ip} . {protocol} . {each.port} . {each.ip}"] = None
    for ip in entry.balancer_ips if entry.source_ranges else ():
        key = f"{ip} . {protocol} . {entry.port}"
        sets["KUBE-FIREWALL"][key] = None
        for source in entry.source_ranges:
            sets["KUBE-SOURCES"][f"{key} . {source}"] = None


def _serve(
    plan: IpvsPlan, entry: ServicePort, ip: str, port: int, endpoints: Sequence[Endpoint]
) -> None:
    """Add a virtual server, unless another Service already has the address and port."""
    server = Server(entry.affinity_seconds, tuple((each.ip, each.port) for each in endpoints))
    plan.servers.setdefault(VirtualServer(entry.protocol, ip, port), server)


def _outer_fronts(entry: ServicePort, node_addresses: Sequence[str]) -> Iterator[tuple[str, int]]:
    for ip in entry.external_ips:
        yield ip, entry.port
    if entry.node_port:
        for ip in node_addresses:
            yield ip, entry.node_port


def static_rules(family: str, cluster_cidr: str) -> str:
    """Return the table of an IP family with empty sets, replacing an existing one.

    Packets are marked before IPVS changes their destination, and masqueraded afterwards. Ports
    without a Service are rejected first, as IPVS would pass these packets to programs on the node.
    """
    ip, address = WORDS[family]
    table = f"{ip} {TABLE}"
    sets = "\n".join(
        f"  set {name} {{ {definition.format(address=address)} }}"
        for name, definition in SETS.items()
    )
    outsiders = f"{ip} saddr != {cluster_cidr} " if cluster_cidr else ""
    there = f"{ip} daddr . meta l4proto . th dport"
    port = "fib daddr type local meta l4proto . th dport"
    mark = f"meta mark set meta mark or {MARK}"
    return f"""\
add table {table}
delete table {table}
table {table} {{
{sets}
  chain KUBE-SERVICES {{
    {outsiders}{there} @KUBE-CLUSTER-IP {mark}
    {there} @KUBE-EXTERNAL-IP {mark}
    {port} @KUBE-NODE-PORT {mark}
    fib saddr type local {there} @KUBE-EXTERNAL-IP-LOCAL {mark}
    fib saddr type local {port} @KUBE-NODE-PORT-LOCAL {mark}
  }}
  chain KUBE-PROXY-FIREWALL {{
    {there} @KUBE-FIREWALL {there} . {ip} saddr != @KUBE-SOURCES drop
    {outsiders}fib saddr type != local {there} @KUBE-ELSEWHERE drop
  }}
  chain KUBE-IPVS-FILTER {{
    {there} @KUBE-CLUSTER-IP return
    {there} @KUBE-EXTERNAL-IP return
    {there} @KUBE-EXTERNAL-IP-LOCAL return
    {port} @KUBE-NODE-PORT return
    {port} @KUBE-NODE-PORT-LOCAL return
    reject
  }}
  chain prerouting {{
    type filter hook prerouting priority mangle
    ct state new jump KUBE-PROXY-FIREWALL
    jump KUBE-SERVICES
  }}
  chain output {{
    type filter hook output priority mangle
    ct state new jump KUBE-PROXY-FIREWALL
    jump KUBE-SERVICES
  }}
  chain input {{
    type filter hook input priority filter
    ct state new meta l4proto {{ tcp, udp, sctp }} {ip} daddr @KUBE-IPVS-IPS jump KUBE-IPVS-FILTER
  }}
  chain KUBE-POSTROUTING {{
    type nat hook postrouting priority srcnat
    {there} . {ip} saddr @KUBE-LOOP-BACK masquerade
    meta mark & {MARK} != 0 masquerade fully-random
  }}
}}
"""


def set_changes(old: IpvsPlan, new: IpvsPlan) -> str:
    """Return the input for `nft -f -` that updates the elements of the sets, or "" if nothing
    differs.
    """
    lines = []
    for family, name in itertools.product(WORDS, SETS):
        table = f"{WORDS[family][0]} {TABLE}"
        was, wanted = old.sets[family][name], new.sets[family][name]
        gone = [each for each in was if each not in wanted]
        come = [each for each in wanted if each not in was]
        if gone:
            lines.append(f"delete element {table} {name} {{ {', '.join(gone)} }}")
        if come:
            lines.append(f"add element {table} {name} {{ {', '.join(come)} }}")
    return "\n".join(lines) + "\n" if lines else ""
