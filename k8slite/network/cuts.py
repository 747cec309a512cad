"""Drops all frames between two ports of the switch, as a pulled cable would.

The switch's iptables rules see only IP. Without these rules, a dead or partitioned node would still
answer ARP, and draw clients away from the node that has taken over its virtual address. They are in
nftables' bridge family, and are written without the `nft` program, which users need not have.

The switch learns a frame's source before these rules drop it. A node that is cut off would thus
keep pulling a shared MAC address, such as VRRP's, to its port. So such a port does not learn.
"""

from __future__ import annotations

import contextlib
import socket
import struct
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import Final

import attrs

from k8slite.network import namespaces, raw_netlink
from k8slite.network.addresses import namespace_name
from k8slite.network.nft_expressions import (
    DELETE_TABLE,
    EQUAL,
    LINK_HEADER,
    LIST_RULES,
    NETWORK_HEADER,
    NEW_CHAIN,
    NEW_RULE,
    NEW_TABLE,
    compare,
    expression,
    load,
    payload,
)
from k8slite.network.raw_netlink import Message, attribute, attributes_of, nested

TABLE: Final = "k8slite-cuts"
CHAIN: Final = "forward"
BRIDGE_FAMILY, FORWARD_HOOK = 7, 2
PRIORITY: Final = 100
"""After br_netfilter, so that iptables still counts the IP packets that it drops."""
INPUT_PORT, OUTPUT_PORT = 6, 7
RULE_EXPRESSIONS, RULE_USER_DATA = 4, 7
DROP: Final = expression("immediate", 0, nested(2, attribute(1, 0)))
ARP: Final = b"\x08\x06"
ARP_TARGET_OFFSET: Final = 24
SET_LINK, PORT_SETTINGS, PORT_LEARNING, PORT_FLUSH = 19, 12, 8, 24
NODE_PORT: Final = "node-"


@attrs.frozen
class Cut:
    """The frames from one port to another. A name that ends with `+` matches as a prefix.

    `address` is that of the node behind `destination`, if there is one. ARP requests for it are
    counted for `fault`, since they stand for IP packets that could not be sent.
    """

    fault: int
    source: str
    destination: str
    address: str = ""


def set_cuts(cluster: str, cuts: Sequence[Cut]) -> None:
    """Replace the cuts of a cluster's switch in one step. Raises OSError."""
    messages = [_message(NEW_TABLE), _message(DELETE_TABLE)]
    if cuts:
        hook = nested(4, attribute(1, FORWARD_HOOK), attribute(2, PRIORITY))
        chain = _message(NEW_CHAIN, attribute(3, CHAIN), hook, attribute(7, "filter"))
        messages += [_message(NEW_TABLE), chain, *(rule for cut in cuts for rule in _rules(cut))]
    with _open_switch(cluster) as kernel:
        raw_netlink.commit(kernel, messages)


def set_unlearned_ports(cluster: str, ports: Collection[str]) -> None:
    """Make the switch forget and ignore the addresses behind these ports of nodes, and no others.

    Frames for those addresses then go to all ports that their sender reaches. Raises OSError.
    """
    with _in_switch(cluster), raw_netlink.open_socket(raw_netlink.NETLINK_ROUTE) as kernel:
        for index, name in socket.if_nameindex():
            if name.startswith(NODE_PORT):
                learning = attribute(PORT_LEARNING, bytes([name not in ports]))
                flush = attribute(PORT_FLUSH, b"") if name in ports else b""
                link = struct.pack("=BxHiII", BRIDGE_FAMILY, 0, index, 0, 0)
                settings = nested(PORT_SETTINGS, learning, flush)
                with contextlib.suppress(OSError):  # the node is just being removed
                    raw_netlink.request(kernel, Message(SET_LINK, link + settings))


def can_cut(cluster: str) -> bool:
    """Return whether this kernel accepts cuts, by trying one in a table that never takes effect."""
    hook = nested(4, attribute(1, FORWARD_HOOK), attribute(2, PRIORITY))
    chain = attribute(3, CHAIN), hook, attribute(7, "filter")
    steps = [(NEW_TABLE, ()), (NEW_CHAIN, chain), (DELETE_TABLE, ())]
    messages = [_message(kind, *attributes, table=f"{TABLE}-trial") for kind, attributes in steps]
    try:
        with _open_switch(cluster) as kernel:
            raw_netlink.commit(kernel, messages)
    except OSError:
        return False
    return True


def count_lookups(cluster: str) -> Counter[int]:
    """Count the ARP requests for nodes that the present cuts have dropped, by fault."""
    request = _message(LIST_RULES)
    with _open_switch(cluster) as kernel:
        rules = raw_netlink.dump(kernel, request.kind, request.body)
    counts: Counter[int] = Counter()
    for rule in (attributes_of(body[4:]) for body in rules):
        if RULE_USER_DATA in rule:
            # All expressions have the same attribute number, so this finds the last: the counter.
            counter = attributes_of(attributes_of(rule[RULE_EXPRESSIONS])[1])
            (packets,) = struct.unpack("!Q", attributes_of(counter[2])[2])
            counts[int(rule[RULE_USER_DATA][2:-1])] += packets
    return counts


def _in_switch(cluster: str) -> contextlib.AbstractContextManager[None]:
    return namespaces.inside(namespaces.path_of(namespace_name(cluster, "switch")))


def _open_switch(cluster: str) -> socket.socket:
    with _in_switch(cluster):
        return raw_netlink.open_socket(raw_netlink.NETLINK_NETFILTER)


def _message(kind: int, *attributes: bytes, table: str = TABLE) -> Message:
    flags = 0 if kind == DELETE_TABLE else raw_netlink.CREATE | raw_netlink.APPEND
    name = attribute(1, table)
    return raw_netlink.netfilter_message(
        raw_netlink.NFTABLES, kind, BRIDGE_FAMILY, name, *attributes, flags=flags
    )


def _rules(cut: Cut) -> Iterator[Message]:
    chain = attribute(2, CHAIN)
    ports = [*_port(INPUT_PORT, cut.source), *_port(OUTPUT_PORT, cut.destination)]
    if cut.address:
        lookup = [
            payload(LINK_HEADER, 12, 2),
            compare(EQUAL, ARP),
            payload(NETWORK_HEADER, ARP_TARGET_OFFSET, 4),
            compare(EQUAL, socket.inet_aton(cut.address)),
        ]
        text = f"{cut.fault}\0".encode()
        comment = attribute(RULE_USER_DATA, bytes([0, len(text)]) + text)  # as `nft` encodes one
        counted = nested(RULE_EXPRESSIONS, *ports, *lookup, expression("counter"))
        yield _message(NEW_RULE, chain, counted, comment)
    yield _message(NEW_RULE, chain, nested(RULE_EXPRESSIONS, *ports, DROP))


def _port(key: int, name: str) -> list[bytes]:
    pattern = name[:-1] if name.endswith("+") else name + "\0"
    return [load("meta", key), compare(EQUAL, pattern.encode())]
