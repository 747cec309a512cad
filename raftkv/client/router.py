"""Selects the member for each request.

Owns: at most one connection per member, and what is known about the members: the last known leader,
and members that were unreachable or could not serve. Requests for the leader go to the last known
one; a member that does not lead names the leader. Serializable reads stay with the first member
that answers. A member of another store counts as unreachable (`recognition`).

Requests are repeated only if that is safe: reads, and writes that were certainly not applied
(refused with a `NotApplied` error, or never sent). A write whose response was lost may have been
applied. It is repeated only within a session (`session`); otherwise it raises UnknownOutcome.
"""

from __future__ import annotations

import contextlib
import logging
import random
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from typing import Any

import trio

from raftkv.base.host import Address, Net, Tls, parse_address
from raftkv.base.starvation import stretched
from raftkv.client.connection import (
    CONNECT_SECONDS,
    QUIET_SECONDS,
    SILENCE_SECONDS,
    Attempt,
    Connection,
    ConnectionLost,
    NotSent,
    Shared,
)
from raftkv.client.login import FORWARDED_TOKEN, NEEDS_LOGIN, Login
from raftkv.client.recognition import NoQuorumYet, Recognition, Restored
from raftkv.client.session import RETRY_SECONDS, Session, SessionWriter
from raftkv.errors import (
    KvError,
    LeaderChanged,
    NotApplied,
    NotLeader,
    SessionExpired,
    Timeout,
    UnknownOutcome,
    from_wire,
)
from raftkv.wire.protocol import VERSION, WRITES, is_error

__all__ = ["UNREACHABLE", "Router"]

log = logging.getLogger(__name__)

PAUSE_SECONDS = 0.05
"""Average pause between two attempts."""
ASK_SECONDS = 0.5
"""How long to wait for a member's answer when asking for a new leader."""
AVOID_SECONDS = 2.0
"""For this time after a failed connection, hints to this leader are ignored."""

LOGINS_MAX = 8
"""For one request. Each change of users or roles outdates a JWT, so one may not be enough."""

UNREACHABLE = (OSError, trio.BrokenResourceError, trio.TooSlowError, ConnectionLost)
_REPEATABLE = (NotApplied, LeaderChanged, ConnectionLost)
Done = Callable[[Any], None]
"""Gets the result of a request, or its KvError."""


