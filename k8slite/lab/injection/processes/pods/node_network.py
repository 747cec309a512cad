"""Applies faults to the packets of pods, in the network namespaces of their nodes."""

from __future__ import annotations

import contextlib
import heapq
import itertools
import math
import socket
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

import trio

from k8slite.lab.injection.processes.pods import packets
from k8slite.lab.injection.processes.pods.packet_hooks import PacketHooks
from k8slite.lab.injection.processes.pods.packet_queue import PacketQueue, verdict
from k8slite.lab.injection.processes.pods.traffic import (
    MARK,
    QUEUES,
    Filter,
    Traffic,
    points_of,
    queue_rules,
)
from k8slite.network import namespaces
from k8slite.network.addresses import namespace_name

REMEDY: Final = "if the kernel lacks NFQUEUE, run `sudo modprobe -a nfnetlink_queue xt_NFQUEUE`"


class NodeNetworks:
    """Keeps a queue and its rules on each node whose pods are affected, and only there."""

    def __init__(self, cluster: str, traffic: Traffic, nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._traffic = traffic
        self._nursery = nursery
        self._nodes: dict[str, _Node] = {}

    async def apply(
        self, filters: Sequence[Filter], local: Mapping[str, Collection[bytes]]
    ) -> None:
        """Replace all filters. `local` has the addresses of each node's pods. Raises OSError."""
        self._traffic.set_filters(filters)
        errors = []
        for name in sorted({*local, *self._nodes}):
            try:
                await self._update(name, filters, local.get(name, ()))
            except OSError as error:
                errors.append(f"cannot intercept the packets of {name} ({error}); {REMEDY}")
        if errors:
            raise OSError(errors[0])

    async def _update(self, name: str, filters: Sequence[Filter], local: Collection[bytes]) -> None:
        netns = namespace_name(self._cluster, name)
        exists = netns in namespaces.names()
        rules = queue_rules(filters, local) if exists else []
        if name not in self._nodes:
            if not rules:
                return
            self._nodes[name] = _Node(namespaces.path_of(netns), self._traffic)
            self._nursery.start_soon(self._nodes[name].run)
        node = self._nodes[name]
        node.local = local
        node.release_healed()
        try:
            if exists:
                await trio.to_thread.run_sync(node.hooks.write, rules)
        finally:
            if not rules:
                self._nodes.pop(name).close()


class _Judged(NamedTuple):
    """A packet whose verdict is sent when it is due."""

    due: float
    order: int
    held_by: frozenset[int]
    verdict: bytes
    replacement: bytes


class _Node:
    def __init__(self, netns: str, traffic: Traffic) -> None:
        self.local: Collection[bytes] = ()
        self._netns = netns
        self._traffic = traffic
        self.hooks = PacketHooks(netns)
        self._held: list[_Judged] = []
        """The delayed packets, as a heap by the time at which they are due."""
        self._order = itertools.count()
        self._running = trio.CancelScope()
        with namespaces.inside(netns):
            self._queue = PacketQueue(QUEUES)

    async def run(self) -> None:
        """Judge packets until `close`."""
        with self._queue.socket, self._running:
            while True:
                with trio.move_on_at(self._held[0].due if self._held else math.inf):
                    await trio.lowlevel.wait_readable(self._queue.socket)
                self._judge_arrived()
                now = trio.current_time()
                due = []
                while self._held and self._held[0].due <= now:
                    due.append(heapq.heappop(self._held))
                self._release(due)

    def _judge_arrived(self) -> None:
        now = trio.current_time()
        for queued in self._queue.receive():
            packet = packets.parse(queued.data, queued.size)
            points = points_of(queued.hook, queued.queue)
            delay, held_by, replacement = self._traffic.judge(packet, points, self.local, now)
            message = verdict(queued, accept=delay is not None and not replacement)
            due = now + (delay or 0.0)
            heapq.heappush(
                self._held, _Judged(due, next(self._order), held_by, message, replacement)
            )

    def _release(self, judged: Sequence[_Judged]) -> None:
        self._queue.send([each.verdict for each in judged])
        for each in judged:
            if each.replacement:
                with contextlib.suppress(OSError):  # the pod or its node is gone
                    self._send(each.replacement)

    def _send(self, data: bytes) -> None:
        """Send a whole IP packet. In a user namespace, a verdict may not change the queued one."""
        destination = packets.parse(data, len(data)).destination
        family = socket.AF_INET if len(destination) == 4 else socket.AF_INET6
        with namespaces.inside(self._netns):
            raw = socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_RAW)
        with raw:
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, MARK)
            raw.sendto(data, socket.MSG_DONTWAIT, (socket.inet_ntop(family, destination), 0))

    def release_healed(self) -> None:
        """Release the packets whose faults have all ended."""
        ids = self._traffic.ids
        if healed := sorted(each for each in self._held if ids.isdisjoint(each.held_by)):
            self._held = sorted(each for each in self._held if not ids.isdisjoint(each.held_by))
            self._release(healed)

    def close(self) -> None:
        """Release every packet, and stop."""
        held, self._held = self._held, []
        self._release(sorted(held))
        self._queue.send([verdict(queued, accept=True) for queued in self._queue.receive()])
        self.hooks.close()
        self._running.cancel()
