"""Helpers for both ends of a connection: TLS around a stream, wake-ups, and batched sending."""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable
from typing import Protocol

import trio

from raftkv.base.renewal import current
from raftkv.base.tls import TlsStream

GONE = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)
"""Errors of a connection that has ended, for any reason."""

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
    return TlsStream(stream, current(context), server_name)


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

    def is_set(self) -> bool:
        return self._rung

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
        """Send as much as possible without blocking."""


class Flusher:
    """Sends for many connections: one task is woken once for all messages of a turn.

    With a task for each connection, waking the tasks would cost more than sending. Their own tasks
    (`Outbox.drain`) are needed only if a socket is full. A write takes some
    microseconds, so with many connections other tasks run in between.

    A task that will send many replies can call `hold`, and then `release` to send them all, with
    those that sending causes within this process. Of nested holds, the outermost sends.
    """

    __slots__ = ("_held", "_holds", "_marked", "_wakeup")

    def __init__(self) -> None:
        self._marked: list[Flushable] = []
        self._held: list[Flushable] = []
        self._holds = 0
        self._wakeup = Wakeup()

    def mark(self, outbox: Flushable) -> None:
        if self._holds:
            self._held.append(outbox)
            return
        if not self._marked:
            self._wakeup.set()
        self._marked.append(outbox)

    def hold(self) -> None:
        self._holds += 1

    def release(self) -> None:
        while self._held and self._holds == 1:
            held, self._held = self._held, []
            for outbox in held:
                outbox.flush()
        self._holds = max(self._holds - 1, 0)

    async def run(self) -> None:
        while True:
            await self._wakeup.wait()
            while self._marked:
                turn, self._marked = self._marked[:TURN_FLUSHES], self._marked[TURN_FLUSHES:]
                for outbox in turn:
                    outbox.flush()
                if self._marked:
                    await trio.lowlevel.checkpoint()


def plain_socket(stream: object) -> int:
    """The file descriptor if the stream is a plain socket, else -1."""
    return stream.socket.fileno() if type(stream) is trio.SocketStream else -1


def send_nowait(stream: trio.abc.SendStream, data: bytes) -> bytes | None:
    """Send as much as possible without blocking. Return None if everything was sent.

    Otherwise the result must be given to `stream.send_all`, which also reports a broken
    connection. With TLS it may be empty, as the stream keeps what it has encrypted.
    """
    own: Callable[[bytes], bytes | None] | None = getattr(stream, "send_nowait", None)
    if own is not None:
        return own(data)
    try:
        if (fd := plain_socket(stream)) >= 0:
            return data[os.write(fd, data) :] or None
    except GONE:  # full or broken
        pass
    return data


async def receive(stream: trio.abc.ReceiveStream, max_bytes: int) -> bytes | bytearray:
    """Receive data, and save a syscall by reading a plain socket only when it is readable."""
    fd = plain_socket(stream)
    if fd < 0:
        return await stream.receive_some(max_bytes)
    while True:
        await trio.lowlevel.wait_readable(fd)
        try:
            return os.read(fd, max_bytes)
        except BlockingIOError:
            continue
