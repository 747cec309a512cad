"""Decides whether a member that connects belongs to this store, and whose refusal counts. Pure.

Addresses are reused, and most stores have the default name. So a hello may come from a member of
another store, and a refusal too. Neither may be taken for that of a peer: a refusal can stop a
member, or make it give up its data for lost.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from raftkv.base.identity import StoreIdentity, generation_of
from raftkv.errors import ProtocolError
from raftkv.wire.protocol import OTHER_LINEAGE, OTHER_STORE, PEER_VERSION

SHAPE = (str, int, str, int, int, int, int, str, str, str, str)


class Hello(NamedTuple):
    """The first message on a stream between members; see `raftkv.wire.protocol`."""

    protocol: int
    cluster: str
    lineage: int
    sender: int
    to: int
    incarnation: int
    purpose: str
    client_address: str
    peer_address: str
    name: str


def read_hello(message: list[Any]) -> Hello:
    """Parse a peer's handshake message. Raises ProtocolError."""
    if tuple(map(type, message)) != SHAPE or message[0] != "peer":
        raise ProtocolError("the first message on a peer's stream is its hello")
    return Hello(*message[1:])


def refusal_of(
    hello: Hello,
    theirs: StoreIdentity | None,
    ours: StoreIdentity,
    own_id: int,
    *,
    is_removed: bool,
    recorded_address: str,
) -> list[Any] | None:
    """The answer to a sender that is not of this store; None if it may be.

    `theirs` is None for releases up to 1.1. `is_removed` and `recorded_address` are what this
    store knows of the sender's id. Whether the sender has the right log is left to `Incarnations`.
    """
    if reason := _misdirected(hello, ours, own_id):
        return ["refused", reason]
    is_related = hello.lineage == ours.lineage or min(hello.lineage, ours.lineage) < 0
    is_replaced = generation_of(hello.lineage) < generation_of(ours.lineage)
    is_stranger = theirs is not None and ours.is_other_store(theirs)
    if is_removed and (is_related or is_replaced) and not is_stranger:
        return ["removed", f"member {hello.sender} was removed from the cluster"]
    if not is_related:
        reason = (
            f"lineage {hello.lineage:x}, this is {ours.lineage:x}: one of the two was restored "
            "from a backup or forced a new quorum, and they are not members of the same cluster "
            "any more"
        )
        return ["refused", reason, OTHER_LINEAGE]
    # Members that were wiped together look like another store, but have the recorded addresses.
    # They are to be told that their logs are lost.
    is_wiped = hello.peer_address == recorded_address and hello.sender in ours.incarnations
    if is_stranger and not is_wiped:
        return ["refused", f"member {hello.sender} belongs to another store", OTHER_STORE]
    own_log = ours.incarnations[own_id]
    if theirs is not None and theirs.incarnations.get(own_id, own_log) != own_log:
        reason = (
            f"member {hello.sender} knows another log of member {own_id}: that was lost, or the "
            "two belong to different stores"
        )
        return ["refused", reason, OTHER_STORE]
    return None


def _misdirected(hello: Hello, ours: StoreIdentity, own_id: int) -> str:
    if hello.protocol != PEER_VERSION:
        return f"protocol version {hello.protocol}, this member speaks {PEER_VERSION}: upgrade all"
    if hello.cluster != ours.cluster:
        return f"cluster {hello.cluster!r:.80}, this is a member of {ours.cluster!r}"
    if hello.to != own_id:
        return f"a message for member {hello.to} at the address of member {own_id}"
    return ""


def is_credible(peer: int, theirs: StoreIdentity, ours: StoreIdentity) -> bool:
    """Whether a refusal comes from the peer that was meant, so that its verdict on us holds."""
    if peer in ours.incarnations:
        return theirs.incarnations.get(peer) == ours.incarnations[peer]
    return theirs.is_established or not ours.is_established
