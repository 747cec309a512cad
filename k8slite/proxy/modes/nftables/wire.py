"""Encodes nf_tables expressions, elements and messages for netlink. Pure.

`nft` reads a whole table before each change, and pyroute2 takes a quarter of a millisecond to
encode a rule. With thousands of Services, both would dominate the time of a change. Numbers are
from linux/netfilter/nf_tables.h. A rule is a concatenation of expressions: each loads a value into
a register, compares it (the rule ends if that fails), or acts.

Registers are numbered in units of 4 bytes. A key with several fields uses consecutive registers,
with each field padded to 4 bytes.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Sequence
from struct import pack, unpack_from
from typing import Final, NamedTuple

NESTED: Final = 0x8000
SUBSYSTEM: Final = 10
BATCH_BEGIN, BATCH_END = 0x10, 0x11
REQUEST, DUMP, CREATE, APPEND = 0x1, 0x300, 0x400, 0x800
NEW_TABLE, DELETE_TABLE, NEW_CHAIN, DELETE_CHAIN, NEW_RULE, GET_RULE, DELETE_RULE = (
    0,
    2,
    3,
    5,
    6,
    7,
    8,
)
NEW_SET, DELETE_SET, NEW_ELEMENT, DELETE_ELEMENT = 9, 11, 12, 14
FIRST_REGISTER: Final = 8
JUMP, GOTO, DROP = -3, -4, 0
ELEMENTS_BYTES: Final = 60_000
"""The maximum for one message, as list lengths have 16 bits."""
COMMENT_BYTES: Final = 127


class Family(NamedTuple):
    """Constants for matching an address family. `kind` is nft's number of the address type."""

    number: int
    name: str
    address_bytes: int
    source_offset: int
    destination_offset: int
    kind: int
    unreachable: int
    """The ICMP code for "port unreachable"."""

    def pack(self, address: str) -> bytes:
        if self.address_bytes == 4:
            return bytes(map(int, address.split(".")))
        return ipaddress.IPv6Address(address).packed

    @property
    def registers(self) -> int:
        """The number of registers for an address."""
        return self.address_bytes // 4


FAMILIES: Final = {
    "IPv4": Family(2, "ip", 4, 12, 16, 7, 3),
    "IPv6": Family(10, "ip6", 16, 8, 24, 8, 4),
}
PROTOCOL, PORT, MARK = 12, 13, 19
"""nft's numbers of these types."""
TYPE_BITS: Final = 6


# --- attributes ---------------------------------------------------------------------------------


def attribute(kind: int, payload: bytes) -> bytes:
    length = 4 + len(payload)
    return pack("=HH", length, kind) + payload + bytes(-length % 4)


def nest(kind: int, *parts: bytes) -> bytes:
    return attribute(kind | NESTED, b"".join(parts))


def number(kind: int, value: int) -> bytes:
    return pack("=HH", 8, kind) + pack(">I", value & 0xFFFFFFFF)


def text(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b"\0")


def register(kind: int, where: int) -> bytes:
    return number(kind, FIRST_REGISTER + where)


def expression(name: str, *attributes: bytes) -> bytes:
    return nest(1, text(1, name), nest(2, *attributes))


# --- expressions --------------------------------------------------------------------------------


def load_source(family: Family, to: int = 0) -> bytes:
    return _payload(1, family.source_offset, family.address_bytes, to)


def load_destination(family: Family, to: int = 0) -> bytes:
    return _payload(1, family.destination_offset, family.address_bytes, to)


def load_port(to: int = 0) -> bytes:
    """Load the destination port."""
    return _payload(2, 2, 2, to)


def _payload(base: int, offset: int, length: int, to: int) -> bytes:
    places = number(2, base), number(3, offset), number(4, length)
    return expression("payload", register(1, to), *places)


def load_protocol(to: int = 0) -> bytes:
    return expression("meta", number(2, 16), register(1, to))


def load_mark(to: int = 0) -> bytes:
    return expression("meta", number(2, 3), register(1, to))


def set_mark(of: int = 0) -> bytes:
    return expression("meta", number(2, 3), register(3, of))


def load_state(to: int = 0) -> bytes:
    """Load the connection state as bits."""
    return expression("ct", number(2, 0), register(1, to))


