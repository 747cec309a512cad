"""Drops what leaves the switch for the host or the gateway, unless it is allowed.

Network add-ons and reboots rewrite the rules of nodes, so the filter is on the switch. It uses
nftables' bridge family, which needs neither root nor br_netfilter, but cannot reject packets or
track connections on every kernel. So it decides a TCP connection by its SYN, remembers the ports of
the host's UDP datagrams to let their replies pass, and hands each dropped packet to a listener.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from k8slite.network import namespaces, raw_netlink
from k8slite.network.addresses import namespace_name
from k8slite.network.allowances import ANY_PORT, Allowance
from k8slite.network.nft_expressions import (
    EQUAL,
    NETWORK_HEADER,
    NEW_CHAIN,
    NEW_RULE,
    NEW_TABLE,
    NOT_EQUAL,
    REGISTER,
    TRANSPORT_HEADER,
    compare,
    expression,
    load,
    payload,
)
from k8slite.network.raw_netlink import Message, attribute, attributes_of, nested

TABLE: Final = "k8slite-egress"
LEAVING, ALLOWED, REPLIES = "leaving", "allowed", "replies"
HOST_PORT: Final = b"host\0"
BRIDGE_FAMILY, INPUT_HOOK, FORWARD_HOOK = 7, 1, 2
PRIORITY: Final = 200
"""After the rules of partitions, so that a packet which they drop gets no answer."""
NEW_SET: Final = 9
AT_MOST, AT_LEAST = 3, 5
ETHER_TYPE, INPUT_PORT, OUTPUT_PORT, TRANSPORT_PROTOCOL = 1, 6, 7, 16
IPV4, IPV6, ARP = b"\x08\x00", b"\x86\xdd", b"\x08\x06"
DESTINATION_AT: Final = {4: (IPV4, 16), 6: (IPV6, 24)}
"""The EtherType of each IP version, and the offset of the destination address."""
FIRST_WORD, SECOND_WORD = 8, 9
"""Two registers of 32 bits, which together are a key of the set."""
REPLY_MILLISECONDS: Final = 180_000
LOG_SUBSYSTEM, LOG_CONFIGURATION, LOG_PACKET = 4, 1, 4 << 8
LOGGED_BYTES: Final = 128
LOG_DEVICE, LOG_BRIDGE_PORT, LOG_PAYLOAD, LOG_LINK_HEADER = 4, 6, 9, 16

ACCEPT: Final = expression("immediate", 0, nested(2, attribute(1, 1)))
DROP: Final = expression("immediate", 0, nested(2, attribute(1, 0)))


class Dropped(NamedTuple):
    """The beginning of a dropped packet, and the index of the port through which it came."""

    port: int
    link_header: bytes
    packet: bytes


def switch_of(cluster: str) -> str:
    """Return the path of the switch's network namespace."""
    return namespaces.path_of(namespace_name(cluster, "switch"))


def install_filter(cluster: str, allowances: Iterable[Allowance]) -> None:
    """Filter a new switch, before it has nodes. Raises OSError."""
    replies = (
        attribute(2, REPLIES),
        attribute(3, 0x30),  # rules add its elements, which expire
        attribute(5, 8),  # the length of a key
        attribute(10, 1),  # its id within this transaction
        attribute(11, REPLY_MILLISECONDS.to_bytes(8)),
    )
    remember = expression("dynset", REPLIES, 1, 1, FIRST_WORD)
    from_host = *_is(INPUT_PORT, HOST_PORT), *_carries(socket.IPPROTO_UDP)
    messages = [
        _message(NEW_TABLE),
        _message(NEW_SET, *replies),
        _message(NEW_CHAIN, attribute(3, ALLOWED)),
        _message(NEW_CHAIN, attribute(3, LEAVING)),
        _hooked_chain("input", INPUT_HOOK),
        _hooked_chain("forward", FORWARD_HOOK),
        _rule("input", _jump(LEAVING)),
        _rule("forward", *from_host, *_ports_as_key(0, 2), remember),
        _rule("forward", *_is(OUTPUT_PORT, HOST_PORT), _jump(LEAVING)),
        *(_rule(LEAVING, *match, ACCEPT) for match in _harmless()),
        _rule(LEAVING, _jump(ALLOWED)),
        _rule(LEAVING, expression("log", bytes(2)), DROP),
        *_rules_of(allowances),
    ]
    with _open_switch(cluster) as kernel:
        raw_netlink.commit(kernel, messages)


def admit(cluster: str, allowances: Iterable[Allowance]) -> None:
    """Let more destinations pass. Names are ignored. Raises OSError."""
    with _open_switch(cluster) as kernel:
        raw_netlink.commit(kernel, list(_rules_of(allowances)))


def listen_to_drops(cluster: str) -> socket.socket:
    """Open the one socket that receives the dropped packets, for `drops_in`. Raises OSError."""
    settings = (
        attribute(1, b"\x01"),  # bind
        attribute(2, struct.pack("!IBx", LOGGED_BYTES, 2)),  # copy the packet
        attribute(5, 1),  # do not wait for a second packet
    )
    kernel = _open_switch(cluster)
    try:
        message = raw_netlink.netfilter_message(LOG_SUBSYSTEM, LOG_CONFIGURATION, 0, *settings)
        raw_netlink.request(kernel, message)
    except OSError:
        kernel.close()
        raise
    return kernel


