"""Messages between members, log entries, hard state and snapshots, and their wire format.

All are NamedTuples: immutable, cheap to create, and packed by msgpack as arrays without conversion.
Member ids are ints > 0; 0 means none. Indexes begin with 1; index 0 with term 0 stands for the
empty log.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from raftkv.raft.errors import MessageError

NORMAL = 0  # for the state machine; empty data is the no-op of a new leader, to be skipped
MEMBERSHIP = 1  # data is a configuration: raftkv.raft.membership.decode


class Entry(NamedTuple):
    index: int  # type: ignore[assignment]  # hides tuple.index
    term: int
    kind: int
    data: bytes


class HardState(NamedTuple):
    """Written as one atomic record. `commit` only shortens recovery and may be too low."""

    term: int = 0
    vote: int = 0
    commit: int = 0


class SnapshotMeta(NamedTuple):
    """Index and term of the last entry in a snapshot, and the membership at that index."""

    index: int  # type: ignore[assignment]  # hides tuple.index
    term: int
    voters: tuple[int, ...]
    learners: tuple[int, ...]


class Snapshot(NamedTuple):
    meta: SnapshotMeta
    data: bytes


class RequestPreVote(NamedTuple):
    """Asks whether an election could be won. `term`: the sender's term + 1."""

    to: int
    sender: int
    term: int
    last_index: int
    last_term: int


class PreVoteResponse(NamedTuple):
    """Answers RequestPreVote. `term`: the requested one if granted, else the responder's own."""

    to: int
    sender: int
    term: int
    granted: bool


class RequestVote(NamedTuple):
    """Asks for a vote. `transfer`: the old leader asked for this election; ignore its lease."""

    to: int
    sender: int
    term: int
    last_index: int
    last_term: int
    transfer: bool


class VoteResponse(NamedTuple):
    to: int
    sender: int
    term: int
    granted: bool


class AppendEntries(NamedTuple):
    """Replicates entries.

    Without `reply` it has only the commit index, and is answered only if the log does not match.
    """

    to: int
    sender: int
    term: int
    prev_index: int
    prev_term: int
    commit: int
    reply: bool
    entries: Sequence[Entry]


class AppendResponse(NamedTuple):
    """Accepted: the log matches the leader's up to `index`, and is durable.

    Rejected: it does not match at `index` (the request's prev_index). It may match at or below
    `hint_index`, where the responder's term is `hint_term`.
    """

    to: int
    sender: int
    term: int
    index: int  # type: ignore[assignment]  # hides tuple.index
    rejected: bool
    hint_index: int
    hint_term: int


class Heartbeat(NamedTuple):
    """A message that asserts leadership.

    `commit` never exceeds the index that the receiver has acknowledged. `sequence` identifies the
    read round.
    """

    to: int
    sender: int
    term: int
    commit: int
    sequence: int


class HeartbeatResponse(NamedTuple):
    to: int
    sender: int
    term: int
    sequence: int


class InstallSnapshot(NamedTuple):
    """Replace log and state machine by this snapshot.

    The core sends it with `snapshot.data == b""`. The sending server fills in its newest durable
    snapshot (meta and data; its index may be higher than requested) and reports the result by
    report_snapshot. The receiving server passes the message to its core when all data has arrived.
    The answer is an AppendResponse.
    """

    to: int
    sender: int
    term: int
    snapshot: Snapshot


class TimeoutNow(NamedTuple):
    """Campaign at once: the leader transfers its leadership to the receiver."""

    to: int
    sender: int
    term: int


Message = (
    RequestPreVote
    | PreVoteResponse
    | RequestVote
    | VoteResponse
    | AppendEntries
    | AppendResponse
    | Heartbeat
    | HeartbeatResponse
    | InstallSnapshot
    | TimeoutNow
)

# The numbers are part of the protocol: never reuse one.
_CODES: dict[type[Any], int] = {
    RequestPreVote: 1,
    PreVoteResponse: 2,
    RequestVote: 3,
    VoteResponse: 4,
    AppendEntries: 5,
    AppendResponse: 6,
    Heartbeat: 7,
    HeartbeatResponse: 8,
    InstallSnapshot: 9,
    TimeoutNow: 10,
}
_CLASSES: dict[int, type[Any]] = {code: cls for cls, code in _CODES.items()}
_SHAPES: dict[int, tuple[type[Any], ...]] = {
    1: (int, int, int, int, int),
    2: (int, int, int, bool),
    3: (int, int, int, int, int, bool),
    4: (int, int, int, bool),
    5: (int, int, int, int, int, int, bool, list),
    6: (int, int, int, int, bool, int, int),
    7: (int, int, int, int, int),
    8: (int, int, int, int),
    9: (int, int, int, list),
    10: (int, int, int),
}


def to_wire(message: Message) -> list[Any]:
    """Convert a message to `[code, to, sender, term, ...]` for msgpack."""
    return [_CODES[type(message)], *message]


def from_wire(fields: Sequence[Any]) -> Message:
    """Decode a message from an unpacked msgpack array. Raises MessageError."""
    code = fields[0] if fields else None
    shape = _SHAPES.get(code) if type(code) is int else None
    if shape is None or tuple(map(type, fields[1:])) != shape:
        raise MessageError(f"not a Raft message: code {code!r} with {len(fields)} fields")
    assert type(code) is int
    cls = _CLASSES[code]
    if cls is AppendEntries:
        to, sender, term, prev_index, prev_term, commit, reply, rows = fields[1:]
        entries = _entries_from_wire(prev_index, rows)
        return AppendEntries(to, sender, term, prev_index, prev_term, commit, reply, entries)
    if cls is InstallSnapshot:
        to, sender, term, row = fields[1:]
        return InstallSnapshot(to, sender, term, _snapshot_from_wire(row))
    message: Message = cls(*fields[1:])
    return message


def _entries_from_wire(prev_index: int, rows: list[Any]) -> list[Entry]:
    entries: list[Entry] = []
    index = prev_index
    for row in rows:
        index += 1
        if type(row) is not list or len(row) != 4 or type(row[3]) is not bytes or row[0] != index:
            raise MessageError(f"entry {index} of an AppendEntries is malformed")
        entries.append(Entry(*row))
    return entries


def _snapshot_from_wire(row: list[Any]) -> Snapshot:
    try:
        (index, term, voters, learners), data = row
        meta = SnapshotMeta(index, term, tuple(voters), tuple(learners))
    except (TypeError, ValueError) as error:
        raise MessageError(f"malformed snapshot in an InstallSnapshot: {error}") from error
    if type(data) is not bytes or not all(type(id_) is int for id_ in meta.voters + meta.learners):
        raise MessageError("malformed snapshot in an InstallSnapshot")
    return Snapshot(meta, data)
