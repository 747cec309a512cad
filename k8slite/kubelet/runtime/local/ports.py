"""Connections to ports of a pod, from inside its network namespace."""

from __future__ import annotations

import os
import socket

import trio

from k8slite.streaming.bytes import why
from raftkv.base.linux.syscalls import CLONE_NEWNET, checked, libc


def _enter(namespace: int) -> None:
    checked(libc.setns(namespace, CLONE_NEWNET), "enter the pod's network namespace")


def socket_inside(
    netns: str, family: socket.AddressFamily, kind: int = socket.SOCK_STREAM
) -> socket.socket:
    """Create a socket in the network namespace `netns`. It stays there, whichever thread uses it.
    Raises OSError.
    """
    own = os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    try:
        theirs = os.open(netns, os.O_RDONLY | os.O_CLOEXEC)
        try:
            _enter(theirs)
        finally:
            os.close(theirs)
        try:
            return socket.socket(family, kind | socket.SOCK_CLOEXEC)
        finally:
            _enter(own)
    finally:
        os.close(own)


async def connect(host: str, port: int) -> trio.abc.Stream:
    """Open a TCP connection. Raises OSError with a user-facing message."""
    try:
        return await trio.open_tcp_stream(host, port)
    except OSError as error:
        raise OSError(f"failed to connect to {host}:{port}: {why(error)}") from None


async def connect_inside(pid: int, port: int, host: str = "") -> trio.abc.Stream:
    """Connect to `host` or localhost in the network namespace of a process. Raises OSError."""
    return await connect_in_namespace(f"/proc/{pid}/ns/net", port, host)


async def connect_in_namespace(netns: str, port: int, host: str = "") -> trio.abc.Stream:
    """Connect to `host` or localhost in the network namespace at this path. Raises OSError."""
    first: OSError | None = None
    for address in [host] if host else ["127.0.0.1", "::1"]:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        try:
            plain = await trio.to_thread.run_sync(socket_inside, netns, family)
            made = trio.socket.from_stdlib_socket(plain)
            try:
                await made.connect((address, port))
            except BaseException:
                made.close()
                raise
            return trio.SocketStream(made)
        except OSError as error:
            first = first or error
    assert first is not None, "all addresses have failed"
    place = f"{host or 'localhost'}:{port}"
    raise OSError(
        f"failed to connect to {place} inside the pod's namespace: {why(first)}"
    ) from None