class Router:
    """The part of a client that sends requests. Any number of tasks may use it at once."""

    def __init__(
        self,
        endpoints: Sequence[Address],
        net: Net,
        tls: Tls | None,
        rng: random.Random,
        nursery: trio.Nursery,
        quiet_seconds: float = QUIET_SECONDS,
        retry_seconds: float = RETRY_SECONDS,
        silence_seconds: float = SILENCE_SECONDS,
        connect_seconds: float = CONNECT_SECONDS,
        idle_seconds: float = 0.0,
        login: Login | None = None,
    ) -> None:
        if not endpoints:
            raise ValueError("a client needs at least one endpoint")
        self.endpoints = tuple(Address(*endpoint) for endpoint in endpoints)
        self._login = login or Login()
        self._net = net
        self._tls = tls
        self._rng = rng
        self._nursery = nursery
        self._limits = quiet_seconds, silence_seconds, idle_seconds
        self._connect_seconds = connect_seconds
        self._connections: dict[Address, Connection] = {}
        self._attempts: dict[Address, Attempt] = {}
        self._avoided: dict[Address, float] = {}  # address -> time
        self._unreachable: dict[Address, float] = {}  # address -> time
        self._leader: Address | None = None
        self._writer = (
            SessionWriter(self._send_write, self.read, retry_seconds) if retry_seconds else None
        )
        self._cancelled_writes = 0
        self.shared: Shared | None = None
        """For a client within a server: the tasks that its further connections use."""
        self.recognition = Recognition()
        self.last_problem = ""
        """Why the last attempt failed, for messages after a timeout."""

    async def call(self, connection: Connection, request: tuple[Any, ...]) -> Any:
        """Like `Connection.call`, as this client's user. Also raises AuthFailed."""
        login, logins = self._login, 0
        while True:
            token = login.token()
            connection.act_as(token)
            result = await connection.call(*request)
            is_refused = login.user and is_error(result) and result[1] in NEEDS_LOGIN
            if not is_refused or logins == LOGINS_MAX:
                return result
            if logins:
                await self.pause()
            logins += 1
            await login.renew(token, self.read)

    async def read(self, request: tuple[Any, ...], *, near: bool = False) -> Any:
        """Make a request that may be repeated. `near`: any member may answer. Raises KvError."""
        while True:
            connection = await (self.near_connection() if near else self._leader_connection())
            try:
                result = await self.call(connection, request)
            except ConnectionLost as error:
                self._lost(connection, error)
                continue
            if not is_error(result):
                return result
            error_found = from_wire(*result[1:])
            if not isinstance(error_found, NotApplied | LeaderChanged):
                raise error_found
            await self._turned_away(connection, error_found, near)

    @property
    def unresolved_writes(self) -> int:
        """How many writes were repeated or cancelled without a result: for messages as well."""
        return self._cancelled_writes + (self._writer.unresolved if self._writer else 0)

    async def write(self, request: tuple[Any, ...]) -> Any:
        """Make a request that is applied at most once. Raises KvError."""
        if self._writer is not None and request[0] in WRITES:
            return await self._writer.write(request)
        return await self._send_write(request)

    async def _send_write(self, request: tuple[Any, ...]) -> Any:
        """Make a request that is repeated only if it certainly had no effect. Raises KvError."""
        while True:
            connection = await self._leader_connection()
            try:
                result = await self.call(connection, request)
            except trio.Cancelled:
                self._cancelled_writes += 1
                raise
            except NotSent as error:
                if not connection.greeted:
                    self._lost(connection, error)
                continue
            except ConnectionLost as error:
                self._lost(connection, error)
                raise UnknownOutcome(f"{UnknownOutcome.text} ({error})") from error
            if not is_error(result):
                return result
            error_found = from_wire(*result[1:])
            if isinstance(error_found, LeaderChanged):
                raise UnknownOutcome(f"{UnknownOutcome.text} ({error_found})") from error_found
            if not isinstance(error_found, NotApplied):
                raise error_found
            await self._turned_away(connection, error_found, False)

    def submit_read(
        self, request: tuple[Any, ...], done: Done, deadline: float, token: str | None = None
    ) -> bool:
        """Like `read`, for callers that cannot afford a task for each request.

        Returns False, and does nothing, unless the leader is connected. If the request has to be
        repeated, a task does that until the deadline, after which the error is Timeout.
        `token`: of the user for whom the request is forwarded. The client's own is not used.
        """
        connection = self._ready_leader()
        if connection is None:
            return False

        def answered(result: Any) -> None:
            if type(result) is list and not is_error(result):
                done(result)
            elif isinstance(error := self._failure(connection, result), _REPEATABLE):
                self._continue(lambda: self.read(request), done, deadline, token)
            else:
                done(error)

        connection.act_as(token)
        connection.submit(request, answered)
        return True

    def submit_write(
        self, request: tuple[Any, ...], done: Done, deadline: float, token: str | None = None
    ) -> bool:
        """Like `write`, in the way of `submit_read`. It also needs an open session."""
        connection = self._ready_leader()
        session = self._writer and self._writer.session
        if not (connection and session):
            return False
        numbered = session.number(request)

        def answered(result: Any) -> None:
            if type(result) is list and result[0] != "error":
                session.end(numbered[2])
                done(result)
                return
            result = self._failure(connection, result)
            if isinstance(result, LeaderChanged | ConnectionLost):
                self._continue(lambda: self._resolve(session, numbered), done, deadline, token)
                return
            session.end(numbered[2])
            if isinstance(result, NotApplied | SessionExpired):
                self._continue(lambda: self.write(request), done, deadline, token)
            else:
                done(result)

        connection.act_as(token)
        connection.submit(numbered, answered)
        return True

    def _ready_leader(self) -> Connection | None:
        """The connection to the leader, if a request can be submitted on it."""
        connection = self._connections.get(self._leader) if self._leader else None
        if connection and connection.takes_more and connection.epoch == self.recognition.epoch:
            return connection
        return None

    def _failure(self, connection: Connection, result: Any) -> Exception:
        if isinstance(result, ConnectionLost):
            self._lost(connection, result)
            return result
        return from_wire(*result[1:])

    async def _resolve(self, session: Session, numbered: tuple[Any, ...]) -> Any:
        assert self._writer is not None
        try:
            return await self._writer.resolve(numbered, UnknownOutcome())
        finally:
            session.end(numbered[2])

    def _continue(
        self, attempt: Callable[[], Awaitable[Any]], done: Done, deadline: float, token: str | None
    ) -> None:
        async def run() -> None:
            FORWARDED_TOKEN.set(token)
            result: Any = Timeout()
            with trio.move_on_at(deadline):
                try:
                    result = await attempt()
                except KvError as error:
                    result = error
            done(result)

        self._nursery.start_soon(run)

    async def _turned_away(self, connection: Connection, error: KvError, near: bool) -> None:
        """A member could not serve a request: select another one, after a pause if necessary."""
        self.last_problem = f"{connection.address}: {error}"
        if near:
            self.avoid(connection)
            await self.pause()
            return
        hinted = self._locate(error) if isinstance(error, NotLeader) else None
        if self._leader == connection.address:
            self._leader = None
        recent = trio.current_time() - AVOID_SECONDS
        if (
            hinted is not None
            and hinted != connection.address
            and (self._unreachable.get(hinted, -inf) < recent)
        ):
            self._leader = hinted
            return
        self.avoid(connection)  # it knows no leader, or one that was unreachable a moment ago
        await self.pause()

    def _locate(self, hint: NotLeader) -> Address | None:
        """The address of the leader that a member has named, if it knows one."""
        try:
            return parse_address(hint.address)
        except ValueError:
            return None

    async def pause(self) -> None:
        """Sleep for a short, random time between two attempts."""
        await trio.sleep(stretched(PAUSE_SECONDS) * self._rng.uniform(0.5, 1.5))

    def avoid(self, connection: Connection) -> None:
        """Try this member last from now on."""
        self._avoided[connection.address] = trio.current_time()

    def _lost(self, connection: Connection, error: ConnectionLost) -> None:
        """A connection was lost: try this member last from now on. A stopped process still accepts
        connections, so trying it first would mean waiting again."""
        self.last_problem = str(error)
        successor = self._connections.get(connection.address)
        if successor is not None and successor.alive and successor.greeted:
            return  # the member answers on a newer connection
        self.avoid(connection)
        if self._leader == connection.address:
            self._leader = None

    async def _leader_connection(self) -> Connection:
        """A connection to the leader if it is known, else to any member."""
        while True:
            leader = self._leader
            if leader is None:
                connection = await self.near_connection(is_binding=True)
                if self._leader is None:
                    self._leader = connection.address
                return connection
            try:
                return await self._connect_ours(leader, is_binding=True)
            except UNREACHABLE as error:
                self._problem(leader, error)
                if self._leader == leader:
                    self._leader = None

    async def near_connection(self, *, is_binding: bool = False) -> Connection:
        """A connection to the first endpoint that answers. Members that failed are tried last, the
        most recent failure at the end.

        Failures do not expire. A stopped process still accepts connections, and it takes a while to
        detect that. With two such members, the client would alternate between them.

        `is_binding`: see `Recognition.check`.
        """
        while True:
            avoided = self._avoided
            for address in sorted(self.endpoints, key=lambda at: avoided.get(at, -inf)):
                try:
                    return await self._connect_ours(address, is_binding=is_binding)
                except UNREACHABLE as error:
                    self._problem(address, error)
            await self.pause()

    def _problem(self, address: Address, error: BaseException) -> None:
        words = getattr(error, "strerror", None) or str(error) or type(error).__name__
        self.last_problem = f"{address}: {words}"
        if not isinstance(error, NoQuorumYet):  # That member may be elected any moment.
            self._unreachable[address] = trio.current_time()
        self._avoided[address] = trio.current_time()
        log.debug("address=%s unreachable error=%r", address, error)

    async def _connect_ours(self, address: Address, *, is_binding: bool) -> Connection:
        """Like `_connect`, and only to a member of this client's store or of its successor."""
        try:
            return await self._connect_checked(address, is_binding)
        except Restored as restored:
            await self.recognition.follow(restored, self._ask_for_leaders)
        return await self._connect_checked(address, is_binding)

    async def _connect_checked(self, address: Address, is_binding: bool = False) -> Connection:
        connection = await self._connect(address)
        if connection.epoch != self.recognition.epoch:
            await self.recognition.check(connection, self._login.token(), is_binding=is_binding)
        return connection

    async def _ask_for_leaders(self) -> list[bool]:
        """For each member of this client's store that answers, whether it knows a leader."""
        answers = []
        for address in dict.fromkeys([*self.endpoints, *self._connections]):
            with trio.move_on_after(stretched(ASK_SECONDS)), contextlib.suppress(*UNREACHABLE):
                answers.append(bool(await (await self._connect_checked(address)).call("leader")))
        return answers

    async def _connect(self, address: Address) -> Connection:
        """The connection to a member, opened if necessary. Raises the errors in UNREACHABLE.

        Concurrent callers share an attempt and its failure.
        """
        while True:
            connection = self._connections.get(address)
            if connection is not None and connection.alive:
                return connection
            attempt = self._attempts.get(address)
            if attempt is None:
                break
            await attempt.over.wait()
            if attempt.error is not None:
                raise OSError(f"{address} can't be reached: {attempt.error}") from attempt.error
        attempt = self._attempts[address] = Attempt()
        try:
            if connection is not None and not connection.greeted:
                await self.pause()  # it accepts connections but never answers
            connection = await self._open(address)
        except UNREACHABLE as error:
            attempt.error = error
            raise
        finally:
            del self._attempts[address]
            attempt.over.set()
        self._connections[address] = connection
        self._unreachable.pop(address, None)
        return connection

    async def _open(self, address: Address) -> Connection:
        connection = await Connection.connect(
            self._net, address, self._tls, self._connect_seconds, self.shared
        )
        checks = (self._has_new_leader, self._is_stalled)
        self._nursery.start_soon(connection.run, checks, *self._limits)
        return connection

    async def _is_stalled(self, silent: Connection) -> bool:
        """Whether the member answers on a new connection, which then replaces the silent one.

        After lost packets, TCP waits longer and longer before it retransmits, and everything behind
        them waits too. A member that is just slow answers on neither, and keeps its connection.
        """
        address, fresh = silent.address, None
        if self._connections.get(address) is not silent:
            return False
        began = trio.current_time()
        try:
            with trio.move_on_after(stretched(ASK_SECONDS)), contextlib.suppress(*UNREACHABLE):
                fresh = await self._open(address)
                await fresh.call("hello", VERSION)
                still_silent = silent.silent_seconds() >= trio.current_time() - began
                if still_silent and self._connections.get(address) is silent:
                    self._connections[address], fresh = fresh, None
                    return True
        finally:
            if fresh is not None:
                fresh.abort()
        return False

    async def _has_new_leader(self, silent: Connection) -> bool:
        """Whether another member reports a leader other than the silent one.

        The silent member then cannot answer its requests, so its connection is closed early. If
        this is wrong, it only costs a new connection.
        """
        for address in self.endpoints:
            if address == silent.address:
                continue
            with trio.move_on_after(stretched(ASK_SECONDS)), contextlib.suppress(*UNREACHABLE):
                other = await self._connect_checked(address)
                rows = await other.call("members", False)
                if is_error(rows):  # It needs a user. Older members know only that request.
                    rows = await other.call("leader")
                if _names_another(rows, silent):
                    self._unreachable[silent.address] = trio.current_time()
                    self.avoid(silent)
                    if self._leader == silent.address:
                        self._leader = None
                    return True
        return False


def _names_another(rows: Any, silent: Connection) -> bool:
    """Whether a result of `members` names a leader with another id and address than `silent`."""
    if is_error(rows):
        return False
    leaders = [row for row in rows if row[4]]
    return any(row[0] != silent.member and row[3] != str(silent.address) for row in leaders)
