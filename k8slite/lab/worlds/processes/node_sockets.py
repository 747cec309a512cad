"""Creates sockets in node network namespaces, so that loads reach Services as nodes do.

A non-root user can enter those networks only from within the cluster's user namespace, which a
process with threads cannot join. So a child process makes the sockets and passes them over.
"""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from typing import Final

from raftkv.base.linux.syscalls import checked, libc
from raftkv.base.python import module_command

BATCH: Final = 16
ANSWER_SECONDS: Final = 30.0
NETLINK_NETFILTER: Final = 12
CONNTRACK_NEW: Final = 1
"""The multicast group of the events about new connections."""


class NodeSockets:
    """Unconnected TCP sockets, by the position of their node."""

    def __init__(self, channel: socket.socket) -> None:
        self._channel = channel
        self._spare: dict[bytes, list[int]] = {}

    def take(self, node: int, family: int) -> socket.socket:
        """A new socket on a node. Blocks only while the child makes a batch. Raises OSError."""
        request = bytes((node, family))
        if not self._spare.get(request):
            self._channel.send(request)
            problem, descriptors, _, _ = socket.recv_fds(self._channel, 1024, BATCH)
            if not descriptors:
                raise OSError(f"no socket on a node: {problem.decode() or 'the helper has ended'}")
            self._spare[request] = list(descriptors)
        return socket.socket(family, socket.SOCK_STREAM, 0, self._spare[request].pop())

    def conntrack(self, node: int, *, events: bool = False) -> socket.socket | None:
        """A socket for a node's conntrack requests or events, if it has any. Raises OSError."""
        self._channel.send(bytes((node, socket.AF_NETLINK, CONNTRACK_NEW if events else 0)))
        _, descriptors, _, _ = socket.recv_fds(self._channel, 1024, 1)
        if not descriptors:
            return None
        sock = socket.socket(fileno=descriptors[0])
        sock.setblocking(False)
        return sock

    def close(self) -> None:
        self._channel.close()
        for descriptors in self._spare.values():
            for descriptor in descriptors:
                os.close(descriptor)


@contextlib.contextmanager
def open_node_sockets(pids: Sequence[int]) -> Iterator[NodeSockets]:
    """Run the child that makes sockets in the networks of `pids`, one process on each node."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ours.settimeout(ANSWER_SECONDS)
    with contextlib.closing(NodeSockets(ours)) as sockets:
        with theirs:
            command = module_command(__name__, *map(str, pids))
            child = subprocess.Popen(command, stdin=theirs.fileno(), start_new_session=True)
        try:
            yield sockets
        finally:
            child.kill()
            child.wait()


def _serve(channel: socket.socket, pids: Sequence[str]) -> None:
    networks = [os.open(f"/proc/{pid}/ns/net", os.O_RDONLY) for pid in pids]
    users = f"/proc/{pids[0]}/ns/user"
    if not os.path.samefile(users, "/proc/self/ns/user"):
        checked(libc.setns(os.open(users, os.O_RDONLY), 0))
    while request := channel.recv(3):
        node, family = request[:2]
        checked(libc.setns(networks[node], 0))
        if family == socket.AF_NETLINK:
            _send_conntrack_socket(channel, request[2])
            continue
        with contextlib.ExitStack() as stack:
            made = [stack.enter_context(socket.socket(family)) for _ in range(BATCH)]
            socket.send_fds(channel, [b"."], [each.fileno() for each in made])


def _send_conntrack_socket(channel: socket.socket, groups: int) -> None:
    """Open it here, because that needs CAP_NET_ADMIN in the cluster's user namespace."""
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) as sock:
            sock.bind((0, groups))
            socket.send_fds(channel, [b"."], [sock.fileno()])
    except OSError as error:  # requests still work, but their pods are unknown
        channel.send(str(error).encode())


if __name__ == "__main__":
    with socket.socket(fileno=0) as parent, contextlib.suppress(OSError):
        try:
            _serve(parent, sys.argv[1:])
        except OSError as error:
            while True:  # until the parent is gone
                parent.send(str(error).encode())
                parent.recv(2)
