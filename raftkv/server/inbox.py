"""The inbox of the replica: all work that other tasks have for it.

Owns: four queues, a count of ticks, and one wake-up. Producers append without waiting, and the
replica takes everything at once, so it is woken once per batch. (A member that catches up takes
messages in pieces.)

Back-pressure: while a queue is full, its connections are not read (`wait_room`); at most one more
chunk per connection is accepted. Clients then wait, and peers drop what they cannot send. At most
`TICKS_MAX` ticks are kept, so that a hanging disk does not cause an election as soon as it
recovers.
"""

from __future__ import annotations

from itertools import accumulate
from math import inf
from typing import Any, NamedTuple, Protocol

import trio

from raftkv.base.direct_polling import poll_until
from raftkv.base.kv.commands import Command
from raftkv.base.streams import Wakeup
from raftkv.raft.messages import AppendEntries, Message

PROPOSALS_MAX = 16_384
READS_MAX = 16_384
MESSAGES_MAX = 8_192
CALLS_MAX = 1_024
TICKS_MAX = 2  # Further ticks that a busy replica has missed must not start an election.
PIECE_BYTES = 128 * 1024
"""Size of a piece of messages for a member that catches up. Counted in bytes, because syncing after
every few small messages would be too slow."""


class ReplyTo(Protocol):
    """The sender of a request. Takes the result without blocking."""

    __slots__ = ()

    def reply(self, request_id: int, result: Any) -> None: ...

    def reply_packed(self, request_id: int, result: Any) -> None:
        """Send a large result, encoding it at once so that its size is known."""
        self.reply(request_id, result)


class Reader(ReplyTo, Protocol):
    """The sender of a read."""

    __slots__ = ()

    @property
    def backlogged(self) -> bool:
        """Whether so many bytes are unsent that it should get no more large results."""
        ...


class Proposal(NamedTuple):
    """A command for the log, and the receiver of its result."""

    session: ReplyTo
    request_id: int
    command: Command


class Read(NamedTuple):
    """One linearizable read: `op` and `arguments` as in `raftkv.wire.protocol`."""

    session: Reader
    request_id: int
    op: str
    arguments: list[Any]


class Inbox:
    __slots__ = (
        "_room",
        "_waiting",
        "_wakeup",
        "calls",
        "messages",
        "proposals",
        "reads",
        "ticks",
        "wanted",
    )

    def __init__(self) -> None:
        self.proposals: list[Proposal] = []
        self.reads: list[Read] = []
        self.messages: list[Message] = []
        self.calls: list[Any] = []  # functions without arguments, run in the replica's task
        self.ticks = 0
        self.wanted = 0  # proposals do not wake the replica below this number
        self._wakeup = Wakeup()
        self._room = trio.Event()
        self._waiting = 0  # tasks in wait_room

    def wake(self) -> None:
        self._wakeup.set()

    def propose(self, proposals: list[Proposal]) -> None:
        self.proposals += proposals
        if len(self.proposals) >= self.wanted:
            self._wakeup.set()

    def propose_first(self, proposals: list[Proposal]) -> None:
        """Queue proposals ahead of those that are waiting."""
        self.proposals[:0] = proposals
        if len(self.proposals) >= self.wanted:
            self._wakeup.set()

    def call(self, function: Any) -> None:
        """Run a short synchronous function in the replica's task: events of peers, and membership
        requests of clients."""
        self.calls.append(function)
        self._wakeup.set()

    def run_calls(self) -> None:
        calls, self.calls = self.calls, []
        for call in calls:
            call()

    def tick(self) -> None:
        self.ticks = min(self.ticks + 1, TICKS_MAX)
        self._wakeup.set()

    @property
    def full(self) -> bool:
        return (
            len(self.proposals) >= PROPOSALS_MAX
            or len(self.reads) >= READS_MAX
            or len(self.messages) >= MESSAGES_MAX
            or len(self.calls) >= CALLS_MAX
        )

    @property
    def full_for_peers(self) -> bool:
        """Whether the peer queue is full. Full client queues must not delay heartbeats."""
        return len(self.messages) >= MESSAGES_MAX

    def take_messages(self, *, behind: bool) -> list[Message]:
        """Dequeue the messages from peers, or only one batch if this member is `behind`.

        Otherwise, its disk would be busy for long, which delays other members on the same disk.
        """
        count = len(self.messages)
        if behind:
            sizes = accumulate(map(_entry_bytes, self.messages))
            count = next((n for n, size in enumerate(sizes, 1) if size >= PIECE_BYTES), count)
        taken, self.messages = self.messages[:count], self.messages[count:]
        return taken

    async def wait(self, deadline: float = inf) -> None:
        """Wait until there is work, or until the deadline."""
        if poll_until(self._wakeup.is_set, deadline):
            self._wakeup.clear()
        elif deadline == inf:
            await self._wakeup.wait()
        else:
            with trio.move_on_at(deadline):
                await self._wakeup.wait()

    async def wait_room(self, *, for_peers: bool = False) -> None:
        while self.full_for_peers if for_peers else self.full:
            self._waiting += 1
            try:
                await self._room.wait()
            finally:
                self._waiting -= 1

    def emptied(self) -> None:
        """Unblock producers after the replica has taken some or all of the queued work."""
        self._wakeup.clear()
        if self.messages:
            self._wakeup.set()
        if self._waiting:
            self._room.set()
            self._room = trio.Event()


def _entry_bytes(message: Message) -> int:
    if type(message) is not AppendEntries:
        return 0
    return sum(len(entry.data) for entry in message.entries)
