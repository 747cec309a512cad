"""The address ranges of nodes, pods and Services: defaults, and checks of the flags. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection
from typing import Final

from k8slite.network.addresses import choose_subnet

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

DEFAULT_PODS: Final = ("10.244.0.0/16", "fd00:10:244::/48")
DEFAULT_SERVICES: Final = ("10.96.0.0/16", "fd00:10:96::/112")
NODE_POOLS: Final = ("10.89.0.0/16", "172.29.0.0/16", "192.168.192.0/18")
"""Where the nodes' subnet is looked for, in this order."""
SPECIAL: Final = tuple(
    ipaddress.ip_network(text)
    for text in (
        *("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3"),
        *("::/8", "fe80::/10", "ff00::/8"),
    )
)
SERVICE_PREFIXES: Final = range(12, 28)


def in_families(given: str, defaults: tuple[str, str], *, dual_stack: bool) -> str:
    """The ranges of a flag, with the default for each IP family that it leaves out."""
    four, _, six = given.partition(",")
    four = four or defaults[0]
    return f"{four},{six or defaults[1]}" if dual_stack else four


def pods_of_node(ranges: str, number: int) -> str:
    """A node's part of the pod ranges: a /24, and a /64. Raises IndexError if it has none."""
    four, *six = (ipaddress.ip_network(text) for text in ranges.split(","))
    # IPv6 shows the same digits as IPv4: 10.244.12.0/24 and fd00:10:244:12::/64.
    return ",".join(
        [f"{four[number << 8]}/24", *(f"{each[int(str(number), 16) << 64]}/64" for each in six)]
    )


def check_ranges(nodes: str, pods: str, services: str, *, count: int, dual_stack: bool) -> None:
    """Check the three flags ("": not given) for `count` nodes. Raises ValueError."""
    for network in _parse("--node-cidr", nodes, dual_stack=False):
        if network.prefixlen > 24:
            raise ValueError(f"--node-cidr {nodes}: too small; it must be a /24 or larger")
    _parse("--pod-cidr", pods, dual_stack=dual_stack)
    _parse("--service-cidr", services, dual_stack=dual_stack)
    pods = in_families(pods, DEFAULT_PODS, dual_stack=dual_stack)
    services = in_families(services, DEFAULT_SERVICES, dual_stack=dual_stack)
    try:
        pods_of_node(pods, count)
    except IndexError:
        raise ValueError(
            f"--pod-cidr {pods}: too small for --nodes {count}, since each node takes a /24 (IPv6: "
            "a /64) and the first one is not used; a /16 (IPv6: a /48) is always enough"
        ) from None
    four, *six = (ipaddress.ip_network(text) for text in services.split(","))
    if four.prefixlen not in SERVICE_PREFIXES:
        raise ValueError(f"--service-cidr {services}: must be from a /12 to a /27")
    if any(each.num_addresses < four.num_addresses for each in six):
        raise ValueError(
            f"--service-cidr {services}: the IPv6 range must be as large as the IPv4 range, such "
            f"as {six[0].supernet(new_prefix=four.prefixlen + 96)}"
        )
    for ours, theirs in zip(pods.split(","), (four, *six), strict=True):
        if ipaddress.ip_network(ours).overlaps(theirs):
            raise ValueError(f"--pod-cidr {ours} and --service-cidr {theirs} overlap")


def _parse(flag: str, given: str, *, dual_stack: bool) -> list[Network]:
    found = []
    for text in given.split(",") if given else ():
        try:
            network = ipaddress.ip_network(text, strict=False)
        except ValueError:
            raise ValueError(f"{flag} {text!r}: must be a range such as 172.20.0.0/16") from None
        if ipaddress.ip_interface(text).ip != network.network_address:
            raise ValueError(f"{flag} {text}: not the start of a range; did you mean {network}?")
        if special := next((each for each in SPECIAL if each.overlaps(network)), None):
            raise ValueError(f"{flag} {text}: overlaps {special}, which is reserved")
        found.append(network)
    if [each.version for each in found] not in ([], [4], [4, 6] if dual_stack else []):
        six = (
            "" if flag == "--node-cidr" else "; with --ip-families ipv4,ipv6 an IPv6 one may follow"
        )
        raise ValueError(f"{flag} {given}: must be one IPv4 range{six}")
    return found


def node_subnet(
    cluster: str,
    *,
    within: str,
    previous: str,
    taken: Collection[ipaddress.IPv4Network],
    routes: Collection[ipaddress.IPv4Network],
) -> str:
    """Choose the /24 of the nodes, `within` a range ("": any of NODE_POOLS).

    It never overlaps `taken`. It avoids the machine's `routes` if it can, as it would hide the
    hosts behind them. Otherwise it lies inside a wider route, such as a VPN's 10.0.0.0/8, and wins
    as the more specific one. The `previous` subnet is kept unless a route of /16 or longer has
    come, so that addresses stay the same with and without a VPN. Raises ValueError if there is
    none.
    """
    pools = (within,) if within else NODE_POOLS

    def blocked(shortest: int) -> list[ipaddress.IPv4Network]:
        return [*taken, *(route for route in routes if route.prefixlen >= shortest)]

    if previous:
        old = ipaddress.IPv4Network(previous)
        wanted = not within or old.subnet_of(ipaddress.IPv4Network(within))
        if wanted and not any(old.overlaps(network) for network in blocked(16)):
            return previous
    # Routes shorter than /8 replace the default route, like OpenVPN's 0.0.0.0/1 and 128.0.0.0/1.
    for shortest in (8, 16, 24):
        for pool in pools:
            try:
                return str(choose_subnet(cluster, blocked(shortest), pool))
            except ValueError:
                continue
    raise ValueError(
        f"every /24 in {', '.join(pools)} is used by a route of this machine, by another cluster, "
        "or by pods or Services: choose a free range with --node-cidr"
    )
