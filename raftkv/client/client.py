"""Provides `open_client`, which opens a store client that finds the leader automatically.

Owns: the requests and the types of their results. `router` selects the member for a request and
decides what is repeated. There are no timeouts: a request waits until a member can answer it, and
callers limit that with `trio.fail_after`.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

import trio

from raftkv.base.host import Address, Net, Tls
from raftkv.base.kv.commands import Delete, LeaseGrant, Put
from raftkv.base.kv.results import DeleteResult, GrantResult, PutResult
from raftkv.base.nursery import only_error
from raftkv.client import types
from raftkv.client.connection import CONNECT_SECONDS, QUIET_SECONDS, SILENCE_SECONDS, ConnectionLost
from raftkv.client.login import Login
from raftkv.client.session import RETRY_SECONDS
from raftkv.client.types import KeyValue, RangeResult, TxnResult
from raftkv.client.users import UserRequests
from raftkv.client.watch import Watch
from raftkv.errors import (
    AuthError,
    Compacted,
    FutureRevision,
    RequestTooLarge,
    Unavailable,
    from_wire,
)
from raftkv.wire.protocol import (
    COUNT_ONLY,
    KEYS_ONLY,
    MAX_REQUEST_BYTES,
    NO_DELETE,
    NO_PUT,
    PREV_KV,
    PROGRESS,
    SERIALIZABLE,
    UNCOUNTED,
    is_error,
)


class KvClient(UserRequests):
    """A client of the store, made by `open_client`. Any number of tasks may use it at once.

    All methods wait until a member can answer; limit that with `trio.fail_after`. Revisions are
    ints from 1 on. Errors are those of `raftkv.errors`.
    """

    # --- reads ----------------------------------------------------------------------------------

    async def get(
        self, key: bytes, *, revision: int = 0, serializable: bool = False
    ) -> KeyValue | None:
        """Return the key-value pair at `key`, or None if there is none.

        `revision`: read the state at that revision (0: the newest). `serializable`: see `range`.
        Raises EmptyKey, Compacted, FutureRevision.
        """
        found = await self.range(key, revision=revision, serializable=serializable)
        return found.kvs[0] if found.kvs else None

    async def range(
        self,
        key: bytes,
        end: bytes | None = None,
        *,
        limit: int = 0,
        revision: int = 0,
        keys_only: bool = False,
        count_only: bool = False,
        serializable: bool = False,
    ) -> RangeResult:
        """Return the pairs with keys in [key, end), in order of their keys.

        `end`: None for the single key, `FROM_KEY` for all keys from `key` on, `prefix_end(key)` for
        all keys with that prefix. `limit`: at most so many pairs (0: all). `revision`: read the
        state at that revision (0: the newest). `serializable`: let any member answer, possibly from
        an older state; otherwise the read is linearizable.

        A large range takes several requests. All of them read the same revision; without a
        `revision`, it begins again if that is compacted meanwhile.
        Raises EmptyKey, Compacted, FutureRevision.
        """
        options = (
            (KEYS_ONLY if keys_only else 0)
            | (COUNT_ONLY if count_only else 0)
            | (SERIALIZABLE if serializable else 0)
        )
        while True:
            request = ("range", key, end, limit, revision, options)
            found = types.range_result(await self.read(request, near=serializable))
            if not found.more or count_only:
                return found
            try:
                return await self._rest_of_range(found, end, limit, revision, options)
            except (Compacted, FutureRevision):  # The member has changed between pages.
                if revision:
                    raise

    async def _rest_of_range(
        self, first: RangeResult, end: bytes | None, limit: int, revision: int, options: int
    ) -> RangeResult:
        kvs, more = first.kvs, first.more
        while more and len(kvs) != limit:
            start = kvs[-1].key + b"\0"
            left = limit and limit - len(kvs)
            request = ("range", start, end, left, revision or first.revision, options | UNCOUNTED)
            page = types.range_result(await self.read(request, near=bool(options & SERIALIZABLE)))
            kvs += page.kvs
            more = page.more
        return first._replace(more=more)

    async def current_revision(self) -> int:
        """Return the store's current revision, which includes every completed write."""
        result = await self.read(("revision",))
        revision: int = result[0]
        return revision

    # --- writes ---------------------------------------------------------------------------------

    async def put(self, key: bytes, value: bytes, lease: int = 0) -> int:
        """Write a key; return the new revision.

        `lease`: the id of the lease with which the key is deleted (0: none). Raises EmptyKey,
        LeaseNotFound, NoSpace, RequestTooLarge, UnknownOutcome.
        """
        _check_size(len(key) + len(value))
        command: Put = ("put", key, value, lease, False)
        result: PutResult = await self.write(command)
        revision, _ = result
        return revision

    async def delete(self, key: bytes, end: bytes | None = None) -> int:
        """Delete a key, or all keys in [key, end); return the number of deleted pairs.

        Raises EmptyKey, UnknownOutcome.
        """
        command: Delete = ("delete", key, end, False)
        result: DeleteResult = await self.write(command)
        _, deleted, _ = result
        return deleted

    async def txn(
        self,
        compares: Sequence[Any],
        success: Sequence[Any] = (),
        failure: Sequence[Any] = (),
    ) -> TxnResult:
        """Execute the `success` operations if all `compares` hold, else the `failure` operations.

        This is atomic and makes at most one revision. Comparisons are made by `compare`, operations
        by `put_op`, `delete_op` and `get_op`. Raises DuplicateKey, TooManyOps, LeaseNotFound,
        NoSpace, RequestTooLarge, UnknownOutcome.
        """
        _check_size(sum(len(key) + len(data or b"") for _, key, data, *_ in (*success, *failure)))
        result = await self.write(("txn", compares, success, failure))
        revision, succeeded, rows = result
        operations = success if succeeded else failure
        results = [
            types.range_result(row) if op[0] == "range" else row
            for op, row in zip(operations, rows, strict=True)
        ]
        return TxnResult(succeeded, revision, results)

    async def compact(self, revision: int) -> None:
        """Delete the history before `revision`.

        Raises Compacted, FutureRevision, UnknownOutcome.
        """
        await self.write(("compact", revision))

    # --- leases ---------------------------------------------------------------------------------

    async def lease_grant(self, ttl: int, lease_id: int = 0) -> int:
        """Create a lease of `ttl` seconds; return its id.

        `lease_id` 0: the server chooses the id. Raises LeaseExists, LeaseTtlTooLarge,
        UnknownOutcome.
        """
        command: LeaseGrant = ("lease_grant", lease_id, ttl)
        result: GrantResult = await self.write(command)
        _, granted, _ = result
        return granted

    async def lease_revoke(self, lease_id: int) -> None:
        """End a lease and delete its keys. Raises LeaseNotFound, UnknownOutcome."""
        await self.write(("lease_revoke", lease_id))

    async def lease_keep_alive(self, lease_id: int) -> int:
        """Renew a lease; return its TTL in seconds. Raises LeaseNotFound if it has ended."""
        result = await self.read(("lease_keep_alive", lease_id))
        ttl: int = result[1]
        return ttl

    async def lease_time_to_live(self, lease_id: int) -> tuple[int, int, list[bytes]]:
        """Return (seconds left, or -1 without such a lease; its TTL in seconds; its keys)."""
        _, left, granted, keys = await self.read(("lease_time_to_live", lease_id, True))
        return left, granted, keys

    async def leases(self) -> list[int]:
        """Return the ids of all leases."""
        result = await self.read(("leases",))
        ids: list[int] = result[1]
        return ids

    # --- watches --------------------------------------------------------------------------------

    _watch_type = Watch

    @contextlib.asynccontextmanager
    async def watch(
        self,
        key: bytes,
        end: bytes | None = None,
        *,
        start_revision: int = 0,
        prev_kv: bool = False,
        progress: bool = False,
        no_put: bool = False,
        no_delete: bool = False,
    ) -> AsyncIterator[Watch]:
        """Watch the keys in [key, end): `async for batch in watch` yields all their events, in
        order.

        `start_revision`: the first revision to report (0: from now on). When the block is entered,
        the server has accepted the watch. It resumes by itself when members or connections are
        lost. Iterating raises Compacted if the history was deleted before it was read.

        `prev_kv`: events contain the previous pair. `no_put`, `no_delete`: leave out these events.
        `progress`: request periodic batches without events, which tell that everything up to their
        revision has been reported. `Watch.request_progress` requests one.
        """
        options = (
            (PREV_KV if prev_kv else 0)
            | (PROGRESS if progress else 0)
            | (NO_PUT if no_put else 0)
            | (NO_DELETE if no_delete else 0)
        )
        watch = self._watch_type(self, key, end, start_revision, options)
        try:
            await watch.open()
            yield watch
        finally:
            watch.close()

    # --- members --------------------------------------------------------------------------------

    async def ask_member(self, address: Address, request: tuple[Any, ...]) -> Any:
        """Send a raw request to one address, without checking which store answers there.

        Raises KvError, OSError, ConnectionLost.
        """
        result = await self.call(await self._connect(Address(*address)), request)
        if is_error(result):
            raise from_wire(*result[1:])
        return result

    async def status(self, address: Address | None = None) -> dict[str, Any]:
        """Return the status of the member at `address`, or of the first member that answers.

        With an address: raises OSError or ConnectionLost if it cannot be reached.
        """
        if address is None:
            result = await self.read(("status",), near=True)
        else:
            result = await self.ask_member(address, ("status",))
        status: dict[str, Any] = result[0]
        return status

    async def members(self, *, serializable: bool = False) -> list[dict[str, Any]]:
        """Return the members, ordered by id: id, name, peer_address, client_address, leader,
        learner.

        `serializable`: let any member answer, possibly with an old list. Without a majority this is
        the only way.
        """
        rows = await self.read(("members", not serializable), near=serializable)
        names = ("id", "name", "peer_address", "client_address", "leader", "learner")
        return [dict(zip(names, row, strict=True)) for row in rows]

    async def move_leader(self, to: int) -> None:
        """Begin to transfer leadership to the member with the id `to`. Raises InvalidRequest.

        The leader refuses if that member is down or far behind, and gives up after an election
        timeout. `members` shows who leads.
        """
        await self.read(("move_leader", to))

    async def member_add(
        self, member: int, name: str, peer_address: str, *, learner: bool = False
    ) -> None:
        """Add a member.

        It starts as a learner and becomes a voter by itself once it has caught up, unless `learner`
        is set.

        Raises MemberExists, TooManyLearners, UnhealthyCluster, InvalidRequest, UnknownOutcome.
        """
        await self.write(("member_add", member, name, peer_address, not learner))

    async def member_remove(self, member: int) -> None:
        """Remove a member; its id is never used again.

        Raises MemberNotFound, UnhealthyCluster, InvalidRequest (it is the last voter),
        UnknownOutcome.
        """
        await self.write(("member_remove", member))

    async def member_update(self, member: int, peer_address: str) -> None:
        """Change the address at which the other members reach a member.

        Raises MemberNotFound, MemberExists (the address is taken), UnknownOutcome.
        """
        await self.write(("member_update", member, peer_address))

    async def member_promote(self, member: int) -> None:
        """Make a learner a voter.

        Raises MemberNotFound, LearnerNotReady, InvalidRequest, UnknownOutcome.
        """
        await self.write(("member_promote", member))

    async def hash(self, address: Address, revision: int = 0) -> tuple[int, int, int]:
        """Return (revision, compacted revision, checksum) of the member at `address`.

        The checksum covers keys, values and history up to `revision` (0: the newest). If the first
        two numbers of two members are equal, so must be their checksums. Raises Compacted,
        FutureRevision (the member is behind), OSError, ConnectionLost.
        """
        revision, compacted, checksum = await self.ask_member(address, ("hash", revision))
        return revision, compacted, checksum

    async def save_snapshot(self, write: Callable[[bytes], object]) -> int:
        """Pass a backup of the whole store to `write`, piece by piece; return its revision.

        The backup contains all writes that finished before the call. `raftkv.storage.backup`
        restores it. Raises Unavailable if the connection is lost; what was written is then
        incomplete.
        """
        revision = await self.current_revision()
        while True:
            connection = await self.near_connection()
            try:
                result = await self.call(connection, ("snapshot_open",))
                if is_error(result) and isinstance(refusal := from_wire(*result[1:]), AuthError):
                    raise refusal
                if not is_error(result) and result[0] >= revision:
                    break
            except ConnectionLost as error:
                self._lost(connection, error)
            self.avoid(connection)  # this member lags behind
            await self.pause()
        found: int = result[0]
        try:
            while True:
                piece = await self.call(connection, ("snapshot_read",))
                if is_error(piece):
                    raise from_wire(*piece[1:])
                if not piece[0]:
                    return found
                write(piece[0])
        except ConnectionLost as error:
            raise Unavailable(f"the backup is incomplete: {error}") from error


