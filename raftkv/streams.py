"""Shared by both ends of a connection: TLS around a stream, and batched sending.

Owns: `Outbox`, the unsent messages of a connection, and `Wakeup`, by which one task waits for
others. An outbox accepts everything. Producers must check `crowded` first and hold back (a session
stops reading requests, a watch falls behind and reads history later), or check `unsent_bytes` and
refuse.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Sequence
from typing import Any, Protocol

import trio

from raftkv.tls import TlsStream
from raftkv.wire.framing import encode, join_messages, pack

__all__ = ["GONE", "Flusher", "Outbox", "Wakeup", "only_error", "receive", "secured", "send_nowait"]

GONE = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)
"""Errors of a connection that has ended, for any reason."""

CROWDED_BYTES = 4 * 1024 * 1024
CROWDED_MESSAGES = 8_192
TURN_FLUSHES = 32


def secured(
    stream: trio.abc.Stream, context: ssl.SSLContext | None, server_name: str | None = None
) -> trio.abc.Stream:
    """Wrap a stream in TLS, or return it unchanged without a context.

    With a `server_name` it is the client's side. The handshake happens with the first data. If it
    fails, sending and receiving raise trio.BrokenResourceError.
    """
    if context is None:
        return stream
    return TlsStream(stream, context, server_name)


class Wakeup:
    """Wakes one task. If it is awake, its next `wait` returns at once.

    Cheaper than a trio.Event, which would have to be created for each wait.
    """

    __slots__ = ("_rung", "_sleeper")

    def __init__(self) -> None:
        self._rung = False
        self._sleeper: trio.lowlevel.Task | None = None

    def set(self) -> None:
        if not self._rung:
            self._rung = True
            if self._sleeper is not None:
                trio.lowlevel.reschedule(self._sleeper)
                self._sleeper = None

    def clear(self) -> None:
        """Discard earlier wake-ups, as the task has seen everything."""
        self._rung = False

    async def wait(self) -> None:
        if self._rung:
            await trio.lowlevel.checkpoint()
        else:
            assert self._sleeper is None, "one task sleeps here"
            self._sleeper = trio.lowlevel.current_task()
            await trio.lowlevel.wait_task_rescheduled(self._abort)
        self._rung = False

    def _abort(self, _: object) -> trio.lowlevel.Abort:
        self._sleeper = None
        return trio.lowlevel.Abort.SUCCEEDED


class Flushable(Protocol):
    def flush(self) -> None:
        """Send what the socket accepts at once."""


class Flusher:
    """Sends for many connections: one task is woken once for all messages of a turn.

    With a task for each connection, waking the tasks would cost more than sending. Their own tasks
    (`Outbox.drain`) are needed only if a socket is full, or simulated. A write takes some
    microseconds, so with many connections other tasks run in between.

    A task that will send many replies can call `hold`, and then `release` to send them all.
    """

    __slots__ = ("_held", "_marked", "_wakeup")

    def __init__(self) -> None:
        self._marked: list[Flushable] = []
        self._held: list[Flushable] | None = None
        self._wakeup = Wakeup()

    def mark(self, outbox: Flushable) -> None:
        if self._held is not None:
            self._held.append(outbox)
            return
        if not self._marked:
            self._wakeup.set()
        self._marked.append(outbox)

    def hold(self) -> None:
        self._held = []

    def release(self) -> None:
        held, self._held = self._held or (), None
        for outbox in held:
            outbox.flush()

    async def run(self) -> None:
        while True:
            await self._wakeup.wait()
            while self._marked:
                turn, self._marked = self._marked[:TURN_FLUSHES], self._marked[TURN_FLUSHES:]
                for outbox in turn:
                    outbox.flush()
                if self._marked:
                    await trio.lowlevel.checkpoint()


class Outbox:
    """The unsent messages of one connection. Any task may add some; `drain` must run.

    They are sent by `flush`, which is called by the given flusher, by the owner if `manual` is set,
    otherwise by `drain` itself.
    """

    __slots__ = (
        "_drained",
        "_flusher",
        "_flying_bytes",
        "_items",
        "_manual",
        "_packed",
        "_packed_bytes",
        "_rest",
        "_sending",
        "_stream",
        "_waiting",
        "_wakeup",
    )

    def __init__(self, flusher: Flusher | None = None, *, manual: bool = False) -> None:
        self._flusher = flusher
        self._manual = manual
        self._items: list[Any] = []
        self._packed = False
        self._packed_bytes = 0  # encoded messages, queued and being sent
        self._flying_bytes = 0  # the part of them that is being sent
        self._rest: bytes | None = None  # what the socket did not accept at once
        self._sending = False
        self._stream: trio.abc.SendStream | None = None  # a real one, while `drain` runs
        self._wakeup = Wakeup()
        self._drained = trio.Event()
        self._waiting = 0  # tasks in wait_room

    def __len__(self) -> int:
        return len(self._items)

    @property
    def crowded(self) -> bool:
        return self._packed_bytes > CROWDED_BYTES or len(self._items) > CROWDED_MESSAGES

    @property
    def unsent_bytes(self) -> int:
        """Bytes of encoded messages. Others are small, and limited by number."""
        return self._packed_bytes

    @property
    def idle(self) -> bool:
        return self._rest is None and not (self._items or self._sending)

    def add(self, message: Sequence[Any]) -> None:
        """Add a message, which is encoded together with others when it is sent."""
        if not self._items:
            self._notify()
        self._items.append(message)

    def add_packed(self, message: bytes) -> None:
        """Add an encoded message, typically shared with other connections."""
        if not self._items:
            self._notify()
        self._items.append(message)
        self._packed = True
        self._packed_bytes += len(message)

    def _notify(self) -> None:
        if self._flusher is not None:
            self._flusher.mark(self)
        elif not self._manual:
            self._wakeup.set()

    def clear(self) -> int:
        """Drop all queued messages. Returns their number."""
        count = len(self._items)
        self._items = []
        self._rest = None
        self._packed = False
        self._packed_bytes = self._flying_bytes = 0
        return count

    async def wait_room(self) -> None:
        """Wait while the outbox is crowded."""
        while self.crowded:
            self._waiting += 1
            try:
                await self._drained.wait()
            finally:
                self._waiting -= 1

    def flush(self) -> None:
        """Send what the socket accepts at once. `drain` sends the rest."""
        if not self._items:
            return
        if self._stream is None or self._rest is not None or self._sending:
            self._wakeup.set()
            return
        self._rest = send_nowait(self._stream, self._take())
        if self._rest is None:
            self._sent()
        else:
            self._wakeup.set()

    def _take(self) -> bytes:
        """Take all queued messages as one frame."""
        items = self._items
        self._items = []
        self._flying_bytes = self._packed_bytes
        if not self._packed:
            return encode(items)
        self._packed = False
        return join_messages([item if type(item) is bytes else pack(item) for item in items])

    def _sent(self) -> None:
        self._packed_bytes -= self._flying_bytes
        self._flying_bytes = 0
        if self._waiting:
            self._drained.set()
            self._drained = trio.Event()

    async def drain(self, stream: trio.abc.SendStream) -> None:
        """Send until cancelled. Raises exceptions of the stream."""
        transport = stream.transport_stream if isinstance(stream, TlsStream) else stream
        self._stream = stream if plain_socket(transport) >= 0 else None
        try:
            while True:
                if self._stream is not None and self._rest is None:
                    self.flush()
                if self._rest is not None:
                    data, self._rest = self._rest, None
                elif self._items:
                    data = self._take()
                else:
                    await self._wakeup.wait()
                    continue
                self._sending = True
                await stream.send_all(data)
                self._sending = False
                self._sent()
        finally:
            self._stream = None
            self._sending = False


def plain_socket(stream: object) -> int:
    """The file descriptor if the stream is a plain socket, else -1."""
    return stream.socket.fileno() if type(stream) is trio.SocketStream else -1


def send_nowait(stream: trio.abc.SendStream, data: bytes) -> bytes | None:
    """Send what the socket accepts at once. Returns None if that was all.

    Otherwise the result must be given to `stream.send_all`, which also reports a broken
    connection. With TLS it may be empty, as the stream keeps what it has encrypted.
    """
    if type(stream) is TlsStream:
        return stream.send_nowait(data)
    try:
        if (fd := plain_socket(stream)) >= 0:
            return data[os.write(fd, data) :] or None
    except GONE:  # full or broken
        pass
    return data


async def receive(stream: trio.abc.ReceiveStream, max_bytes: int) -> bytes | bytearray:
    """Like `receive_some`, but reads a plain socket only when it is readable."""
    fd = plain_socket(stream)
    if fd < 0:
        return await stream.receive_some(max_bytes)
    while True:
        await trio.lowlevel.wait_readable(fd)
        try:
            return os.read(fd, max_bytes)
        except BlockingIOError:
            continue


def only_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """The error in a group with a single one, otherwise the group."""
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
