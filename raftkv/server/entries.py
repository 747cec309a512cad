"""Groups proposals into log entries. Pure.

An entry costs about the same whatever its size, so all waiting proposals go into one. Several are
made only if it would be too large for one message, or take too long to apply in one step.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from raftkv.base.kv import thresholds
from raftkv.base.kv.commands import Command
from raftkv.mvcc.commands import operations_in, unwrapped
from raftkv.mvcc.sessions import SessionTable
from raftkv.server.inbox import Proposal
from raftkv.wire.framing import pack


def entries_of(
    proposals: list[Proposal], head: Sequence[Proposal] = ()
) -> Iterator[tuple[bytes, list[Proposal]]]:
    """The data of each entry, with the proposals in it. Each entry begins with the `head`."""
    for start in range(0, len(proposals), thresholds.current.entry_commands):
        part = proposals[start : start + thresholds.current.entry_commands]
        entry = _entry([*head, *part])
        if len(entry[0]) <= thresholds.current.entry_bytes or len(part) == 1:
            yield entry
        else:
            for group in _split(part):
                yield _entry([*head, *group])


def _entry(proposals: list[Proposal]) -> tuple[bytes, list[Proposal]]:
    return pack([proposal.command for proposal in proposals]), proposals


def _split(proposals: list[Proposal]) -> list[list[Proposal]]:
    """Groups of at least one proposal, whose commands fit into one entry."""
    groups: list[list[Proposal]] = []
    size = thresholds.current.entry_bytes
    for proposal in proposals:
        length = len(pack(proposal.command))
        if size + length > thresholds.current.entry_bytes:
            groups.append([])
            size = 0
        groups[-1].append(proposal)
        size += length
    return groups


def grows(proposed: Command, sessions: SessionTable) -> bool:
    """Whether a command may add bytes to the store. A repeated write only asks for its result."""
    if proposed[0] == "once":
        _, session, serial, _, _ = proposed
        if not sessions.is_new(session, serial):
            return False
    command = unwrapped(proposed)
    if command[0] == "txn":
        return any(op[0] == "put" for op in operations_in(command))
    return command[0] in ("put", "lease_grant")