def _check_size(size: int) -> None:
    if size > MAX_REQUEST_BYTES:
        words = f"{size} bytes, the limit is {MAX_REQUEST_BYTES}"
        raise RequestTooLarge(f"{RequestTooLarge.text}: {words}")


@contextlib.asynccontextmanager
async def open_client(
    endpoints: Sequence[Address],
    net: Net,
    *,
    tls: Tls | None = None,
    rng: random.Random,
    quiet_seconds: float = QUIET_SECONDS,
    retry_seconds: float = RETRY_SECONDS,
    silence_seconds: float = SILENCE_SECONDS,
    connect_seconds: float = CONNECT_SECONDS,
    idle_seconds: float = 0.0,
    user: str | None = None,
    password: str = "",
) -> AsyncIterator[KvClient]:
    """Open a client for the cluster at `endpoints`. Only one endpoint needs to be reachable.

    It connects when the first request is made, so the cluster need not run yet. Members announce
    each new leader, and pending requests follow at once, so list all members. As a fallback, after
    twice `quiet_seconds` without an answer from a member, it asks the others whether another one
    leads, and tries a new connection. After `silence_seconds` it closes the connection in any case.
    `connect_seconds` limits each attempt to connect. While only watches wait, a longer
    `idle_seconds` replaces the first `quiet_seconds`.

    A write whose response is lost is repeated for up to `retry_seconds`, and is still applied at
    most once. Only then it raises UnknownOutcome. 0: use no session, and raise it at once.
    Unless it is below the default, it grows to five of the store's election timeouts.

    With `user` and `password`, it logs in whenever the store asks for that.

    It stays with the first store that answers. A member of another one counts as unreachable,
    unless that was restored from a backup of the first, which no longer has a leader.
    """
    try:
        async with trio.open_nursery() as nursery:
            yield KvClient(
                endpoints,
                net,
                tls,
                rng,
                nursery,
                quiet_seconds,
                retry_seconds,
                silence_seconds,
                connect_seconds,
                idle_seconds,
                Login(user, password),
            )
            nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        raise only_error(group) from None