def drops_in(data: bytes) -> Iterator[Dropped]:
    """Parse what the socket of `listen_to_drops` has received."""
    while data:
        length, kind, *_ = raw_netlink.HEADER.unpack_from(data)
        fields = attributes_of(data[raw_netlink.HEADER.size + 4 : length])
        if kind == LOG_PACKET and fields.keys() >= {LOG_DEVICE, LOG_LINK_HEADER, LOG_PAYLOAD}:
            # A kernel that was built without br_netfilter has the port as the device.
            port = int.from_bytes(fields.get(LOG_BRIDGE_PORT, fields[LOG_DEVICE]))
            yield Dropped(port, fields[LOG_LINK_HEADER], fields[LOG_PAYLOAD])
        data = data[length + -length % 4 :]


def _harmless() -> Iterator[list[bytes]]:
    """Yield the matches for packets that cannot begin a conversation."""
    syn, ack = 0x02, 0x10
    flags = payload(TRANSPORT_HEADER, 13, 1), _masked(bytes([syn | ack]))
    yield [*_carries(socket.IPPROTO_TCP), *flags, compare(NOT_EQUAL, bytes([syn]))]
    yield _is(ETHER_TYPE, ARP)
    is_reply = expression("lookup", REPLIES, FIRST_WORD)
    yield [*_carries(socket.IPPROTO_UDP), *_ports_as_key(2, 0), is_reply]
    for protocol, echo_request in ((socket.IPPROTO_ICMP, 8), (socket.IPPROTO_ICMPV6, 128)):
        kind = payload(TRANSPORT_HEADER, 0, 1)
        yield [*_carries(protocol), kind, compare(NOT_EQUAL, bytes([echo_request]))]
    # Later fragments have no ports, and are of no use without the first.
    is_later = compare(NOT_EQUAL, bytes(2))
    yield [*_is(ETHER_TYPE, IPV4), payload(NETWORK_HEADER, 6, 2), _masked(b"\x1f\xff"), is_later]
    is_fragment = payload(NETWORK_HEADER, 6, 1), compare(EQUAL, bytes([socket.IPPROTO_FRAGMENT]))
    offset = payload(NETWORK_HEADER, 42, 2), _masked(b"\xff\xf8")
    yield [*_is(ETHER_TYPE, IPV6), *is_fragment, *offset, is_later]


def _rules_of(allowances: Iterable[Allowance]) -> Iterator[Message]:
    for name, network, ports in allowances:
        if name:
            continue
        hosts: list[bytes] = []
        if network is not None:
            ether_type, offset = DESTINATION_AT[network.version]
            first, last = network[0].packed, network[-1].packed
            hosts = [*_is(ETHER_TYPE, ether_type), *_between(NETWORK_HEADER, offset, first, last)]
        if ports == ANY_PORT:
            yield _rule(ALLOWED, *hosts, ACCEPT)
            continue
        within = _between(TRANSPORT_HEADER, 2, ports[0].to_bytes(2), ports[1].to_bytes(2))
        for protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP):
            yield _rule(ALLOWED, *hosts, *_carries(protocol), *within, ACCEPT)


def _is(key: int, value: bytes) -> list[bytes]:
    return [load("meta", key), compare(EQUAL, value)]


def _carries(protocol: int) -> list[bytes]:
    return _is(TRANSPORT_PROTOCOL, bytes([protocol]))


def _between(header: int, offset: int, first: bytes, last: bytes) -> list[bytes]:
    return [payload(header, offset, len(first)), compare(AT_LEAST, first), compare(AT_MOST, last)]


def _masked(mask: bytes) -> bytes:
    operands = attribute(1, mask), attribute(1, bytes(len(mask)))
    return expression("bitwise", REGISTER, REGISTER, len(mask), *operands)


def _ports_as_key(first: int, second: int) -> list[bytes]:
    """Load the two ports at these offsets of the transport header."""
    places = (FIRST_WORD, first), (SECOND_WORD, second)
    return [expression("payload", word, TRANSPORT_HEADER, offset, 2) for word, offset in places]


def _jump(chain: str) -> bytes:
    return expression("immediate", 0, nested(2, attribute(1, -3), attribute(2, chain)))


def _hooked_chain(name: str, hook: int) -> Message:
    hooked = nested(4, attribute(1, hook), attribute(2, PRIORITY))
    return _message(NEW_CHAIN, attribute(3, name), hooked, attribute(7, "filter"))


def _rule(chain: str, *expressions: bytes) -> Message:
    return _message(NEW_RULE, attribute(2, chain), nested(4, *expressions))


def _message(kind: int, *attributes: bytes) -> Message:
    flags = raw_netlink.CREATE | raw_netlink.APPEND
    return raw_netlink.netfilter_message(
        raw_netlink.NFTABLES, kind, BRIDGE_FAMILY, attribute(1, TABLE), *attributes, flags=flags
    )


def _open_switch(cluster: str) -> socket.socket:
    with namespaces.inside(switch_of(cluster)):
        return raw_netlink.open_socket(raw_netlink.NETLINK_NETFILTER)