def load_address_type(flags: int, to: int = 0) -> bytes:
    """Load the routing type of the source (`flags` 1) or destination address (2)."""
    return expression("fib", register(1, to), number(2, 3), number(3, flags))


def load_random(modulus: int, to: int = 0) -> bytes:
    """Load a random number below `modulus`."""
    return expression("numgen", register(1, to), number(2, modulus), number(3, 1), number(4, 0))


def load(value: bytes, to: int = 0) -> bytes:
    return expression("immediate", register(1, to), nest(2, attribute(1, value)))


def equal(value: bytes, of: int = 0, *, negated: bool = False) -> bytes:
    """Continue if the register has this value."""
    return expression("cmp", register(1, of), number(2, int(negated)), nest(3, attribute(1, value)))


def change_bits(mask: bytes, flip: bytes, of: int = 0) -> bytes:
    """Set a register to `(register & mask) ^ flip`."""
    masks = nest(4, attribute(1, mask)), nest(5, attribute(1, flip))
    return expression("bitwise", register(1, of), register(2, of), number(3, len(mask)), *masks)


def find(set_name: str, of: int = 0, to: int | None = None) -> bytes:
    """Continue if the set contains the key. For a map, load its value into `to`."""
    target = () if to is None else (register(3, to),)
    return expression("lookup", text(1, set_name), register(2, of), *target)


def follow(map_name: str, of: int = 0) -> bytes:
    """Jump as a verdict map says."""
    return expression("lookup", text(1, map_name), register(2, of), number(3, 0))


def remember(set_name: str, of: int = 0) -> bytes:
    """Add the key to the set, or renew its timeout."""
    return expression("dynset", text(1, set_name), register(4, of), number(3, 1))


def go(code: int, chain: str = "") -> bytes:
    return expression("immediate", number(1, 0), nest(2, verdict(code, chain)))


def verdict(code: int, chain: str = "") -> bytes:
    return nest(2, number(1, code), *([text(2, chain)] if chain else []))


def dnat_to_endpoint(family: Family, address: int = 0) -> bytes:
    """DNAT to the address in a register and the port in the next one."""
    port = address + family.registers
    places = register(3, address), register(5, port)
    return expression("nat", number(1, 1), number(2, family.number), *places)


def masquerade() -> bytes:
    return expression("masq", number(1, 1 << 4))


def reject(family: Family) -> bytes:
    return expression("reject", number(1, 0), attribute(2, bytes([family.unreachable])))


# --- messages -----------------------------------------------------------------------------------


class Message(NamedTuple):
    """One request. `what` describes it in errors."""

    what: str
    kind: int
    flags: int
    family: int
    attributes: bytes


