"""The supervisor's connection to the zygote and to the processes forked from it.

Owns the zygote process, and reports the exits of forked processes to the waiting tasks. If the
zygote dies, all processes forked from it are killed (see `zygote.py`). `run` then returns, and a
new link must be created.
"""

from __future__ import annotations

import array
import contextlib
import io
import json
import os
import socket
from collections.abc import Sequence
from typing import Any, Final, TypeVar

import attrs
import trio

from k8slite.cluster.control_socket.messages import Request, as_line, from_json, to_json
from k8slite.cluster.processes.forking import Process
from k8slite.cluster.processes.protocol import Reply, Spawn
from k8slite.cluster.processes.zygote import CREDENTIALS, PACKET_BYTES

T = TypeVar("T")

LINE_BYTES_MAX: Final = 1 << 20
SIGKILLED: Final = -9


class LinkLost(Exception):
    """The zygote has died, and with it all processes forked from it."""


class Spawned:
    """A forked process and the channel to it."""

    def __init__(self, pid: int, channel: trio.SocketStream) -> None:
        self.pid = pid
        self.ended = trio.Event()
        self.code: int | None = None
        self.error = ""
        """The error that the process reported before it ended."""
        self.error_pipe: int | None = None
        self._channel = channel
        self._buffer = b""
        self._answers: dict[int, Reply | None] = {}
        self._sending = trio.Lock()
        self._heard = trio.Event()
        self._questions = 0
        self._gone = False

    def end(self, code: int) -> None:
        if self.error_pipe is not None:
            with contextlib.suppress(BlockingIOError):
                self.error = os.read(self.error_pipe, PACKET_BYTES).decode(errors="replace")
            os.close(self.error_pipe)
            self.error_pipe = None
        self.code = code
        self.ended.set()

    async def next_line(self) -> dict[str, Any] | None:
        """Receive the component's next message, or None if the channel is closed."""
        while b"\n" not in self._buffer:
            try:
                chunk = await self._channel.receive_some(65536)
            except (trio.BrokenResourceError, trio.ClosedResourceError):
                return None
            if not chunk:
                return None
            self._buffer += chunk
            assert len(self._buffer) < LINE_BYTES_MAX, "a component's status is small"
        line, self._buffer = self._buffer.split(b"\n", 1)
        answer: dict[str, Any] = json.loads(line)
        return answer

    async def listen(self) -> None:
        """Receive replies until the process has ended."""
        while (line := await self.next_line()) is not None:
            reply = from_json(Reply, line)
            if reply.sequence in self._answers:  # else its caller has given up
                self._answers[reply.sequence] = reply
                self._wake()
        self._gone = True
        self._wake()

    def _wake(self) -> None:
        heard, self._heard = self._heard, trio.Event()
        heard.set()

    async def tell(self, message: Request[None]) -> None:
        """Send a message that needs no response. Ignored if the process has ended."""
        with contextlib.suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            await self._send(message)

    async def _send(self, message: object) -> None:
        async with self._sending:
            await self._channel.send_all(as_line(message))

    async def ask(self, request: Request[T]) -> T | None:
        """Send a request to the component and return its answer, or None if it exits.

        Callers must set a timeout, because the component may be paused.
        """
        self._questions += 1
        number = self._questions
        self._answers[number] = None
        try:
            await self._send({**to_json(request), "sequence": number})
            while self._answers[number] is None and not self._gone:
                await self._heard.wait()
            reply = self._answers[number]
            return None if reply is None else request.read_answer(reply.answer)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            return None
        finally:
            del self._answers[number]

    async def aclose(self) -> None:
        """Close the channel, after which a component shuts down."""
        await trio.aclose_forcefully(self._channel)


def _pid_of(ancillary: list[tuple[int, int, bytes]]) -> int:
    """The pid that a packet is about, as seen by this process; 0 if it has none."""
    for level, kind, data in ancillary:
        if (level, kind) == (socket.SOL_SOCKET, socket.SCM_CREDENTIALS):
            pid: int = CREDENTIALS.unpack(data)[0]
            return pid
    return 0


@attrs.define
class _Waiter:
    channel: trio.SocketStream
    error_pipe: int
    answered: trio.Event = attrs.field(factory=trio.Event)
    spawned: Spawned | None = None


class Link:
    """The connection to a zygote that `launch.start_zygote` started. `run` must be running."""

    def __init__(self, process: Process, sock: socket.socket) -> None:
        self._process = process
        self._socket = trio.socket.from_stdlib_socket(sock)
        self._waiters: list[_Waiter] = []
        self._spawned: dict[int, Spawned] = {}
        self._turn = trio.Lock()

    @property
    def pid(self) -> int:
        return self._process.pid

    async def run(self) -> None:
        """Receive messages of the zygote until it has ended."""
        try:
            room = socket.CMSG_SPACE(CREDENTIALS.size)
            while True:
                data, ancillary, _, _ = await self._socket.recvmsg(PACKET_BYTES, room)
                if not data:
                    break
                message = json.loads(data)
                if "started" in message:
                    waiter = self._waiters.pop(0)
                    pid = message["pid"]
                    ours = _pid_of(ancillary) or pid
                    waiter.spawned = self._spawned[pid] = Spawned(ours, waiter.channel)
                    waiter.spawned.error_pipe = waiter.error_pipe
                    waiter.answered.set()
                else:
                    spawned = self._spawned.pop(message["ended"], None)
                    if spawned is not None:
                        spawned.end(message["code"])
        except ConnectionResetError:
            pass
        finally:
            for waiter in self._waiters:
                waiter.answered.set()
            for spawned in self._spawned.values():
                spawned.end(SIGKILLED)
            self._spawned.clear()

    async def spawn(self, request: Spawn, listeners: Sequence[int] = ()) -> Spawned:
        """Fork a process. Raises LinkLost."""
        ours, theirs = socket.socketpair()
        channel = trio.SocketStream(trio.socket.from_stdlib_socket(ours))
        message = attrs.evolve(request, has_error_pipe=True)
        reader, writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        waiter = _Waiter(channel, reader)
        with theirs, io.FileIO(writer, "w"), trio.CancelScope(shield=True):  # lose no process
            fds = array.array("i", [theirs.fileno(), *listeners, writer])
            rights = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, fds)]
            async with self._turn:
                self._waiters.append(waiter)
                try:
                    await self._socket.sendmsg([as_line(message)], rights)
                except OSError:
                    self._waiters.remove(waiter)
                    waiter.answered.set()
            await waiter.answered.wait()
        if waiter.spawned is None:
            ours.close()
            os.close(reader)
            raise LinkLost
        return waiter.spawned

    def close(self) -> None:
        """Kill the zygote, and with it all processes forked from it."""
        self._socket.close()
        self._process.kill()
        self._process.wait()
