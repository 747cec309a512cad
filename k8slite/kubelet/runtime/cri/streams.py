"""Exec and attach over the streaming URLs of CRI: a SPDY client, and the cleanup of commands.

The runtime's streaming server listens on a loopback address of its own network namespace, which may
not be ours, so the connection is made there.

Runtimes do not stop a command when its client disconnects. `Executions` does: it finds the
command's process when it starts, and kills its session if the caller is cancelled.
"""

from __future__ import annotations

import json
import os
import signal
import socket
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import attrs
import trio

from k8slite.kubelet.runtime.interface import RuntimeFailure
from k8slite.kubelet.runtime.local.ports import socket_inside
from k8slite.kubelet.runtime.local.sessions import kill_session
from k8slite.kubelet.runtime.streams import Streams
from k8slite.streaming.bytes import ByteStream, HangUp, why
from k8slite.streaming.spdy_session import SpdySession, SpdyStream
from raftkv.base.nursery import open_background

HEAD_BYTES_MAX: Final = 16 * 1024
PROTOCOL: Final = "v4.channel.k8s.io"
BEGIN_SECONDS: Final = 10.0
POLL_SECONDS: Final = 0.01
KILL_SECONDS: Final = 1.0


async def run_stream(
    url: str,
    server: int,
    client: Streams,
    wants: Mapping[str, bool],
) -> int:
    """Connect the client's streams until the command has exited, and return its exit code.

    `server` is a process in the streaming server's network namespace. `wants` holds stdin, stdout,
    stderr, tty. Raises RuntimeFailure or HangUp.
    """
    names = ["error", *(name for name in ("stdin", "stdout", "stderr") if wants[name])]
    if wants["tty"]:
        names.append("resize")
    async with await _connect(url, server) as plain:
        stream = await _upgrade(plain, url)
        session = SpdySession(stream, client=True)
        async with open_background() as nursery:
            nursery.start_soon(session.run)
            streams = {name: await session.open({"streamtype": name}) for name in names}
            if "stdin" in streams:
                nursery.start_soon(_feed, client, streams["stdin"])
            if "resize" in streams:
                nursery.start_soon(_follow_size, client, streams["resize"])
            async with trio.open_nursery() as outputs:
                for name in ("stdout", "stderr"):
                    if name in streams:
                        outputs.start_soon(_show, client, streams[name], name)
            verdict = b""
            while data := await streams["error"].receive():
                verdict += data
            nursery.cancel_scope.cancel()
    return _exit_code(verdict)


async def _connect(url: str, server: int) -> trio.SocketStream:
    parts = urlsplit(url)
    # cri-dockerd names no scheme.
    if parts.scheme not in ("http", "") or not parts.hostname or not parts.port:
        raise RuntimeFailure(f"the runtime streams by {url!r}, which is not understood here")
    family = socket.AF_INET6 if ":" in parts.hostname else socket.AF_INET
    try:
        netns = f"/proc/{server}/ns/net"
        plain = await trio.to_thread.run_sync(socket_inside, netns, family)
        made = trio.socket.from_stdlib_socket(plain)
        try:
            await made.connect((parts.hostname, parts.port))
        except BaseException:
            made.close()
            raise
    except OSError as error:
        raise RuntimeFailure(f"the runtime's streaming server: {why(error)}") from None
    return trio.SocketStream(made)


async def _upgrade(plain: trio.SocketStream, url: str) -> ByteStream:
    """Upgrade the connection to SPDY. Raises RuntimeFailure."""
    parts = urlsplit(url)
    target = f"{parts.path}?{parts.query}" if parts.query else parts.path
    lines = (
        f"POST {target} HTTP/1.1",
        f"Host: {parts.netloc}",
        "Connection: Upgrade",
        "Upgrade: SPDY/3.1",
        f"X-Stream-Protocol-Version: {PROTOCOL}",
        "Content-Length: 0",
    )
    head = b""
    try:
        await plain.send_all("\r\n".join((*lines, "", "")).encode())
        while b"\r\n\r\n" not in head and len(head) < HEAD_BYTES_MAX:
            data = await plain.receive_some(HEAD_BYTES_MAX)
            if not data:
                break
            head += data
    except trio.BrokenResourceError as error:
        raise RuntimeFailure(f"the runtime's streaming server: {why(error)}") from None
    head, _, early = head.partition(b"\r\n\r\n")
    if b" 101 " not in head.partition(b"\r\n")[0]:
        words = early.decode(errors="replace").strip() or head.decode(errors="replace")
        raise RuntimeFailure(f"the runtime refuses to stream: {words}")
    return ByteStream.over(plain, early)


