"""Encodes the expressions of nftables rules, for `raw_netlink.py`. Pure.

The numbers are from linux/netfilter/nf_tables.h. All values pass through register 1.
"""

from __future__ import annotations

from typing import Final

from k8slite.network.raw_netlink import attribute, nested

NEW_TABLE, DELETE_TABLE, NEW_CHAIN, NEW_RULE, LIST_RULES, DELETE_RULES = 0, 2, 3, 6, 7, 8
EQUAL, NOT_EQUAL = 0, 1
LINK_HEADER, NETWORK_HEADER, TRANSPORT_HEADER = 0, 1, 2
REGISTER: Final = 1


def expression(name: str, *values: bytes | str | int) -> bytes:
    """Encode an expression whose attributes are numbered from 1."""
    attributes = (attribute(number, value) for number, value in enumerate(values, 1))
    return nested(1, attribute(1, name), nested(2, *attributes))


def load(source: str, key: int) -> bytes:
    return expression(source, REGISTER, key)


def payload(header: int, offset: int, size: int) -> bytes:
    return expression("payload", REGISTER, header, offset, size)


def compare(operator: int, value: bytes) -> bytes:
    return expression("cmp", REGISTER, operator, attribute(1, value))
