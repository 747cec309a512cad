"""Address ranges as in Kubernetes' flags: one, or one per IP family, separated by a comma."""

from __future__ import annotations

import ipaddress


def first_range(ranges: str) -> str:
    """Return the range of the cluster's first IP family."""
    return ranges.partition(",")[0]


def other_ranges(ranges: str) -> list[str]:
    return ranges.split(",")[1:]


def addresses_of(first: str, ranges: str) -> list[str]:
    """Return all addresses that belong to `first`: those with the same number in each range.

    So a dual-stack node only has to keep track of one family. An address outside of the first range
    has no others.
    """
    others = other_ranges(ranges)
    if not others or not first:
        return [first]
    network = ipaddress.ip_network(first_range(ranges))
    address = ipaddress.ip_address(first)
    if address not in network:
        return [first]
    number = int(address) - int(network.network_address)
    return [first, *(str(ipaddress.ip_network(each)[number]) for each in others)]
