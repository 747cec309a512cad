"""Requests that wait for their result: proposals by entry index, reads by ReadIndex id.

Owns: the guarantee that each request is answered exactly once. A write is reported as not applied
only if another entry has taken its place in the log.

A proposal may survive the loss of leadership. If the next leader commits the entry, the caller gets
the result. If another entry takes its index, the caller may safely try again. If neither happens in
time, the answer is LeaderChanged, which clients must treat as an unknown outcome. Writes of
sessions get that answer at once, since their clients can safely ask the next leader.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from raftkv.base.kv.commands import Command
from raftkv.errors import KvError, LeaderChanged, NoSpace, ProposalDropped
from raftkv.mvcc.sessions import SessionTable
from raftkv.server.entries import grows
from raftkv.server.inbox import Inbox, Proposal, Read
from raftkv.wire.protocol import ONCE, error_result


class Batch(NamedTuple):
    """The proposals in one entry."""

    term: int
    proposals: list[Proposal]


class Pending:
    __slots__ = ("_batches", "_deadline", "_offered", "_reads", "_reads_waiting")

    def __init__(self) -> None:
        self._batches: dict[int, Batch] = {}
        self._reads: dict[int, list[Read]] = {}  # read id -> reads, not confirmed yet
        self._reads_waiting: list[tuple[int, list[Read]]] = []  # (index, reads), confirmed
        self._offered = 0  # how many of those `take_confirmed` has seen
        self._deadline: float | None = None

    @property
    def proposals(self) -> int:
        return sum(len(batch.proposals) for batch in self._batches.values())

    @property
    def in_flight(self) -> bool:
        """Whether proposed entries wait to be committed."""
        return bool(self._batches)

    # --- writes ---------------------------------------------------------------------------------

    def add(self, index: int, batch: Batch) -> None:
        older = self._batches.get(index)
        if older is not None:  # truncated from our log, but another member may still commit it
            assert older.term < batch.term  # A leader never overwrites its own log.
            fail(older.proposals, LeaderChanged())
        self._batches[index] = batch

    def take(self, index: int, term: int) -> Batch | None:
        """The batch of the entry applied at `index`.

        If the entry has another term, the batch is failed and None returned.
        """
        batch = self._batches.pop(index, None)
        if batch is None or batch.term == term:
            return batch
        fail(batch.proposals, ProposalDropped())
        return None

    def commands(self, term_min: int = 0) -> Iterator[Command]:
        """Yield the commands of all proposed entries that have not been taken yet."""
        batches = (batch for batch in self._batches.values() if batch.term >= term_min)
        return (proposal.command for batch in batches for proposal in batch.proposals)

    def covered(self, index: int) -> None:
        """Fail the proposals up to `index`, whose outcome an installed snapshot has hidden."""
        for each in [each for each in self._batches if each <= index]:
            fail(self._batches.pop(each).proposals, LeaderChanged())

    def lost_leadership(self, deadline: float) -> None:
        for index, batch in list(self._batches.items()):
            if all(each.command[0] == ONCE for each in batch.proposals):
                fail(self._batches.pop(index).proposals, LeaderChanged())
        if self._batches and self._deadline is None:
            self._deadline = deadline

    def leading_again(self) -> None:
        self._deadline = None

    def expire(self, now: float) -> None:
        if self._deadline is not None and now >= self._deadline:
            self.fail_writes(LeaderChanged())

    def fail_writes(self, error: KvError) -> None:
        batches, self._batches = self._batches, {}
        self._deadline = None
        for batch in batches.values():
            fail(batch.proposals, error)

    # --- reads ----------------------------------------------------------------------------------

    def add_reads(self, read_id: int, reads: list[Read]) -> None:
        assert read_id not in self._reads  # Otherwise an older round could confirm these reads.
        self._reads[read_id] = reads

    def confirmed(self, read_id: int, index: int) -> None:
        reads = self._reads.pop(read_id, None)
        if reads:
            self._reads_waiting.append((index, reads))

    def ready_reads(self, applied: int) -> list[Read]:
        """The confirmed reads whose index has been applied."""
        if not self._reads_waiting:
            return []
        ready = [read for index, reads in self._reads_waiting if index <= applied for read in reads]
        self._reads_waiting = [each for each in self._reads_waiting if each[0] > applied]
        self._offered = 0
        return ready

    def take_confirmed(self, is_wanted: Callable[[Read], bool]) -> list[Read]:
        """Remove and return selected confirmed reads, although their index is not applied yet.

        Each read is offered only once, so that a long queue is not searched again and again.
        """
        taken: list[Read] = []
        for _, reads in self._reads_waiting[self._offered :]:
            kept: list[Read] = []
            for read in reads:
                (taken if is_wanted(read) else kept).append(read)
            reads[:] = kept
        self._offered = len(self._reads_waiting)
        return taken

    def fail_reads(self, read_id: int, error: KvError) -> None:
        fail(self._reads.pop(read_id, []), error)

    def fail_all_reads(self, error: KvError) -> None:
        for read_id in list(self._reads):
            self.fail_reads(read_id, error)


def fail(requests: list[Proposal] | list[Read], error: KvError) -> None:
    result = error_result(error)
    for request in requests:
        request.session.reply(request.request_id, result)


def refuse_waiting(inbox: Inbox, error: KvError) -> None:
    """Refuse the requests in the inbox, so that their clients need not wait for a hanging disk."""
    fail(inbox.proposals, error)
    fail(inbox.reads, error)
    inbox.proposals, inbox.reads = [], []
    inbox.emptied()


def refuse_growth(proposals: list[Proposal], sessions: SessionTable, quota: int) -> list[Proposal]:
    """Refuse the writes that would grow a full store, and return the others, such as deletes."""
    growing = [each for each in proposals if grows(each.command, sessions)]
    fail(growing, NoSpace(f"{NoSpace.text}: the quota is {quota} bytes"))
    return [each for each in proposals if not grows(each.command, sessions)]
