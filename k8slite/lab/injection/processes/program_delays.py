"""Delays the packets of a real etcd member, from its monitor. Not every kernel has netem.

Each member delays what it sends. It also delays what its API server sends, which has nobody else
to do that.
"""

from __future__ import annotations

import logging
import math
import random
import socket
import subprocess
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

import trio

from k8slite.cluster.settings.spec import CONTROL_ROLES
from k8slite.cluster.upstream.addresses import private_address
from k8slite.lab.injection.processes.pods.packet_queue import PacketQueue, Queued, verdict
from raftkv.base.linux.netns import NetnsThread

log = logging.getLogger(__name__)

QUEUES: Final = {"to": 0, "from": 1}
RULES: Final = f"""\
*mangle
-A OUTPUT ! -o lo -j NFQUEUE --queue-num {QUEUES["to"]} --queue-bypass
-A INPUT ! -i lo -j NFQUEUE --queue-num {QUEUES["from"]} --queue-bypass
COMMIT
"""
"""They stay after the fault, and have no effect while nobody reads the queues."""
SOURCE = slice(12, 16)
DESTINATION = slice(16, 20)

Delays = dict[tuple[int, bytes], tuple[str, float, float]]
"""By queue and the peer's IP address: the name of the counter, the delay and the jitter."""


def delays_in(links: Mapping[str, Mapping[str, Any]]) -> Delays:
    """Select the delays that a member applies from the argument of `FaultyNet.set_links` (pure)."""
    delays: Delays = {}
    for peer, link in links.items():
        role, _, number = peer.rpartition("-")
        if role not in CONTROL_ROLES:
            continue
        address = socket.inet_aton(private_address(role, int(number)))
        for direction in ("to",) if role == "raftkv" else QUEUES:
            delay, jitter, *_ = link.get(direction, (0, 0))
            if delay or jitter:
                delays[QUEUES[direction], address] = f"{direction} {peer}", delay, jitter
    return delays


class ProgramDelays:
    """The delays in the network namespace at the path `netns`."""

    def __init__(self, netns: str, nursery: trio.Nursery) -> None:
        self.counters: Counter[str] = Counter()
        """The delayed bytes, under the names of `FaultyNet.counters`."""
        self._netns = netns
        self._nursery = nursery
        self._delays: Delays = {}
        self._queue: PacketQueue | None = None
        self._held: list[tuple[float, Queued]] = []
        self._waiting = trio.CancelScope()

    def set_links(self, links: Mapping[str, Mapping[str, Any]]) -> None:
        self._delays = delays_in(links)
        self._waiting.cancel()
        if self._delays and self._queue is None:
            try:
                self._queue = NetnsThread(self._netns).call(_intercept)
            except (OSError, subprocess.CalledProcessError) as error:
                # The fault then has no evidence, which makes the run inconclusive.
                log.error("cannot delay packets, which needs the kernel's NFQUEUE: %s", error)
            else:
                self._nursery.start_soon(self._run, self._queue)

    async def _run(self, queue: PacketQueue) -> None:
        with queue.socket:
            while self._delays:
                due = min((due for due, _ in self._held), default=math.inf)
                with trio.move_on_at(due) as self._waiting:
                    await trio.lowlevel.wait_readable(queue.socket)
                self._held += [(self._due(packet), packet) for packet in queue.receive()]
                self._release(queue)
            self._queue = None

    def _due(self, packet: Queued) -> float:
        if (found := self._delays.get(_link_of(packet))) is None:
            return 0.0
        counter, delay, jitter = found
        self.counters[counter] += packet.size
        return trio.current_time() + delay + random.uniform(-jitter, jitter)

    def _release(self, queue: PacketQueue) -> None:
        """Let packets pass that are due, or whose fault has ended."""
        now = trio.current_time()
        held = self._held
        self._held = []
        verdicts = []
        for due, packet in held:
            if due > now and _link_of(packet) in self._delays:
                self._held.append((due, packet))
            else:
                verdicts.append(verdict(packet, accept=True))
        queue.send(verdicts)


def _link_of(packet: Queued) -> tuple[int, bytes]:
    return packet.queue, packet.data[DESTINATION if packet.queue == QUEUES["to"] else SOURCE]


def _intercept() -> PacketQueue:
    subprocess.run(["iptables-restore", "--wait"], input=RULES, text=True, check=True)
    return PacketQueue(QUEUES.values())
