"""The client's side of a session: repeats a write until its true result is known (thesis 6.3).

Owns: the session, and the serial numbers of the writes in flight. The store applies each number at
most once (`raftkv.mvcc.sessions`). A session is opened by the first write and needs no renewal: if
it has expired, the next write is refused without effect, and is sent again in a new session.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Any

import trio

from raftkv.base.kv.commands import ONCE_SERIAL
from raftkv.errors import (
    AuthError,
    KvError,
    NoSpace,
    RequestTooLarge,
    SessionExpired,
    UnknownOutcome,
)
from raftkv.wire.protocol import HELLO_SESSIONS, ONCE, SESSIONS, VERSION

RETRY_SECONDS = 10.0
"""For how long a write whose response was lost is repeated by default."""
RETRY_ELECTIONS = 5
"""The same in election timeouts, if that is longer. It allows for one split vote."""

Send = Callable[[tuple[Any, ...]], Awaitable[Any]]


class Session:
    """A session's serial numbers. `floor`: the lowest one that is in flight or not used yet."""

    __slots__ = ("floor", "id", "in_flight", "next_serial")

    def __init__(self, session_id: int) -> None:
        self.id = session_id
        self.floor = self.next_serial = 1
        self.in_flight: set[int] = set()

    def number(self, request: tuple[Any, ...]) -> tuple[Any, ...]:
        """Begin a write. Return it as a `once` request."""
        serial = self.next_serial
        self.next_serial += 1
        self.in_flight.add(serial)
        return (ONCE, self.id, serial, self.floor, request)

    def number_many(self, count: int) -> range:
        """Begin several writes, and return their serial numbers."""
        serials = range(self.next_serial, self.next_serial + count)
        self.next_serial += count
        self.in_flight.update(serials)
        return serials

    def end(self, serial: int) -> None:
        """Mark a write as answered, abandoned or cancelled. It must never be sent again."""
        self.in_flight.remove(serial)
        self._raise_floor()

    def end_many(self, serials: Iterable[int]) -> None:
        self.in_flight.difference_update(serials)
        self._raise_floor()

    def _raise_floor(self) -> None:
        while self.floor not in self.in_flight and self.floor < self.next_serial:
            self.floor += 1


class SessionWriter:
    """Sends writes in a session and retries them. Any number of tasks may use it at once."""

    def __init__(
        self, send: Send, repeat: Send, retry_seconds: float | Callable[[], float]
    ) -> None:
        """Wrap two senders: after a lost response, `send` raises and `repeat` tries again."""
        self._send = send
        self._repeat = repeat
        self._retry_seconds = retry_seconds
        self.session: Session | None = None
        self._opening = trio.Lock()
        self.unresolved = 0
        """The number of writes whose response was lost and whose result is still unknown."""

    async def write(self, request: tuple[Any, ...]) -> Any:
        """Make a write, which is applied at most once. Raises KvError."""
        while True:
            session = self.session or await self._open()
            if session is None:
                return await self._send(request)
            numbered = session.number(request)
            try:
                return await self._send(numbered)
            except SessionExpired:
                if self.session is session:
                    self.session = None
            except UnknownOutcome as lost:
                return await self.resolve(numbered, lost)
            finally:
                session.end(numbered[ONCE_SERIAL])

    async def resolve(self, numbered: tuple[Any, ...], lost: UnknownOutcome) -> Any:
        """Repeat a write that may have been applied. Raises `lost` if that remains unknown."""
        self.unresolved += 1
        seconds = self._retry_seconds
        with trio.move_on_after(seconds() if callable(seconds) else seconds):
            try:
                result = await self._repeat(numbered)
            except (SessionExpired, NoSpace, RequestTooLarge, AuthError) as error:
                # These say nothing of the earlier attempt.
                raise lost from error
            except KvError:
                self.unresolved -= 1
                raise
            self.unresolved -= 1
            return result
        raise lost

    async def _open(self) -> Session | None:
        """Open a session; None if the store is too old to have them."""
        async with self._opening:
            if self.session is None:
                hello = await self._repeat(("hello", VERSION))
                if SESSIONS in hello[HELLO_SESSIONS:]:
                    _, session_id = await self._repeat(("session_open",))
                    self.session = Session(session_id)
            return self.session
