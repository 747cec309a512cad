"""Applies faults in the relays of Services, for pods that are plain processes.

Such pods use the machine's loopback interface, which a non-root user cannot filter. But each
connection through a Service is relayed by a proxy. There a chunk of data stands for a packet, and
one that is dropped is tried again later, as TCP would.
"""

from __future__ import annotations

import contextlib
import math
import random
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Request
from k8slite.lab.faults.pod_faults import PodFault
from k8slite.lab.injection.processes.pods.packets import Packet, packed
from k8slite.lab.injection.processes.pods.traffic import Filter, Point, Traffic
from netsim.forwarding import Chunk, forward
from raftkv.base.streams import receive

TRUSTED_SECONDS: Final = 3.0
"""A proxy forgets its faults if the injector does not repeat them within this time."""
ASK_SECONDS: Final = 1.0
RETRANSMIT_SECONDS: Final = (0.2, 0.4, 0.8)
POLL_SECONDS: Final = 0.1
"""How often a delayed chunk checks whether its faults have ended."""
CHUNK_BYTES: Final = 16 * 1024
CHUNKS_MAX: Final = 64
HEADER_BYTES: Final = 52


@attrs.frozen
class PodFilter:
    """A `Filter` without peers. The addresses of its pods are packed, in hexadecimal."""

    id: int
    fault: PodFault
    own: tuple[str, ...]


@attrs.frozen
class SetFilters(Request[dict[str, dict[str, int]]]):
    """Replaces a proxy's filters. The reply has each fault's counts since the last request."""

    op = "filters"
    filters: tuple[PodFilter, ...]


class Relays:
    """Sends the active faults from the injector to all proxies, and collects their counters."""

    def __init__(self, directory: Path, traffic: Traffic) -> None:
        self._directory = directory
        self._traffic = traffic
        self._told = False

    async def apply(
        self, filters: Sequence[Filter], local: Mapping[str, Collection[bytes]]
    ) -> None:
        """Replace all filters. Any proxy may relay to any pod, so `local` does not matter."""
        told = tuple(PodFilter(f.id, f.fault, tuple(a.hex() for a in f.own)) for f in filters)
        if told or self._told:
            self._told = bool(told)
            async with trio.open_nursery() as nursery:
                for path in self._directory.glob("relay-*.sock"):
                    nursery.start_soon(self._tell, path, SetFilters(told))

    async def _tell(self, path: Path, request: SetFilters) -> None:
        # A proxy may be dead or paused by another fault.
        with trio.move_on_after(ASK_SECONDS), contextlib.suppress(control.NotRunning):
            for fault_id, counted in (await control.request(path, request)).items():
                self._traffic.counters[int(fault_id)] += Counter(counted)


class RelayFaults:
    """The proxy's side: holds back the data of connections to the affected pods."""

    def __init__(self) -> None:
        self._traffic = Traffic(random.Random())
        self._trusted_until = -math.inf

    def take(self, request: SetFilters) -> dict[str, dict[str, int]]:
        """Replace the filters. Returns what was counted since the last call."""
        self._trusted_until = trio.current_time() + TRUSTED_SECONDS
        self._traffic.set_filters(
            [Filter(f.id, f.fault, frozenset(map(bytes.fromhex, f.own))) for f in request.filters]
        )
        counters = {str(each): dict(counted) for each, counted in self._traffic.counters.items()}
        self._traffic.counters.clear()
        return counters

    def affects(self, pod: str) -> bool:
        """Whether a filter applies to the pod with this address."""
        return any(packed(pod) in each.own for each in self._traffic.filters)

    async def shake_hands(self, pod: str) -> None:
        """Wait for as long as it takes to connect to a pod."""
        for point in (Point.ARRIVES, Point.LEAVES):
            await self._deliver(*await self._transmit(pod, point, 0))

    async def relay(self, pod: str, near: trio.abc.Stream, far: trio.abc.Stream) -> None:
        """Forward between the proxy's stream and that to a pod, and close both at the end."""

        async def depart(point: Point, source: trio.abc.Stream) -> Chunk:
            data = bytes(await receive(source, CHUNK_BYTES))
            return data, partial(self._deliver, *await self._transmit(pod, point, len(data)))

        async with near, far:
            out = partial(depart, Point.ARRIVES)
            back = partial(depart, Point.LEAVES)
            await forward(near, far, out, back, CHUNKS_MAX)

    def _active(self) -> frozenset[int]:
        return self._traffic.ids if trio.current_time() < self._trusted_until else frozenset()

    async def _transmit(self, pod: str, point: Point, size: int) -> tuple[float, frozenset[int]]:
        """Wait until a chunk is not dropped. Returns when it arrives, and who delays it."""
        address = packed(pod)
        attempt = 0
        ends = (address, b"") if point == Point.LEAVES else (b"", address)
        while self._active():
            now = trio.current_time()
            packet = Packet(*ends, HEADER_BYTES + size)
            verdict = self._traffic.judge(packet, point, (address,), now)
            if verdict.delay is not None:
                return now + verdict.delay, verdict.held_by
            await trio.sleep(RETRANSMIT_SECONDS[min(attempt, len(RETRANSMIT_SECONDS) - 1)])
            attempt += 1
        return -math.inf, frozenset()

    async def _deliver(self, due: float, held_by: frozenset[int]) -> None:
        """Wait until a chunk is due, or its faults have ended."""
        while (now := trio.current_time()) < due and held_by & self._active():
            await trio.sleep_until(min(due, now + POLL_SECONDS))
