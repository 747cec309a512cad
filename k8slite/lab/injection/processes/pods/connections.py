"""Finds the TCP connections of other processes, and resets them. Everything here blocks.

A copy of a process's socket, from pidfd_getfd(2), is the same socket. That works in any network
namespace, and needs no option of the kernel.
"""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import os
import socket
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from k8slite.lab.injection.processes.faulty_net import abort
from raftkv.base.linux.exiting import exiting_as_gone
from raftkv.base.linux.syscalls import SYS_PIDFD_GETFD, SYS_PIDFD_OPEN, syscall

GONE: Final = (errno.ESRCH, errno.ENOENT, errno.EBADF, errno.ENOTSOCK, errno.ENOTCONN, errno.EINVAL)
"""The errors for a process that has ended, or a descriptor that is no longer a connection."""


class Endpoint(NamedTuple):
    """A packed address and a port."""

    address: bytes
    port: int


class Connection(NamedTuple):
    """An established connection, and a process that has it open."""

    pid: int
    fd: int
    local: Endpoint
    remote: Endpoint


def connections_of(pids: Iterable[int]) -> list[Connection]:
    """The connections of these processes with others than themselves. Raises OSError."""
    found: dict[tuple[Endpoint, Endpoint], Connection] = {}
    for pid in pids:
        for fd in _socket_numbers(pid):
            with _unless_gone(pid), _copy_of(pid, fd) as sock:
                if ends := _ends_of(sock):
                    found[ends] = Connection(pid, fd, *ends)
    return [each for each in found.values() if (each.remote, each.local) not in found]


def reset(connection: Connection) -> bool:
    """Reset both ends of a connection. Returns whether it was still open. Raises OSError."""
    with _unless_gone(connection.pid), _copy_of(connection.pid, connection.fd) as sock:
        if _ends_of(sock) == (connection.local, connection.remote):
            return abort(sock)
    return False


def _socket_numbers(pid: int) -> list[int]:
    found = []
    with _unless_gone(pid):
        for name in os.listdir(f"/proc/{pid}/fd"):
            with _unless_gone(pid):
                if os.readlink(f"/proc/{pid}/fd/{name}").startswith("socket:"):
                    found.append(int(name))
    return found


@contextlib.contextmanager
def _unless_gone(pid: int) -> Iterator[None]:
    try:
        with exiting_as_gone(pid):
            yield
    except OSError as error:
        if error.errno not in GONE:
            raise


@contextlib.contextmanager
def _copy_of(pid: int, fd: int) -> Iterator[socket.socket]:
    with contextlib.ExitStack() as stack:
        stack.callback(os.close, process := syscall(SYS_PIDFD_OPEN, pid, 0))
        stack.callback(os.close, copy := syscall(SYS_PIDFD_GETFD, process, fd, 0))
        sock = socket.socket(fileno=copy)
        stack.callback(sock.detach)
        yield sock


def _ends_of(sock: socket.socket) -> tuple[Endpoint, Endpoint] | None:
    """The local and the remote end; None if it is not TCP. Raises OSError without a peer."""
    if sock.family not in (socket.AF_INET, socket.AF_INET6) or sock.type != socket.SOCK_STREAM:
        return None
    return _endpoint(sock.getsockname()), _endpoint(sock.getpeername())


def _endpoint(name: Any) -> Endpoint:
    address = ipaddress.ip_address(name[0])
    # A server that listens on [::] sees its IPv4 clients so.
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return Endpoint((mapped or address).packed, name[1])