class Table:
    """Creates messages for one table."""

    def __init__(self, family: Family, name: str) -> None:
        self._family = family
        self._name = name
        self._first = text(1, name)

    def _message(self, what: str, kind: int, flags: int, *attributes: bytes) -> Message:
        body = b"".join((self._first, *attributes))
        return Message(what, kind, flags, self._family.number, body)

    def add(self) -> Message:
        return self._message(f"table {self._name}", NEW_TABLE, CREATE)

    def delete(self) -> Message:
        return self._message(f"table {self._name}", DELETE_TABLE, 0)

    def add_chain(self, chain: str, hook: tuple[str, int, int] | None = None) -> Message:
        """Build the message that adds a chain.

        A base chain needs a `hook`: ("nat" or "filter", hook number, priority).
        """
        more = b""
        if hook is not None:
            kind, place, priority = hook
            more = nest(4, number(1, place), number(2, priority)) + text(7, kind)
        return self._message(f"chain {chain}", NEW_CHAIN, CREATE, text(3, chain), more)

    def delete_chain(self, chain: str) -> Message:
        return self._message(f"end of chain {chain}", DELETE_CHAIN, 0, text(3, chain))

    def add_rule(self, chain: str, rule: bytes) -> Message:
        attributes = text(2, chain), nest(4, rule)
        return self._message(f"rule in {chain}", NEW_RULE, CREATE | APPEND, *attributes)

    def flush(self, chain: str) -> Message:
        return self._message(f"flush of {chain}", DELETE_RULE, 0, text(2, chain))

    def add_set(
        self,
        name: str,
        key: Sequence[int],
        value: Sequence[int] | None = None,
        *,
        verdicts: bool = False,
        seconds: int = 0,
    ) -> Message:
        """Build the message that adds a set or map.

        `key` and `value` are the field types. `seconds` is the element timeout of a dynamic set.
        """
        flags = 0x8 if value or verdicts else 0
        more = b""
        if verdicts:
            more = number(6, 0xFFFFFF00) + number(7, 16)
        elif value:
            more = number(6, _type(value)) + number(7, _bytes(value))
        if seconds:
            flags |= 0x10 | 0x20
            more += attribute(11, pack(">Q", seconds * 1000)) + nest(9, number(1, 65535))
        return self._message(
            f"set {name}",
            NEW_SET,
            CREATE,
            text(2, name),
            number(3, flags),
            number(4, _type(key)),
            number(5, _bytes(key)),
            number(10, 1),
            more,
        )

    def delete_set(self, name: str) -> Message:
        return self._message(f"end of set {name}", DELETE_SET, 0, text(2, name))

    def add_elements(self, name: str, elements: Iterable[bytes]) -> Iterable[Message]:
        return self._elements(name, NEW_ELEMENT, CREATE, elements)

    def delete_elements(self, name: str, elements: Iterable[bytes]) -> Iterable[Message]:
        return self._elements(name, DELETE_ELEMENT, 0, elements)

    def _elements(
        self, name: str, kind: int, flags: int, elements: Iterable[bytes]
    ) -> Iterable[Message]:
        gathered: list[bytes] = []
        size = 0
        for each in elements:
            if size + len(each) > ELEMENTS_BYTES:
                yield self._element_message(name, kind, flags, gathered)
                gathered, size = [], 0
            gathered.append(each)
            size += len(each)
        if gathered:
            yield self._element_message(name, kind, flags, gathered)

    def _element_message(self, name: str, kind: int, flags: int, elements: list[bytes]) -> Message:
        attributes = text(2, name), nest(3, *elements)
        return self._message(f"{len(elements)} elements of {name}", kind, flags, *attributes)


def element(key: bytes, value: bytes = b"", comment: str = "") -> bytes:
    """Encode an element of a set or map. For maps, `value` is `verdict(...)` or `data(...)`."""
    more = nest(2, value) if value else b""
    if comment:
        encoded = comment.encode()[:COMMENT_BYTES] + b"\0"
        more += attribute(6, bytes([0, len(encoded)]) + encoded)
    return nest(1, nest(1, attribute(1, key)), more)


def data(value: bytes) -> bytes:
    return attribute(1, value)


def _type(fields: Sequence[int]) -> int:
    joined = 0
    for field in fields:
        joined = joined << TYPE_BITS | field
    return joined


def _bytes(fields: Sequence[int]) -> int:
    return sum(16 if field == FAMILIES["IPv6"].kind else 4 for field in fields)


def batch(messages: Sequence[Message]) -> bytes:
    """Encode messages as one transaction, with sequence numbers counting from 1."""
    parts = [_pack(BATCH_BEGIN, REQUEST, 0, 0, SUBSYSTEM, b"")]
    for place, each in enumerate(messages, 1):
        kind = SUBSYSTEM << 8 | each.kind
        parts.append(_pack(kind, REQUEST | each.flags, place, each.family, 0, each.attributes))
    parts.append(_pack(BATCH_END, REQUEST, len(messages) + 1, 0, SUBSYSTEM, b""))
    return b"".join(parts)


def list_rules(family: Family, table: str, chain: str) -> bytes:
    """Build the request that lists a chain's rules, which must be sent outside a batch."""
    body = text(1, table) + text(2, chain)
    return _pack(SUBSYSTEM << 8 | GET_RULE, REQUEST | DUMP, 1, family.number, 0, body)


def is_rule(answer: bytes) -> bool:
    """Return whether the first response to `list_rules` is a rule; otherwise the chain is empty."""
    return len(answer) > 6 and bool(unpack_from("=H", answer, 4)[0] == SUBSYSTEM << 8 | NEW_RULE)


def _pack(kind: int, flags: int, place: int, family: int, subsystem: int, body: bytes) -> bytes:
    header = pack("=IHHII", 20 + len(body), kind, flags, place, 0)
    return header + pack("=BB", family, 0) + pack(">H", subsystem) + body
