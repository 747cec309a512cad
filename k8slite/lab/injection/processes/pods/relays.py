"""Applies faults in the relays of Services, for pods that are plain processes.

Such pods use the machine's loopback interface, which an ordinary user cannot filter. But each
connection through a Service is relayed by a proxy. There a chunk of data stands for a packet, and
one that is dropped is tried again later, as TCP would.
"""

from __future__ import annotations

import contextlib
import math
import random
from collections import Counter, deque
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import trio

from k8slite.cluster import control
from k8slite.cluster.messages import from_json
from k8slite.lab.faults.pod_faults import PodFault
from k8slite.lab.injection.processes.pods.packets import Packet, packed
from k8slite.lab.injection.processes.pods.traffic import Filter, Point, Traffic

__all__ = ["RelayFaults", "Relays"]

TRUSTED_SECONDS: Final = 3.0
"""A proxy forgets its faults if the injector does not repeat them within this time."""
ASK_SECONDS: Final = 1.0
RETRANSMIT_SECONDS: Final = (0.2, 0.4, 0.8)
LOOK_SECONDS: Final = 0.1
CHUNK_BYTES: Final = 16 * 1024
CHUNKS_MAX: Final = 64
HEADER_BYTES: Final = 52


class Relays:
    """The injector's side: tells all proxies the faults, and collects what they have counted."""

    def __init__(self, directory: Path, traffic: Traffic) -> None:
        self._directory = directory
        self._traffic = traffic
        self._told = False

    async def apply(
        self, filters: Sequence[Filter], local: Mapping[str, Collection[bytes]]
    ) -> None:
        """Replace all filters. Any proxy may relay to any pod, so `local` does not matter."""
        told = [[f.id, f.fault, sorted(a.hex() for a in f.own)] for f in filters]
        if told or self._told:
            self._told = bool(told)
            async with trio.open_nursery() as nursery:
                for path in self._directory.glob("relay-*.sock"):
                    nursery.start_soon(self._tell, path, told)

    async def _tell(self, path: Path, filters: list[list[Any]]) -> None:
        # A proxy may be dead or paused by another fault.
        with trio.move_on_after(ASK_SECONDS), contextlib.suppress(control.NotRunning):
            answer: dict[str, Any] = await control.request(path, {"filters": filters})
            for fault_id, counted in answer["counters"]:
                self._traffic.counters[fault_id] += Counter(counted)


class RelayFaults:
    """The proxy's side: holds back the data of connections to the affected pods."""

    def __init__(self) -> None:
        self._traffic = Traffic(random.Random())
        self._trusted_until = -math.inf

    def take(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Replace the filters. Returns what was counted since the last call."""
        self._trusted_until = trio.current_time() + TRUSTED_SECONDS
        filters = [
            Filter(fault_id, from_json(PodFault, fault), frozenset(map(bytes.fromhex, own)))
            for fault_id, fault, own in request["filters"]
        ]
        self._traffic.set_filters(filters)
        counters = list(self._traffic.counters.items())
        self._traffic.counters.clear()
        return {"counters": counters}

    def _active(self) -> frozenset[int]:
        return self._traffic.ids if trio.current_time() < self._trusted_until else frozenset()

    async def _transmit(self, pod: str, point: Point, size: int) -> tuple[float, frozenset[int]]:
        """Wait until a chunk is not dropped. Returns when it arrives, and who delays it."""
        address, attempt = packed(pod), 0
        ends = (address, b"") if point == Point.LEAVES else (b"", address)
        while self._active():
            now, packet = trio.current_time(), Packet(*ends, HEADER_BYTES + size)
            verdict = self._traffic.judge(packet, point, (address,), now)
            if verdict.delay is not None:
                return now + verdict.delay, verdict.held_by
            await trio.sleep(RETRANSMIT_SECONDS[min(attempt, len(RETRANSMIT_SECONDS) - 1)])
            attempt += 1
        return -math.inf, frozenset()

    def _next_look(self, due: float, held_by: frozenset[int]) -> float | None:
        """When to look at a delayed chunk again; None if it is due, or its faults have ended."""
        now = trio.current_time()
        return min(due, now + LOOK_SECONDS) if now < due and held_by & self._active() else None

    async def pass_chunk(self, pod: str, *, incoming: bool, size: int = 0) -> None:
        """Wait for as long as a chunk takes to or from a pod."""
        held = await self._transmit(pod, Point.ARRIVES if incoming else Point.LEAVES, size)
        while (look := self._next_look(*held)) is not None:
            await trio.sleep_until(look)

    async def delay_received(
        self, pod: str, stream: trio.abc.Stream, data: bytes, ahead: deque[Any]
    ) -> bytes:
        """Return the first chunk in `ahead`, or else `data`, when it is due.

        Meanwhile further chunks are read into `ahead`, so that their delays do not add up.
        """
        if not ahead:
            ahead.append((await self._transmit(pod, Point.LEAVES, len(data)), data))
        while (look := self._next_look(*ahead[0][0])) is not None:
            more = None
            with trio.move_on_at(look):
                if len(ahead) >= CHUNKS_MAX or not ahead[-1][1]:
                    await trio.sleep_forever()
                more = await stream.receive_some(CHUNK_BYTES)
            if more is not None:
                ahead.append((await self._transmit(pod, Point.LEAVES, len(more)), more))
        return bytes(ahead.popleft()[1])
