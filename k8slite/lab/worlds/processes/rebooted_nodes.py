"""Keeps a load away from rebooted nodes until they can reach its target again.

A reboot removes a node's rules for Services, and its network add-on's routes. Requests from that
node would fail through no fault of the software under test, and no real client runs there so early.
"""

from __future__ import annotations

import contextlib
import socket
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final

import attrs

from raftkv.base.host import Address

TRIAL_SECONDS: Final = 0.5
SUCCESSES: Final = 3
"""How many connections in a row must succeed, since a Service has pods on several nodes."""


@attrs.define
class _Trial:
    sock: socket.socket
    began: float


class RebootedNodes:
    """Tries connections from rebooted nodes, without ever waiting for one.

    `reboots` counts each node's reboots, and `new_socket` makes a socket on a node.
    """

    def __init__(
        self, reboots: Mapping[str, int], new_socket: Callable[[str, Address], socket.socket]
    ) -> None:
        self._reboots, self._new_socket = reboots, new_socket
        self._recovered: dict[str, int] = {}
        self._successes = Counter[tuple[str, int]]()
        self._trials: dict[str, _Trial] = {}

    def is_usable(self, node: str, address: Address, now: float) -> bool:
        """Return whether requests may come from a node that no fault affects now."""
        boot = self._reboots.get(node, 0)
        if self._recovered.get(node, 0) == boot:
            return True
        if trial := self._trials.get(node):
            is_connected = _is_connected(trial.sock)
            if not is_connected and now < trial.began + TRIAL_SECONDS:
                return False
            self._trials.pop(node).sock.close()
            self._successes[node, boot] = self._successes[node, boot] + 1 if is_connected else 0
        if self._successes[node, boot] >= SUCCESSES:
            self._recovered[node] = boot
            return True
        self._trials[node] = trial = _Trial(self._new_socket(node, address), now)
        trial.sock.setblocking(False)
        trial.sock.connect_ex((address.host, address.port))
        return False

    def close(self) -> None:
        for trial in self._trials.values():
            trial.sock.close()


def _is_connected(sock: socket.socket) -> bool:
    with contextlib.suppress(OSError):
        return bool(sock.getpeername())
    return False
