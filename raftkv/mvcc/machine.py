"""The replicated state machine: `apply(command)` and reads.

Owns a `Store` and the tables of leases, members, sessions and users. `apply` depends only on state
and command, so replicas that have applied the same commands are equal. It uses no clock, no
randomness and no order of sets. An invalid command does not raise, but yields an error as its
result, the same on every replica. Exceptions mean a broken invariant.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from typing import Any, Final

from raftkv.errors import EmptyKey, KvError, LeaseExists, ProposalDropped
from raftkv.mvcc import snapshot, steps
from raftkv.mvcc.auth import CHANGES, AuthTable
from raftkv.mvcc.commands import (
    AUTHORIZED,
    Command,
    Event,
    Kv,
    RangeResult,
    check_once,
    is_plain_put,
    operations_in,
    unwrapped,
    validate,
)
from raftkv.mvcc.leases import Lease, LeaseTable
from raftkv.mvcc.members import MemberInfo, MemberTable
from raftkv.mvcc.sessions import SessionTable
from raftkv.mvcc.sizes import check_answer
from raftkv.mvcc.steps import Steps, finish
from raftkv.mvcc.store import Store
from raftkv.mvcc.txn import Plan, check_kept, check_operations, flattened, planned

__all__ = ["IN_STEPS", "Machine"]


class Machine:
    """All replicated state. Only one task may change it."""

    __slots__ = ("auth", "leases", "mark", "members", "sessions", "store")

    def __init__(self) -> None:
        self.mark = (0, 0)
        """Revision and digest at the last `check`; (0, 0) before it, and after a restore."""
        self.store = Store()
        self.leases = LeaseTable()
        self.members = MemberTable()
        self.auth = AuthTable()
        self.sessions = SessionTable()

    @property
    def revision(self) -> int:
        return self.store.revision

    @property
    def compact_revision(self) -> int:
        """The oldest readable revision; 0 before the first compaction."""
        return self.store.compact_revision

    @property
    def size(self) -> int:
        """Bytes of keys and values, over all revisions kept."""
        return self.store.index.size

    @property
    def digest(self) -> int:
        """Running checksum of all events. Replicas with equal revisions must have equal digests."""
        return self.store.digest

    # --- reads ----------------------------------------------------------------------------------

    def range(
        self,
        key: bytes,
        end: bytes | None = None,
        *,
        limit: int = 0,
        revision: int = 0,
        keys_only: bool = False,
        count_only: bool = False,
    ) -> RangeResult:
        """The pairs of a key or range at a revision (0: the current one), ordered by key.

        Raises EmptyKey, Compacted, FutureRevision.
        """
        if not key:
            raise EmptyKey
        return self.store.range(
            key,
            end,
            limit=limit,
            revision=revision,
            keys_only=keys_only,
            count_only=count_only,
        )

    # --- writes ---------------------------------------------------------------------------------

    def apply(self, command: Command) -> tuple[list[Any], list[Event]]:
        """Apply one command of the log. Returns its result, and its events, all of one revision."""
        store = self.store
        if is_plain_put(command):
            _, key, value, _, want_previous = command
            before = store.index.live.get(key)
            if before is None or not before[5]:
                events = store.put_alone(key, value, before)
                if not store.swept:
                    store.sweep()
                return [store.revision, before if want_previous else None], events
        try:
            if type(command) in (list, tuple) and command and command[0] == "once":
                return self._once(command)
            validate(command)
            if command[0] in IN_STEPS:
                result = finish(IN_STEPS[command[0]](self, command))
            else:
                result = HANDLERS[command[0]](self, command)
        except KvError as error:
            return ["error", error.code, str(error)], []
        events = store.commit()
        if not store.swept:
            store.sweep()
        return result, events

    def is_long(self, write: Command) -> bool:
        """Whether a valid write may delete more keys than fit into a step."""
        if write[0] == "lease_revoke":
            return write[1] in self.leases and len(self.leases.get(write[1]).keys) > steps.STEP
        count = 0
        for operation in operations_in(write) if write[0] == "txn" else [write]:
            if operation[0] == "delete" and operation[2]:
                count += self.store.index.count_live(operation[1], operation[2])
        return count > steps.STEP

    def apply_in_steps(self, command: Command) -> Steps[tuple[list[Any], list[Event]]]:
        """Like `apply`, for a write that `is_long` and was not applied before.

        Between the steps, only earlier revisions may be read.
        """
        write = unwrapped(command)
        if write is not command:
            self.sessions.recall(*command[1:4])
        try:
            validate(write)
            result = yield from IN_STEPS[write[0]](self, write)
        except KvError as error:
            result = ["error", error.code, str(error)]
        events = yield from self.store.commit_in_steps()
        if write is not command:
            self.sessions.record(command[1], command[2], result)
        return result, events

    def _once(self, command: Command) -> tuple[list[Any], list[Event]]:
        """Apply the write of a session, unless it was applied before."""
        check_once(command)
        _, session, serial, floor, write = command
        earlier = self.sessions.recall(session, serial, floor)
        if earlier is not None:
            return earlier, []
        outcome = self.apply(write)
        self.sessions.record(session, serial, outcome[0])
        return outcome

    def _session_open(self, command: Command) -> list[Any]:
        if not self.sessions.open(command[1]):
            raise ProposalDropped("this session id is in use")  # the next attempt draws another
        return [self.store.revision, command[1]]

    def _session_sweep(self, command: Command) -> list[Any]:
        self.sessions.sweep()
        return [self.store.revision]

    def _write(self, key: bytes, value: bytes | None, lease: int | None) -> Kv | None:
        if value is None or lease is None:
            _, kept_value, _, _, _, kept_lease = self.store.index.live[key]
            value = kept_value if value is None else value
            lease = kept_lease if lease is None else lease
        before = self.store.put(key, value, lease)
        held = 0 if before is None else before[5]
        if held != lease:
            if held:
                self.leases.detach(key, held)
            if lease:
                self.leases.attach(key, lease)
        return before

    def _remove(self, key: bytes, end: bytes | None) -> Steps[list[Kv]]:
        deleted: list[Kv] = []
        while True:
            part = self.store.delete(key, end, steps.STEP)
            for pair in part:
                if pair[5]:
                    self.leases.detach(pair[0], pair[5])
            deleted += part
            if len(part) < steps.STEP:
                return deleted
            yield

    def _put(self, command: Command) -> list[Any]:
        _, key, value, lease, want_previous = command
        if lease:
            self.leases.get(lease)
        check_kept(self.store, command)
        before = self._write(key, value, lease)
        return [self.store.revision + 1, before if want_previous else None]

    def _delete(self, command: Command) -> Steps[list[Any]]:
        _, key, end, want_previous = command
        check_answer(self.store, [command])
        deleted = yield from self._remove(key, end)
        revision = self.store.revision + bool(deleted)
        return [revision, len(deleted), deleted if want_previous else []]

    def _txn(self, command: Command) -> Steps[list[Any]]:
        plan = planned(self.store, command)
        check_operations(self.store, self.leases, list(flattened(plan)))
        return self._carry_out(plan, self.store.revision)

    def _carry_out(self, plan: Plan, revision: int) -> Steps[list[Any]]:
        store = self.store
        results: list[Any] = []
        for operation in plan.operations:
            if isinstance(operation, Plan):
                result = yield from self._carry_out(operation, revision)
                revision = result[0]
                results.append(result)
            elif operation[0] == "put":
                _, key, value, lease, want_previous = operation
                before = self._write(key, value, lease)
                revision = store.revision + 1
                results.append([revision, before if want_previous else None])
            elif operation[0] == "delete":
                _, key, end, want_previous = operation
                deleted = yield from self._remove(key, end)
                if deleted:
                    revision = store.revision + 1
                results.append([revision, len(deleted), deleted if want_previous else []])
            else:
                _, key, end, limit, at, keys_only, count_only = operation
                results.append(
                    store.range(
                        key,
                        end,
                        limit=limit,
                        revision=at,
                        keys_only=keys_only,
                        count_only=count_only,
                    )
                )
        return [revision, plan.succeeded, results]

    def _compact(self, command: Command) -> list[Any]:
        self.store.compact(command[1])
        return [self.store.revision]

    def _lease_grant(self, command: Command) -> list[Any]:
        _, lease_id, ttl = command
        if lease_id in self.leases:
            raise LeaseExists
        self.leases.add(Lease(lease_id, ttl))
        return [self.store.revision, lease_id, ttl]

    def _lease_revoke(self, command: Command) -> Steps[list[Any]]:
        """Revoke a lease and delete its keys in one revision. Without keys, the revision stays."""
        lease = self.leases.get(command[1])
        keys = sorted(lease.keys)
        for number, key in enumerate(keys, 1):
            yield from self._remove(key, None)
            if not number % steps.STEP:
                yield
        self.leases.remove(lease.id)
        return [self.store.revision + bool(keys)]

    def _lease_checkpoint(self, command: Command) -> list[Any]:
        _, lease_id, remaining = command
        lease = self.leases.get(lease_id)
        lease.remaining = min(remaining, lease.ttl)
        return [self.store.revision]

    def _member_add(self, command: Command) -> list[Any]:
        _, member, name, peer_address, promote = command
        self.members.add(member, name, peer_address, bool(promote))
        return [self.store.revision]

    def _member_info(self, command: Command) -> list[Any]:
        _, member, name, peer_address, client_address, incarnation = command
        told = MemberInfo(member, name, peer_address, client_address, incarnation)
        self.members.update(told)
        return [self.store.revision]

    def _member_remove(self, command: Command) -> list[Any]:
        self.members.remove(command[1])
        return [self.store.revision]

    def _member_update(self, command: Command) -> list[Any]:
        self.members.move(command[1], command[2])
        return [self.store.revision]

    def _store_version(self, command: Command) -> list[Any]:
        self.members.raise_version(command[1])
        return [self.store.revision]

    def _change_auth(self, command: Command) -> list[Any]:
        CHANGES[command[0]](self.auth, *command[1:])
        return [self.store.revision, self.auth.enabled, self.auth.revision]

    def _check(self, command: Command) -> list[Any]:
        """Compare the leader's digest at the last check with ours, and record the current one.

        The recorded digest is not part of the state. After restoring a snapshot, a member has none
        and skips the comparison until the next check.
        """
        _, revision, digest = command
        equal = self.mark[0] != revision or self.mark[1] == digest
        self.mark = (self.store.revision, self.store.digest)
        return [self.store.revision, equal]

    # --- as a whole -----------------------------------------------------------------------------

    def snapshot(self) -> bytes:
        """The whole state with a checksum, for `restore`."""
        return b"".join(self.snapshot_parts())

    def snapshot_parts(self, *, sessions: bool = True) -> Generator[bytes, None, None]:
        """The snapshot in pieces of about a millisecond. It has the state at the first piece.

        Commands may be applied between pieces and do not affect it. Compaction cannot free memory
        until the iterator is exhausted or closed. Backups leave out the `sessions`, and with them
        all else that only a running store needs.
        """
        table = self.sessions if sessions else None
        return snapshot.parts(
            self.store, self.leases, self.members, table, self._additions(sessions)
        )

    def _additions(self, running: bool) -> list[Any] | None:
        """The state that version 2 of the store has added; None if it can be left out."""
        if self.auth.is_used or (running and self.members.version > 1):
            superseded = sorted(self.members.superseded.items())
            return [self.members.version, superseded, self.auth.dump(with_secret=running)]
        return None

    @classmethod
    def restore(cls, data: bytes) -> Machine:
        """Restore the state from a snapshot. Raises SnapshotDamaged."""
        return finish(cls.loading(snapshot.pieces_of(data)))

    @classmethod
    def loading(cls, pieces: Iterator[bytes]) -> Steps[Machine]:
        """Like `restore`, in steps, from the pieces of a snapshot that was verified."""
        machine, reader = cls(), snapshot.Reader(pieces)
        tables = yield from snapshot.loading(reader)
        machine.store, machine.leases, machine.members, machine.sessions = tables
        if reader.additions:
            machine.members.version, superseded, auth = reader.additions
            machine.members.superseded = dict(superseded)
            machine.auth = AuthTable.load(auth)
        return machine

    def bump_revision(self, amount: int) -> None:
        """Increase the revision and compact all history, after restoring a backup.

        Clients may have seen later revisions than the backup contains, and these must not be reused
        with other contents. Watches from before get Compacted, so that their clients list again.
        Sessions end, as the results that they keep name revisions from before.
        """
        assert amount > 0
        self.store.bump(amount)
        self.sessions = SessionTable()

    def hash(self) -> int:
        """32-bit checksum of all readable state. O(n), for checks and tests."""
        return snapshot.checksum(
            self.store, self.leases, self.members, self.sessions, self._additions(running=True)
        )

    def hash_kv(self, revision: int = 0) -> Generator[None, None, tuple[int, int, int]]:
        """(revision, compacted revision, checksum), computed in steps; see `snapshot.hash_kv`.
        Raises Compacted, FutureRevision."""
        return snapshot.hash_kv(self.store, revision)


IN_STEPS: Final[dict[str, Callable[[Machine, Command], Steps[list[Any]]]]] = {
    "delete": Machine._delete,
    "txn": Machine._txn,
    "lease_revoke": Machine._lease_revoke,
}
"""The handlers of the commands that can delete any number of keys."""
HANDLERS: Final[dict[str, Callable[[Machine, Command], list[Any]]]] = {
    "put": Machine._put,
    "compact": Machine._compact,
    "lease_grant": Machine._lease_grant,
    "lease_checkpoint": Machine._lease_checkpoint,
    "member_add": Machine._member_add,
    "member_info": Machine._member_info,
    "member_remove": Machine._member_remove,
    "check": Machine._check,
    "session_open": Machine._session_open,
    "session_sweep": Machine._session_sweep,
    "store_version": Machine._store_version,
    "member_update": Machine._member_update,
    AUTHORIZED: lambda machine, _: [machine.revision],
    **dict.fromkeys(CHANGES, Machine._change_auth),
}
