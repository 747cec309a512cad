"""Reads many sockets in one task, which is woken once for all that have data.

Owns: an epoll set, which trio waits for, with the sockets that are being read. A socket is
not read while its owner pauses, and other tasks run between rounds.

With a task for each connection, waking the tasks would cost more than handling their data.
"""

from __future__ import annotations

import os
import select
from collections.abc import Callable
from typing import Final

import attrs
import outcome
import trio

from raftkv.base.direct_polling import delegated, poll_until
from raftkv.base.pipe import PipeEnd
from raftkv.base.streams import Flusher, plain_socket
from raftkv.base.tls import TlsStream, has_hung_up

CHUNK_BYTES: Final = (
    64 * 1024
)  # larger reads would allocate and free memory by a system call each time
TURN_READS: Final = 32

Take = Callable[[bytes | bytearray], bool]
"""Takes received data. Returns whether to continue. Its exceptions end the reading."""


@attrs.frozen(eq=False, slots=True)
class Reading:
    """A socket that is being read: the task waiting in `feed`, and the receiver of its data."""

    task: trio.lowlevel.Task
    take: Take


class Poller:
    """Reads many sockets in one task. `feed` works only while `run` is running."""

    def __init__(self, flusher: Flusher | None = None) -> None:
        """Create a poller that flushes `flusher` after each round of reads, waking no task."""
        self._flusher = flusher
        self._epoll = select.epoll()
        self._readings: dict[int, Reading] = {}

    async def run(self) -> None:
        """Run until cancelled. The poller cannot be used again."""
        with self._epoll, delegated(self._epoll.fileno(), self._read_ready):
            while True:
                await trio.lowlevel.wait_readable(self._epoll.fileno())
                self._read_ready()
                poll_until(lambda: False)  # A follower that forwards reads needs no other task.

    def _read_ready(self) -> None:
        if self._flusher is not None:
            self._flusher.hold()
        for fd, events in self._epoll.poll(0, TURN_READS):
            reading = self._readings.get(fd)
            if reading is not None:  # None: cancelled in this round
                self._read(fd, reading, events)
        if self._flusher is not None:
            self._flusher.release()

    def _read(self, fd: int, reading: Reading, events: int) -> None:
        result: outcome.Outcome[bool]
        try:
            data = b"" if events & select.EPOLLRDHUP else os.read(fd, CHUNK_BYTES)
            if data and reading.take(data):
                return
            result = outcome.Value(bool(data))
        except BlockingIOError:
            return
        except Exception as error:
            result = outcome.Error(error)
        self._forget(fd)
        trio.lowlevel.reschedule(reading.task, result)

    def _forget(self, fd: int) -> None:
        del self._readings[fd]
        self._epoll.unregister(fd)

    async def feed(
        self, stream: trio.abc.ReceiveStream, take: Take, *, drops_abandoned: bool = False
    ) -> bool:
        """Pass received data to `take`. Returns True when it pauses, False at the stream's end.

        With `drops_abandoned`, a TLS socket ends as soon as its peer has closed it, and unread data
        is dropped. Raises exceptions of the stream and of `take`.
        """
        if isinstance(stream, PipeEnd):
            return await stream.feed(take)
        if isinstance(stream, TlsStream):
            await stream.do_handshake()
            if stream.fileno() >= 0:
                return await self._feed_decrypted(stream, take, drops_abandoned)
        fd = plain_socket(stream)
        if fd < 0:
            while data := await stream.receive_some(CHUNK_BYTES):
                if not take(data):
                    return True
            return False
        return await self._feed_socket(fd, take)

    async def _feed_decrypted(self, stream: TlsStream, take: Take, drops_abandoned: bool) -> bool:
        if drops_abandoned and has_hung_up(stream.fileno()):
            return False
        events = select.EPOLLIN | (select.EPOLLRDHUP if drops_abandoned else 0)
        paused = False

        def take_encrypted(received: bytes | bytearray) -> bool:
            nonlocal paused
            if data := stream.decrypt(received):
                paused = not take(data)
            return not (paused or stream.ended)

        if take_encrypted(b""):  # data may have arrived together with the handshake
            await self._feed_socket(stream.fileno(), take_encrypted, events)
        return paused

    async def _feed_socket(self, fd: int, take: Take, events: int = select.EPOLLIN) -> bool:
        def abort(_: object) -> trio.lowlevel.Abort:
            self._forget(fd)
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.checkpoint_if_cancelled()
        self._readings[fd] = Reading(trio.lowlevel.current_task(), take)
        self._epoll.register(fd, events)
        paused: bool = await trio.lowlevel.wait_task_rescheduled(abort)
        return paused
