"""Applies committed entries to the state machine, answers their clients, and notifies watches.

Owns: the index that is applied, and the entries that wait behind a long command. A command that
deletes many keys is applied in steps, between which the replica goes on with Raft. Meanwhile
(`is_within_command`), serializable reads see the previous revision and leases can be renewed.
Writes and linearizable reads wait, because they are ordered after the command.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from functools import cache
from itertools import chain
from typing import cast

import trio

from raftkv.base.kv import thresholds
from raftkv.base.kv.commands import Command
from raftkv.base.kv.results import CheckResult, Event, Result
from raftkv.errors import ProposalDropped
from raftkv.mvcc.auth import CHANGES
from raftkv.mvcc.commands import unwrapped
from raftkv.mvcc.machine import IN_STEPS, Machine
from raftkv.mvcc.put_runs import apply_run, find_run
from raftkv.mvcc.put_txns import apply_put_txn
from raftkv.mvcc.sizes import has_pairs
from raftkv.mvcc.steps import LargeRevision, Steps
from raftkv.raft.messages import NORMAL, Entry
from raftkv.server.corruption import CHECK, CorruptionChecker
from raftkv.server.inbox import Proposal, Read
from raftkv.server.leases import LeaseManager
from raftkv.server.member_changes import apply_special
from raftkv.server.pending import Pending, fail
from raftkv.server.reporting import Reporter
from raftkv.server.watch_streams import WatchStreams
from raftkv.wire.framing import unpack

LEASE_COMMANDS = frozenset({"lease_grant", "lease_revoke", "lease_checkpoint"})
NOTICED = LEASE_COMMANDS | {CHECK, *CHANGES}
"""Commands whose result is also used by the modules `leases`, `corruption` and `reporting`."""
SPECIAL = NOTICED | IN_STEPS.keys()


class Applier:
    """Applies committed entries, in the replica's task.

    `index` and `term` are those of the last entry that is completely applied.
    """

    def __init__(
        self,
        machine: Machine,
        index: int,
        *,
        pending: Pending,
        watches: WatchStreams,
        leasing: LeaseManager,
        comparing: CorruptionChecker,
        reporter: Reporter,
    ) -> None:
        self.machine = machine
        self.index, self.term = index, 0
        self.entries = self.commands = 0
        self._pending = pending
        self._watches = watches
        self._leasing = leasing
        self._comparing = comparing
        self._reporter = reporter
        self._had_users = machine.auth.enabled
        self._waiting: deque[list[Entry]] = deque()
        self._steps: Steps[None] | None = None
        self._news: list[Event] = []
        self._current: list[Command] = []  # of the entry that is being applied

    @property
    def is_within_command(self) -> bool:
        return self._steps is not None

    @property
    def is_busy(self) -> bool:
        """Whether `advance` has more to do."""
        return self._steps is not None or bool(self._waiting)

    def advance(self, committed: list[Entry]) -> None:
        """Add entries, and apply the oldest batch of them, or one step of a long command."""
        if committed:
            self._waiting.append(committed)
        if self._steps is None:
            if not self._waiting:
                return
            self._steps = self._apply(self._waiting.popleft())
        for _ in self._steps:
            return
        self._steps = None

    def unapplied(self) -> Iterator[Command]:
        """Yield the commands of the entry that is being applied, and this member's later ones.

        For a leader that has applied an entry of its own term, that is the rest of the log.
        """
        return chain(self._current, self._pending.commands(self.term))

    def ready_reads(self, term: int) -> list[Read]:
        """Take the confirmed reads that can be answered now. `term` is Raft's current term."""
        if self._steps is None:
            return self._pending.ready_reads(self.index)
        # Until a leader has applied an entry of its own, it does not know what else is waiting.
        return self._take_renewals() if term == self.term else []

    def _take_renewals(self) -> list[Read]:
        """Take the renewals whose result no waiting command can change."""

        @cache
        def changing() -> set[int]:
            return {
                write[1]
                for write in map(unwrapped, self.unapplied())
                if write[0] == "lease_revoke" or write[0] == "lease_checkpoint"
            }

        def is_independent(read: Read) -> bool:
            if read.op != "lease_keep_alive":
                return False
            (lease,) = read.arguments
            return lease in self.machine.leases and lease not in changing()

        return self._pending.take_confirmed(is_independent)

    def tick(self, now: float) -> None:
        """Free compacted history. Commands do that too, but none may follow a compaction."""
        store = self.machine.store
        store.pins.expire(now)
        if not store.swept:
            store.sweep(thresholds.current.tick_sweep_events)

    def replace_machine(self, machine: Machine, index: int) -> None:
        """Switch to a state machine from a snapshot that covers all waiting entries."""
        assert not self.is_within_command  # The replica finishes the command first.
        # The core accepts only a snapshot beyond its commit index, so no state is rolled back.
        assert index > self.index
        self.machine, self.index = machine, index
        self._waiting.clear()
        self._leasing.replace_machine(machine)
        self._end_unchecked_watches()
        self._watches.replace_machine(machine)
        self._pending.covered(index)

    def _apply(self, entries: list[Entry]) -> Steps[None]:
        machine, compacted = self.machine, self.machine.store.compact_revision
        for entry in entries:
            # The core hands out each committed entry once and in order.
            assert entry.index == self.index + 1
            batch = self._pending.take(entry.index, entry.term)
            if entry.kind != NORMAL or not entry.data:
                apply_special(machine, entry, batch)
            elif batch is None:  # proposed by another member, or before a restart
                commands = unpack(entry.data)
                if machine.auth.admits(commands[0]):
                    yield from self._apply_commands(commands, None, entry.index)
            elif machine.auth.admits(batch.proposals[0].command):
                commands = [each.command for each in batch.proposals]
                yield from self._apply_commands(commands, batch.proposals, entry.index)
            else:
                fail(batch.proposals, ProposalDropped())
            self.index, self.term = entry.index, entry.term
            self._reporter.applied(entry, machine)
        self.entries += len(entries)
        # The machine refuses to compact a future revision or an already compacted one.
        assert compacted <= machine.store.compact_revision <= machine.revision
        self._tell_watches()
        if machine.store.compact_revision > compacted:
            self._watches.compacted(machine.store.compact_revision)

    def _apply_commands(
        self, commands: list[Command], proposals: list[Proposal] | None, index: int
    ) -> Steps[None]:
        execute, self._current = self.machine.execute, commands
        # The commands before `applied` were in a run. No run begins before `searched`.
        applied, searched = 0, 0 if len(commands) > thresholds.current.few_puts else len(commands)
        for place, command in enumerate(commands):
            if place >= searched and command[0] == "once":
                applied, searched = self._apply_run(commands, proposals, place)
            if place < applied:
                continue
            kind = unwrapped(command)[0]
            if kind == "txn" and (plain := self._apply_put_txn(command)):
                result = plain
            elif kind in SPECIAL:
                result = yield from self._apply_special(command, index)
            else:
                result, events = execute(command)
                self._news += events
            if proposals is None:
                continue
            session, request_id, _ = proposals[place]
            if has_pairs(command, result):
                session.reply_packed(request_id, result)
            else:
                session.reply(request_id, result)
        self.commands += len(commands)
        self._current = []

    def _apply_run(
        self, commands: list[Command], proposals: list[Proposal] | None, start: int
    ) -> tuple[int, int]:
        """Apply a run of puts, if one begins here. Return `applied` and `searched`."""
        run = find_run(self.machine, commands, start)
        stop = start + len(run)
        if len(run) <= (few := thresholds.current.few_puts):
            return start, start + 2 * few  # Searching at every command would slow down the others.
        first_revision = self.machine.revision + 1
        events = apply_run(self.machine, commands[start], run)
        if not events:
            return start, stop
        self._news += events
        if proposals is not None:
            for revision, (session, request_id, _) in enumerate(
                proposals[start:stop], first_revision
            ):
                session.reply(request_id, (revision, None))
        return stop, stop

    def _apply_put_txn(self, command: Command) -> Result | None:
        """Apply a txn that only puts, unless it is time to let Raft have a turn."""
        if command[0] != "once" or len(self._news) > thresholds.current.apply_events:
            return None
        if (applied := apply_put_txn(self.machine, command)) is None:
            return None
        result, events = applied
        self._news += events
        return result

    def _apply_special(self, command: Command, index: int) -> Steps[Result]:
        """Apply a command that may be long, or that other parts have to know of."""
        machine = self.machine
        write = unwrapped(command)
        is_new = machine.is_new(command)
        if len(self._news) > thresholds.current.apply_events:  # An entry can hold many deletions.
            self._tell_watches()
            yield
        if is_new and machine.is_long(write):
            self._tell_watches()
            result, events = yield from machine.execute_in_steps(command)
        else:
            result, events = machine.execute(command)
        if is_new and result[0] != "error":
            if write[0] == CHECK:
                self._comparing.applied(index, write, cast("CheckResult", result))
            elif write[0] in CHANGES:
                self._reporter.changed_users(write)
            elif write[0] in LEASE_COMMANDS:
                self._leasing.applied(write, trio.current_time())
        if isinstance(events, LargeRevision):
            self._tell_watches()
            yield from self._watches.notify_in_steps(events)
        else:
            self._news += events
        return result

    def _tell_watches(self) -> None:
        self._end_unchecked_watches()
        if self._news:
            news, self._news = self._news, []
            self._watches.notify(news)

    def _end_unchecked_watches(self) -> None:
        """Make clients reopen their watches when auth is enabled, so that each is authorized.

        Otherwise anybody could watch a member that had not yet heard of the change.
        """
        if self.machine.auth.enabled and not self._had_users:
            self._watches.no_leader()
        self._had_users = self.machine.auth.enabled
