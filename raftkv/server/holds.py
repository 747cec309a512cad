"""Keeps a leader at a `Moment`, so that an experiment can inject a fault there without a race.

A hold only loses, shortens or delays messages, as a network may. So it cannot make the store
unsafe, and Raft recovers by itself when the hold ends. Heartbeats pass, so the leader stays.

While no hold is armed, `Holds.send` and `Holds.receive` are the member's own functions.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Final

import trio

from raftkv.base.moments import Moment
from raftkv.base.reports import report
from raftkv.raft.effects import Role
from raftkv.raft.messages import MEMBERSHIP, AppendEntries, AppendResponse, Entry, Message
from raftkv.raft.node import RaftNode
from raftkv.raft.quorum import has_quorum
from raftkv.server.peers import Peers
from raftkv.server.roster import context_of
from raftkv.server.snapshots import Snapshots

NameOf = Callable[[int], str]


class _Hold:
    """Waits for the `nth` occurrence of a moment, and keeps it open while this member leads."""

    def __init__(self, node: RaftNode, name_of: NameOf, nth: int) -> None:
        self._node = node
        self._name_of = name_of
        self._nth = nth
        self._occurrences: list[Hashable] = []
        self._term = 0
        """The term in which the moment began, or 0."""
        self.reported = False

    def _begins(self, occurrence: Hashable) -> bool:
        """Count an occurrence once, and return whether to hold it."""
        if occurrence in self._occurrences:
            return False
        self._occurrences.append(occurrence)
        if len(self._occurrences) < self._nth:
            return False
        self._term = self._node.term
        return True

    @property
    def is_open(self) -> bool:
        return self._term == self._node.term and self._node.role is Role.LEADER

    def end(self) -> None:
        self._term = 0

    def outgoing(self, message: AppendEntries) -> AppendEntries | None:
        """Return the message to send in place of this one, if any."""
        return message

    def incoming(self, message: AppendResponse) -> AppendResponse:
        return message

    def evidence(self) -> str:
        """Describe an open moment, or return "" if it is not fully reached."""
        raise NotImplementedError


class _ChangeProposed(_Hold):
    """Sends nobody the entry of a membership change."""

    def __init__(self, node: RaftNode, name_of: NameOf, nth: int) -> None:
        super().__init__(node, name_of, nth)
        self._armed_at_index = node.last_index  # Earlier entries may be on their way already.
        self._index = 0
        self._change = ""

    @property
    def is_open(self) -> bool:
        # A leader that is a majority by itself commits without any message.
        return super().is_open and self._node.status().commit < self._index

    def outgoing(self, message: AppendEntries) -> AppendEntries | None:
        self._look_for_change(message)
        return _up_to(self._index - 1, message) if self.is_open else message

    def _look_for_change(self, message: AppendEntries) -> None:
        for entry in message.entries:
            is_new = entry.index > self._armed_at_index and entry.term == self._node.term
            if entry.kind == MEMBERSHIP and is_new and self._begins((entry.term, entry.index)):
                self._index = entry.index
                self._change = f"{self._words_for(entry)} (entry {entry.index})"

    def _words_for(self, entry: Entry) -> str:
        command = context_of(entry)
        if command is None:
            return "the promotion of a learner"
        if command[0] == "member_add":
            return f"the addition of {command[2] or self._name_of(command[1])}"
        return f"the removal of {self._name_of(command[1])}"

    def evidence(self) -> str:
        if self._node.status().stable_index < self._index:
            return ""
        return f"{self._change} was uncommitted, and only in the leader's log"


class _ChangeReplicated(_ChangeProposed):
    """Sends the entry of a membership change, but ignores its acknowledgements."""

    _stored: tuple[int, frozenset[int]] = (0, frozenset())
    """The index of a change, and the members that have acknowledged it."""

    def outgoing(self, message: AppendEntries) -> AppendEntries | None:
        self._look_for_change(message)
        return message

    def incoming(self, message: AppendResponse) -> AppendResponse:
        is_of_change = message.term == self._term and message.index >= self._index
        if message.rejected or not (is_of_change and self.is_open):
            return message
        self._stored = (self._index, self._followers() | {message.sender})
        return message._replace(index=self._index - 1)

    def _followers(self) -> frozenset[int]:
        index, members = self._stored
        return members if index == self._index else frozenset()

    def evidence(self) -> str:
        status = self._node.status()
        stored = sorted({status.id, *self._followers()})
        if status.stable_index < self._index or not has_quorum(status.voters, stored):
            return ""
        names = ", ".join(map(self._name_of, stored))
        return f"{self._change} was uncommitted, but stored by {names}"


class _LearnerCatchUp(_Hold):
    """Sends a learner only half of the committed entries that it lacks."""

    _learner = 0
    _limit = 0

    @property
    def is_open(self) -> bool:
        return super().is_open and self._learner in self._node.configuration.learners

    def outgoing(self, message: AppendEntries) -> AppendEntries | None:
        if message.to not in self._node.configuration.learners or not message.entries:
            return message
        status = self._node.status()
        match = status.progress[message.to].match
        is_behind = message.prev_index < status.commit and match + 1 < status.commit
        if is_behind and not self.is_open and self._begins((status.term, message.to)):
            self._learner = message.to
            self._limit = (match + status.commit) // 2
        if not (self.is_open and message.to == self._learner):
            return message
        if match >= self._limit:
            return None
        # Even without entries, the answer tells the leader where the learner's log ends.
        return _up_to(self._limit, message) or message._replace(entries=[])

    def evidence(self) -> str:
        status = self._node.status()
        match = status.progress[self._learner].match
        if not self._limit <= match < status.commit:
            return ""
        learner = self._name_of(self._learner)
        return f"the learner {learner} had {match} of {status.commit} committed entries"


class _SnapshotTransfer(_Hold):
    """Stops sending a snapshot in its middle."""

    _words = ""
    _ended: trio.Event | None = None

    async def midway(self, peer: int, sent: int, size: int) -> None:
        if self.is_open or not self._begins(object()):
            return
        self._words = f"{sent} of {size} bytes of a snapshot had been sent to {self._name_of(peer)}"
        self._ended = trio.Event()
        await self._ended.wait()

    def end(self) -> None:
        super().end()
        if self._ended is not None:
            self._ended.set()

    def evidence(self) -> str:
        return self._words


_KINDS: Final[dict[Moment, type[_Hold]]] = {
    Moment.MEMBERSHIP_PROPOSED: _ChangeProposed,
    Moment.MEMBERSHIP_REPLICATED: _ChangeReplicated,
    Moment.LEARNER_CATCH_UP: _LearnerCatchUp,
    Moment.SNAPSHOT_TRANSFER: _SnapshotTransfer,
}


def _up_to(index: int, message: AppendEntries) -> AppendEntries | None:
    """Remove the entries after `index` from a message. None if it has only such entries."""
    entries = [entry for entry in message.entries if entry.index <= index]
    return message._replace(entries=entries) if entries or not message.entries else None


class Holds:
    """A member's holds, by a number that the caller chooses. All Raft messages pass through it."""

    def __init__(
        self,
        node: RaftNode,
        peers: Peers,
        snapshots: Snapshots,
        receive: Callable[[list[Message]], None],
        name_of: NameOf,
    ) -> None:
        self._node = node
        self._peers = peers
        self._snapshots = snapshots
        self._receive = receive
        self._name_of = name_of
        self._holds: dict[int, _Hold] = {}
        self.send: Callable[[list[Message]], None] = peers.send
        self.receive = receive

    def arm(self, number: int, moment: Moment, nth: int = 1) -> bool:
        """Hold the `nth` occurrence of a moment. Repeat the call until it returns True.

        Only a member that needs discarded entries gets a snapshot, so for that moment the log is
        compacted first. Further calls compact it again if a member has gone missing since.
        """
        if number not in self._holds:
            self._holds[number] = _KINDS[moment](self._node, self._name_of, nth)
            self._connect()
        if moment is not Moment.SNAPSHOT_TRANSFER:
            return True
        status = self._node.status()
        is_whole = status.first_index == 1
        missing = (peer.match for peer in status.progress.values() if peer.state == "probe")
        if is_whole or any(status.first_index <= match + 1 <= status.applied for match in missing):
            self._snapshots.discard_log(status.applied)
        return not is_whole

    def evidence(self, number: int) -> str:
        """Describe the moment that is being held, or return "" if there is none yet."""
        self._end_lost()
        hold = self._holds[number]
        text = hold.evidence() if hold.is_open else ""
        if text and not hold.reported:
            hold.reported = True
            report("momentHeld", id=number, text=text)
        return text

    def release(self, number: int) -> None:
        """End and remove a hold, if it exists."""
        if number in self._holds:
            self._end(number)
            del self._holds[number]
            self._connect()

    def _end(self, number: int) -> None:
        hold = self._holds[number]
        hold.end()
        if hold.reported:
            hold.reported = False
            report("momentEnded", id=number)

    def _end_lost(self) -> None:
        for number, hold in self._holds.items():
            if not hold.is_open:
                self._end(number)

    def _connect(self) -> None:
        is_armed = bool(self._holds)
        self.send = self._send_filtered if is_armed else self._peers.send
        self.receive = self._receive_filtered if is_armed else self._receive
        self._peers.midway = self._midway if is_armed else None

    def _send_filtered(self, messages: list[Message]) -> None:
        self._end_lost()
        self._peers.send([passed for message in messages if (passed := self._outgoing(message))])

    def _outgoing(self, message: Message) -> Message | None:
        if not isinstance(message, AppendEntries) or self._node.role is not Role.LEADER:
            return message
        passed: AppendEntries | None = message
        for hold in self._holds.values():
            passed = passed and hold.outgoing(passed)
        return passed

    def _receive_filtered(self, messages: list[Message]) -> None:
        for hold in self._holds.values():
            messages = [hold.incoming(m) if isinstance(m, AppendResponse) else m for m in messages]
        self._receive(messages)

    async def _midway(self, peer: int, sent: int, size: int) -> None:
        for hold in list(self._holds.values()):
            if isinstance(hold, _SnapshotTransfer) and hold in self._holds.values():
                await hold.midway(peer, sent, size)
