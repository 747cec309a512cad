"""Selects the member for each request, and follows leader elections.

The client keeps at most one connection per member. Requests for the leader go to the last known
leader; a member that does not lead names the one that does. Serializable reads and watches stay
with the first member that answers. A member of another store counts as unreachable (`recognition`).

A frozen or partitioned leader cannot tell its clients that it was replaced. So the client also
connects to its other endpoints, and each member announces every new leader that it learns of. The
client then recalls its pending requests and sends them to that leader. This needs no timeout and no
polling. An announcement is only a hint: a stale one costs a retry, never a wrong result.

If no announcement arrives, for example from members of release 1.2, a silent connection is given up
after a timeout (`_has_new_leader`, `_is_stalled`).

A client that is in use reconnects to a lost member twice a second. For an endpoint that has never
answered, it backs off to one attempt every 8 seconds. It pings its connections every 10 seconds, as
members do their idle peers, and replaces those that do not respond. It extends its waits by the
round trip of the fastest of the last four pings.
"""

from __future__ import annotations

import contextlib
import logging
import random
from collections.abc import Iterator, Sequence
from math import inf
from typing import Any

import trio

from raftkv.base.host import Address, Net, Tls, parse_address
from raftkv.base.starvation import stretched
from raftkv.client.connection import (
    Announcement,
    Attempt,
    Connection,
    ConnectionLost,
    Recipient,
    Shared,
)
from raftkv.client.login import Login
from raftkv.client.recognition import NoQuorumYet, Recognition, Restored
from raftkv.errors import KvError, NotLeader, ProposalDropped
from raftkv.wire.protocol import CLIENT_ADDRESS, LEADS, MEMBER_ID, VERSION, is_error

log = logging.getLogger(__name__)

PAUSE_SECONDS = 0.05
"""Average pause between two attempts, so that retries do not flood a store without a leader."""
ASK_SECONDS = 0.5
"""How long a member may take to answer a question, in addition to `ASK_ROUND_TRIPS`."""
ASK_ROUND_TRIPS = 5
"""One each for TCP, `hello` and the question, and up to two for TLS."""
KEEPALIVE_SECONDS = 10.0
"""How often a client in use pings its connections, so that firewalls do not drop them as idle."""
AVOID_SECONDS = 2.0
"""For this time after a failed connection, hints to this leader are ignored.

An announcement ends it early, so it does not depend on how long an election takes."""
SUBSCRIBE_SECONDS = 0.05
"""The delay before a client connects to all its endpoints, which a one-off command never needs."""
HEAD_START_SECONDS = 0.2
"""The further delay if no endpoint has answered yet, since the first answer decides the store.

No round trip is known yet. If it is too short, a nearer endpoint answers first, and nothing fails.
"""
RECONNECT_SECONDS = 0.5
"""The shortest time between two attempts to subscribe to the announcements of one endpoint.

Like the next constant, it limits the rate of attempts, not how long one may take."""
RECONNECT_SECONDS_MAX = 8.0
"""The longest such time, for an endpoint that has never accepted a connection."""
CONFIRM_SECONDS = 0.05
"""A deposed leader keeps the watches if it announces its successor within this and a round trip."""

UNREACHABLE = (OSError, trio.BrokenResourceError, trio.TooSlowError, ConnectionLost)


