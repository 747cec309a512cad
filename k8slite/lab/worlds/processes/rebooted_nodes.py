"""Keeps a load away from rebooted nodes until they can reach its target again.

A reboot removes a node's rules for Services, and its network add-on's routes. Requests from that
node would fail through no fault of the software under test, and no real client runs there so early.
"""

from __future__ import annotations

import contextlib
import itertools
import socket
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import attrs

from k8slite.cluster.nodes.hosts import isolated_host_of
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from raftkv.base.host import Address

TRIAL_SECONDS: Final = 0.5
SUCCESSES: Final = 3
"""How many connections in a row must succeed, since a Service has pods on several nodes."""
LOOK_SECONDS: Final = 0.02
"""How long an answer of `live_boot` is reused, since it costs system calls."""

_Boot = tuple[int, int]


@attrs.define
class _Trial:
    sock: socket.socket
    began: float


class RebootedNodes:
    """Tries connections from rebooted nodes, without ever waiting for one.

    `reboots` counts the reboots that faults have caused, and `new_socket` makes a socket on a node.
    `live_boot` reveals those that a node's agents ask for, as `IsolatedHost.live_boot` does.
    """

    def __init__(
        self,
        reboots: Mapping[str, int],
        new_socket: Callable[[str, Address], socket.socket],
        live_boot: Callable[[str], int | None],
    ) -> None:
        self._reboots, self._new_socket = reboots, new_socket
        self._live_boot = live_boot
        self._seen: dict[str, tuple[float, int | None]] = {}
        self._recovered: dict[str, _Boot] = {}
        self._successes = Counter[tuple[str, _Boot]]()
        self._trials: dict[str, _Trial] = {}
        self._turns = itertools.count()

    def next_node(self, nodes: Sequence[str], address: Address, now: float) -> str:
        """Return the usable node whose turn it is. If none is usable, all take turns."""
        for node in nodes:
            # Note each node's first boot at once, or a reboot before its turn would go unseen.
            if node not in self._recovered:
                self.is_usable(node, address, now)
        for _ in nodes:
            node = nodes[next(self._turns) % len(nodes)]
            if self.is_usable(node, address, now):
                return node
        return nodes[next(self._turns) % len(nodes)]

    def is_usable(self, node: str, address: Address, now: float) -> bool:
        """Return whether requests may come from a node that no fault affects now."""
        if node not in self._seen or now >= self._seen[node][0] + LOOK_SECONDS:
            self._seen[node] = now, self._live_boot(node)
        live = self._seen[node][1]
        if live is None:
            return False
        boot = self._reboots.get(node, 0), live
        if self._recovered.setdefault(node, (0, live)) == boot:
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


def live_boots(spec: ClusterSpec, layout: Layout) -> Callable[[str], int | None]:
    """Return the `live_boot` of a cluster. Nodes that are not isolated reboot only by faults."""
    numbers = spec.node_numbers if spec.isolated_nodes else ()
    hosts = {spec.node_name(n): isolated_host_of(spec, layout, n) for n in numbers}
    return lambda node: hosts[node].live_boot() if node in hosts else 0


def _is_connected(sock: socket.socket) -> bool:
    with contextlib.suppress(OSError):
        return bool(sock.getpeername())
    return False
