"""Parses and builds DNS packets. Pure, using dnspython.

Importing dnspython takes about 60 ms of CPU time, so only the DNS server imports this module.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Final

import attrs
import dns.edns
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.opcode
import dns.rcode
import dns.rdata
import dns.rdataclass
import dns.rdatatype
import dns.rrset

from k8slite.dns.zone import Answer, Record

HEADER_BYTES: Final = 12
UDP_BYTES: Final = 512
UDP_BYTES_MAX: Final = 1232
"""The largest packet that is not fragmented in common networks."""
TCP_BYTES_MAX: Final = 65535
RESPONSE_BIT: Final = 0x80


@attrs.frozen
class Question:
    """A parsed DNS query.

    `name` is in lower case without a trailing dot. `bytes_max` limits the size of the response.
    """

    message: dns.message.QueryMessage
    name: str
    type: str
    bytes_max: int


def parse(data: bytes, *, udp: bool) -> Question | bytes | None:
    """Parse a query. Returns bytes for an immediate error response, and None if the packet is not a
    query and must be ignored.
    """
    if len(data) < HEADER_BYTES or data[2] & RESPONSE_BIT:
        return None
    try:
        message = dns.message.from_wire(data, ignore_trailing=True)
    except (dns.exception.DNSException, ValueError):
        # FORMERR, with the header only
        return data[:2] + bytes((0x80 | data[2] & 0x79, dns.rcode.FORMERR)) + bytes(8)
    if message.opcode() != dns.opcode.QUERY or not isinstance(message, dns.message.QueryMessage):
        return refuses(message, dns.rcode.NOTIMP)
    if len(message.question) != 1:
        return refuses(message, dns.rcode.FORMERR)
    question = message.question[0]
    if message.edns > 0:
        return refuses(message, dns.rcode.BADVERS)
    kind = question.rdtype
    is_transfer = dns.rdatatype.is_metatype(kind) and kind != dns.rdatatype.ANY
    if question.rdclass != dns.rdataclass.IN or is_transfer:
        return refuses(message, dns.rcode.REFUSED)
    bytes_max = TCP_BYTES_MAX
    if udp:
        offered = message.payload if message.edns >= 0 else UDP_BYTES
        bytes_max = min(max(offered, UDP_BYTES), UDP_BYTES_MAX)
    name = question.name.to_text(omit_final_dot=True).lower()
    return Question(message, name, dns.rdatatype.to_text(question.rdtype), bytes_max)


def _response_to(query: dns.message.Message) -> dns.message.Message:
    return dns.message.make_response(query, recursion_available=True, our_payload=UDP_BYTES_MAX)


def refuses(message: dns.message.Message, code: dns.rcode.Rcode) -> bytes:
    """Return a response with only an error code."""
    response = _response_to(message)
    response.set_rcode(code)
    return response.to_wire()


def fails(question: Question) -> bytes:
    """Build a SERVFAIL response, for when no name server could be reached."""
    return refuses(question.message, dns.rcode.SERVFAIL)


def respond(
    question: Question,
    answer: Answer,
    authority: Record,
    ttl: int,
    rng: random.Random,
    outside: bytes | None = None,
) -> bytes:
    """Return a response from the zone.

    Addresses are shuffled, as many clients use the first one. `outside` is the external response
    for the target of a CNAME.
    """
    response = _response_to(question.message)
    response.flags |= dns.flags.AA
    if not answer.exists:
        response.set_rcode(dns.rcode.NXDOMAIN)
    response.answer = _rrsets(answer.records, ttl, rng)
    response.additional = _rrsets(answer.additional, ttl, rng)
    if outside is not None:
        append(response, outside)
    elif not answer.records or all(r.type == "CNAME" for r in answer.records):
        response.authority = _rrsets([authority], ttl, rng)
    return _encode(response, question.bytes_max)


def fit(question: Question, outside: bytes) -> bytes:
    """Return an external response, unchanged if the client can receive it, and
    otherwise truncated.
    """
    if len(outside) <= question.bytes_max:
        return outside
    try:
        return _encode(dns.message.from_wire(outside, ignore_trailing=True), question.bytes_max)
    except (dns.exception.DNSException, ValueError):
        return fails(question)


def _encode(response: dns.message.Message, bytes_max: int) -> bytes:
    """Encode as many answer records as fit. If some are missing, the truncation flag tells the
    client to ask again over TCP; clients that cannot do so use the records that they got.
    """
    # dnspython leaves out whole record sets, so each answer becomes a set of its own. Additional
    # sets stay whole: they are left out without the flag, and a part would look complete.
    response.answer = [
        dns.rrset.from_rdata(rrset.name, rrset.ttl, record)
        for rrset in response.answer
        for record in rrset
    ]
    return response.to_wire(max_size=bytes_max, prefer_truncation=True)


def append(response: dns.message.Message, outside: bytes) -> None:
    """Add records of an external response to the end of a CNAME chain."""
    try:
        found = dns.message.from_wire(outside, ignore_trailing=True)
    except (dns.exception.DNSException, ValueError):
        response.set_rcode(dns.rcode.SERVFAIL)
        return
    response.answer += found.answer
    response.flags |= found.flags & dns.flags.TC
    response.set_rcode(found.rcode())


def names_and_addresses(response: bytes) -> tuple[list[str], list[str]]:
    """Return the names in a response's answer, in the order of their aliases, and its addresses."""
    try:
        answer = dns.message.from_wire(response, ignore_trailing=True).answer
    except (dns.exception.DNSException, ValueError):
        return [], []
    names = [rrset.name.to_text(omit_final_dot=True).lower() for rrset in answer]
    of_addresses = (each for each in answer if each.rdtype in (dns.rdatatype.A, dns.rdatatype.AAAA))
    return names, [record.address for rrset in of_addresses for record in rrset]


def ask(name: str, type_: str) -> bytes:
    """Build a new DNS query."""
    return dns.message.make_query(name + ".", type_, use_edns=0, payload=UDP_BYTES_MAX).to_wire()


def shows_failure(answer: bytes) -> bool:
    """Return whether the response has an error code such as SERVFAIL or REFUSED."""
    return answer[3] & 0x0F not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN)


def _rrsets(records: Sequence[Record], ttl: int, rng: random.Random) -> list[dns.rrset.RRset]:
    sets: dict[tuple[str, str], list[str]] = {}
    for record in records:
        sets.setdefault((record.name, record.type), []).append(record.data)
    found = []
    for (name, type_), data in sets.items():
        if len(data) > 1:
            data = rng.sample(data, len(data))
        found.append(dns.rrset.from_text_list(name + ".", ttl, "IN", type_, data))
    return found