class MemberSelector:
    """Owns a client's connections and chooses among them. Any number of tasks may use it."""

    def __init__(
        self,
        endpoints: Sequence[Address],
        net: Net,
        tls: Tls | None,
        rng: random.Random,
        nursery: trio.Nursery,
        silence_limits: tuple[float, float, float],
        connect_seconds: float,
        login: Login | None,
    ) -> None:
        if not endpoints:
            raise ValueError("a client needs at least one endpoint")
        self.endpoints = tuple(Address(*endpoint) for endpoint in endpoints)
        self._login = login or Login()
        self._net = net
        self._tls = tls
        self._rng = rng
        self._nursery = nursery
        self._limits = silence_limits
        self._connect_seconds = connect_seconds
        self._connections: dict[Address, Connection] = {}
        self._attempts: dict[Address, Attempt] = {}
        self._avoided: dict[Address, float] = {}  # address -> time
        self._unreachable: dict[Address, float] = {}  # address -> time
        self._leader: Address | None = None
        self._announced = (0, 0)  # recognition epoch and term of the newest announcement
        self._announced_leader = 0
        self._election_seconds = 0.0  # as announced
        self._interruptible: dict[trio.CancelScope, None] = {}
        self._ping_at = trio.current_time() + KEEPALIVE_SECONDS
        self._uses = 0  # how often a connection was asked for
        self._unused = trio.lowlevel.ParkingLot()
        self.shared: Shared | None = None
        """For a client within a server: the tasks that its further connections use."""
        self.recognition = Recognition()
        self.last_problem = ""
        """Why the last attempt failed, for messages after a timeout."""

    def _ready_leader(self) -> Connection | None:
        """The connection to the leader, if a request can be submitted on it."""
        connection = self._connections.get(self._leader) if self._leader else None
        if connection and connection.takes_more and connection.epoch == self.recognition.epoch:
            return connection
        return None

    async def _turned_away(self, connection: Connection, error: KvError, near: bool) -> None:
        """Select another member after a refusal, pausing first if no leader is known."""
        self.last_problem = f"{connection.address}: {error}"
        if near:
            self.avoid(connection)
            await self.pause()
            return
        if self._leader not in (None, connection.address):
            return  # Another leader has become known since the request was sent.
        if isinstance(error, ProposalDropped) and connection.member == self._announced_leader:
            await self.pause()  # It has just been elected, is handing over, or is overloaded.
            return
        hinted = self._locate(error) if isinstance(error, NotLeader) else None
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
        """Sleep for a short, random time between two attempts, or until a leader is announced."""
        with self._until_announcement():
            await trio.sleep(stretched(PAUSE_SECONDS) * self._rng.uniform(0.5, 1.5))

    def ask_seconds(self) -> float:
        """Return how long to wait for a member's answer, including the time to connect."""
        slowest = max((each.round_trip for each in self._connections.values()), default=0.0)
        return stretched(ASK_SECONDS) + ASK_ROUND_TRIPS * slowest

    def avoid(self, connection: Connection) -> None:
        """Try this member last from now on."""
        self._avoided[connection.address] = trio.current_time()

    def _lost(self, connection: Connection, error: ConnectionLost) -> None:
        """Try this member last, since its connection was lost.

        A stopped process still accepts connections, so trying it first would mean waiting again.
        """
        self.last_problem = str(error)
        successor = self._connections.get(connection.address)
        if successor is not None and successor.alive and successor.greeted:
            return  # the member answers on a newer connection
        self.avoid(connection)
        if self._leader == connection.address:
            self._leader = None

    async def _leader_connection(self) -> Connection:
        """Return a connection to the leader if it is known, and otherwise to any member."""
        self._note_use()
        connection = self._checked(self._leader)
        # An announcement may change the leader between the end of an attempt and our next step.
        while connection is None or connection.address != self._leader:
            connection = None
            with self._until_announcement():
                connection = await self._connect_leader()
        return connection

    async def _connect_leader(self) -> Connection | None:
        leader = self._leader
        if leader is None:
            connection = await self.near_connection(is_binding=True)
            self._leader = self._leader or connection.address
            return connection
        try:
            return await self._connect_ours(leader, is_binding=True)
        except UNREACHABLE as error:
            self._problem(leader, error)
            if self._leader == leader:
                self._leader = None
            return None

    async def near_connection(self, *, is_binding: bool = False) -> Connection:
        """A connection to the first endpoint that answers.

        Members that failed are tried last, the most recent failure at the end.

        Failures do not expire. A stopped process still accepts connections, and it takes a while to
        detect that. With two such members, the client would alternate between them.

        `is_binding`: see `Recognition.check`.
        """
        self._note_use()
        while True:
            order = sorted(self.endpoints, key=lambda at: self._avoided.get(at, -inf))
            if connection := self._checked(order[0]):
                return connection
            with self._until_announcement():
                for address in order:
                    try:
                        return await self._connect_ours(address, is_binding=is_binding)
                    except UNREACHABLE as error:
                        self._problem(address, error)
                await self.pause()

    def _checked(self, address: Address | None) -> Connection | None:
        """Return the open connection to an address, if it is known to lead to our store."""
        connection = self._connections.get(address) if address else None
        if connection and connection.alive and connection.epoch == self.recognition.epoch:
            return connection
        return None

    def _problem(self, address: Address, error: BaseException) -> None:
        words = getattr(error, "strerror", None) or str(error) or type(error).__name__
        self.last_problem = f"{address}: {words}"
        if not isinstance(error, NoQuorumYet):  # That member may be elected any moment.
            self._unreachable[address] = trio.current_time()
        self._avoided[address] = trio.current_time()
        log.debug("address=%s unreachable error=%r", address, error)

    # --- announcements --------------------------------------------------------------------------

    def _note_use(self) -> None:
        """Start or resume connecting to all endpoints. An unused client never wakes up for that."""
        if not self._uses:
            for address in self.endpoints:
                self._nursery.start_soon(self._stay_subscribed, address)
        self._uses += 1
        if self._unused:
            self._unused.unpark_all()

    def _keep_alive(self, now: float) -> None:
        """Ping all connections if that is due, so that a failover finds none of them dead.

        Traffic triggers this instead of a timer, so an unused client never wakes up.
        """
        if now < self._ping_at or not self._uses:
            return
        self._ping_at = now + KEEPALIVE_SECONDS
        self._note_use()  # A client that only watches also needs its subscriptions.
        for connection in self._connections.values():
            if connection.takes_more:
                connection.ping()

    async def _stay_subscribed(self, address: Address) -> None:
        await trio.sleep(stretched(SUBSCRIBE_SECONDS))
        if not self.recognition.is_bound:
            await trio.sleep(stretched(HEAD_START_SECONDS))
        delay = RECONNECT_SECONDS
        while True:
            uses = self._uses
            # Requests share this attempt, and must not inherit TCP's backoff from a partition.
            with self._until_announcement():
                with contextlib.suppress(*UNREACHABLE):
                    connection = await self._connect_checked(address, is_binding=True)
                    await connection.closed.wait()
                # Endpoints may be reserved for future members, and dialing them wastes CPU time.
                was_connected = address in self._connections
                await trio.sleep(stretched(RECONNECT_SECONDS if was_connected else delay))
                delay = min(2 * delay, RECONNECT_SECONDS_MAX)
                if uses == self._uses:
                    await self._unused.park()

    @contextlib.contextmanager
    def _until_announcement(self) -> Iterator[None]:
        """Cancel the block when an announcement changes which member should be tried."""
        with trio.CancelScope() as scope:
            self._interruptible[scope] = None
            try:
                yield
            finally:
                del self._interruptible[scope]

    def _follow(self, source: Connection, announcement: Announcement) -> None:
        """Redirect all requests for the leader, unless the announcement is outdated."""
        term, leader, advertised, election_seconds = announcement
        epoch = self.recognition.epoch
        if source.epoch != epoch or (epoch, term) <= self._announced:
            return
        self._election_seconds = election_seconds or self._election_seconds
        deposed = self._announced_leader
        self._announced, self._announced_leader = (epoch, term), leader
        # An address that works is better than the advertised one, which may not be reachable.
        candidates = map(self._checked, (self._leader, *self._connections))
        known = next((each.address for each in candidates if each and each.member == leader), None)
        self._leader = known or self._locate(NotLeader(leader, advertised)) or source.address
        self._unreachable.pop(self._leader, None)
        for connection in list(self._connections.values()):
            if connection.member != leader:
                connection.recall(Recipient.LEADER)
                if connection.member == deposed and 0 < connection.announced_term < term:
                    self._nursery.start_soon(self._leave_if_cut_off, connection, term)
            if connection.alive and not connection.greeted:
                self.avoid(connection)
        self._avoided.update(dict.fromkeys(self._attempts, trio.current_time()))
        for scope in self._interruptible:
            scope.cancel()

    async def _leave_if_cut_off(self, deposed: Connection, term: int) -> None:
        """Move watches and serializable reads away from a leader that has missed the election.

        After a planned handover they stay, since a watch that moves may find its history compacted.
        """
        await trio.sleep(stretched(CONFIRM_SECONDS) + deposed.round_trip)
        await trio.sleep_until(deposed.handover_until)
        if deposed.announced_term < term:
            self.avoid(deposed)
            deposed.recall(Recipient.ANY_MEMBER)

    # --- connecting -----------------------------------------------------------------------------

    async def _connect_ours(self, address: Address, *, is_binding: bool) -> Connection:
        """Connect, and check that the member belongs to this client's store or its successor."""
        try:
            return await self._connect_checked(address, is_binding)
        except Restored as restored:
            await self.recognition.follow(restored, self._ask_for_leaders, self._election_seconds)
        return await self._connect_checked(address, is_binding)

    async def _connect_checked(self, address: Address, is_binding: bool = False) -> Connection:
        connection = await self._connect(address)
        if connection.epoch != self.recognition.epoch:
            await self.recognition.check(connection, self._login.token(), is_binding=is_binding)
            if connection.epoch == self.recognition.epoch:
                connection.watch_leader(self._follow)
        return connection

    async def _ask_for_leaders(self) -> list[bool]:
        """Return, for each reachable member of this client's store, whether it knows a leader."""
        answers = []
        for address in dict.fromkeys([*self.endpoints, *self._connections]):
            with trio.move_on_after(self.ask_seconds()), contextlib.suppress(*UNREACHABLE):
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
        connection.on_traffic = self._keep_alive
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
            with trio.move_on_after(self.ask_seconds()), contextlib.suppress(*UNREACHABLE):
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
            with trio.move_on_after(self.ask_seconds()), contextlib.suppress(*UNREACHABLE):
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
    leaders = [row for row in rows if row[LEADS]]
    return any(
        row[MEMBER_ID] != silent.member and row[CLIENT_ADDRESS] != str(silent.address)
        for row in leaders
    )