async def _feed(client: Streams, stream: SpdyStream) -> None:
    try:
        while data := await client.read_stdin():
            await stream.send(data)
        await stream.send_eof()
    except HangUp:  # the command has closed its input
        client.refuse_stdin()


async def _follow_size(client: Streams, stream: SpdyStream) -> None:
    try:
        while True:
            columns, rows = await client.next_size()
            await stream.send(json.dumps({"Width": columns, "Height": rows}).encode())
    except HangUp:
        return


async def _show(client: Streams, stream: SpdyStream, name: str) -> None:
    while data := await stream.receive():
        await client.write(name, data)


def _exit_code(verdict: bytes) -> int:
    """Return the exit code from the Status on the error channel.

    Raises RuntimeFailure if the command could not run.
    """
    if not verdict:
        return 0
    try:
        status: dict[str, Any] = json.loads(verdict)
    except ValueError:
        raise RuntimeFailure(verdict.decode(errors="replace").strip()) from None
    if status.get("status") == "Success":
        return 0
    for cause in (status.get("details") or {}).get("causes") or ():
        if cause.get("reason") == "ExitCode":
            return int(cause["message"])
    raise RuntimeFailure(str(status.get("message") or "the command did not run"))


@attrs.define
class Executions:
    """Commands that clients run in containers. They start one at a time, so that each new process
    can be matched with its client.
    """

    _turn: trio.Lock = attrs.field(factory=trio.Lock)

    async def run(
        self,
        first: int,
        open_url: Callable[[], Awaitable[str]],
        server: int,
        client: Streams,
        wants: Mapping[str, bool],
    ) -> int:
        """Run an exec session with `run_stream`, and clean up if it is interrupted.

        `first` is the container's init process. If the caller is cancelled or the client
        disconnects, the command's session is killed.
        """
        begins = trio.Event()
        over = trio.Event()
        leader = 0

        async def note() -> None:
            """Find the command's process, even if the client has disconnected meanwhile."""
            nonlocal leader
            async with self._turn:
                before = _commands_in(first)
                begins.set()
                with trio.CancelScope(shield=True, deadline=trio.current_time() + BEGIN_SECONDS):
                    while not leader and not over.is_set():
                        leader = min(_commands_in(first) - before, default=0)
                        await trio.sleep(POLL_SECONDS)

        try:
            async with open_background() as nursery:
                nursery.start_soon(note)
                await begins.wait()
                code = await run_stream(await open_url(), server, client, wants)
                over.set()
                return code
        finally:
            if leader and not over.is_set():
                with trio.CancelScope(shield=True), trio.move_on_after(KILL_SECONDS):
                    while kill_session(leader, signal.SIGKILL):
                        await trio.sleep(POLL_SECONDS)


def _commands_in(first: int) -> set[int]:
    """Return the processes that a container's shim has started in it, without the first one."""
    group = _read(first, "cgroup")
    shim = _parent(first)
    return {
        pid
        for pid in map(int, filter(str.isdigit, os.listdir("/proc")))
        if pid != first and shim and _parent(pid) == shim and _read(pid, "cgroup") == group
    }


def _read(pid: int, name: str) -> bytes:
    try:
        return Path(f"/proc/{pid}/{name}").read_bytes()
    except OSError:
        return b""


def _parent(pid: int) -> int:
    """Return the parent's pid, or 0 if the process does not exist or is a zombie."""
    fields = _read(pid, "stat").rpartition(b")")[2].split()
    return int(fields[1]) if len(fields) > 1 and fields[0] not in (b"Z", b"X") else 0
