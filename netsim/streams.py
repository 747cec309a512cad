"""TCP connections between simulated hosts, as trio streams.

Owns the bytes in flight, flow control by a window, and the ways in which a connection ends: end of
file, reset, or silence. Segments arrive complete and in order. If a link is blocked or a machine is
off, they are retransmitted with increasing delays, as in TCP, until `GIVE_UP_AFTER`. Delivery,
retransmission and resets are done by the kernel: they continue while a process is paused, and for
data sent by a killed process, but not on a machine without power.
"""

from __future__ import annotations

import collections
import math
import random

import trio

from netsim.fabric import Fabric
from netsim.life import Incarnation
from netsim.link import RETRANSMIT_MIN, Link

GIVE_UP_AFTER = 924.0
"""Seconds without progress after which TCP on Linux gives up a connection."""
RETRANSMIT_MAX = 120.0
RECEIVE_BYTES_MAX = 65536


class _Pipe:
    """One direction of a connection: data that was sent and not yet read."""

    __slots__ = (
        "arrived",
        "due",
        "eof_arrived",
        "eof_sent",
        "fabric",
        "label",
        "last_at",
        "link",
        "pause",
        "queue",
        "reader",
        "stalled_at",
        "used",
        "window",
        "writer",
    )

    def __init__(self, fabric: Fabric, link: Link, label: str, window: int) -> None:
        self.fabric = fabric
        self.link = link
        self.label = label
        self.window = window
        self.used = 0
        self.queue: collections.deque[tuple[float, bytes]] = collections.deque()
        self.arrived: collections.deque[bytes] = collections.deque()
        self.eof_sent = self.eof_arrived = False
        self.last_at = 0.0
        self.due = math.inf  # the time of the next delivery
        self.pause = 0.0
        self.stalled_at = 0.0
        self.reader: trio.lowlevel.Task | None = None
        self.writer: trio.lowlevel.Task | None = None

    def send(self, data: bytes) -> None:
        """Send a segment for in-order delivery. An empty segment signals end of file."""
        now = self.fabric.now()
        at = now + self.link.transit(now, len(data))
        if self.link.lossy and self.queue:
            self._repair_gap(now, at)
        self.last_at = max(self.last_at, at)
        self.used += len(data)
        self.queue.append((at, data))

    def _repair_gap(self, now: float, seen_at: float) -> None:
        """Retransmit the last segment if it is still missing when the next arrives at `seen_at`.

        Without this, each loss would stall a busy connection for a whole timeout: at 20% loss, most
        round trips would take ten times as long as on Linux. A segment gets only this one chance,
        which stands for the small congestion window after a loss.
        """
        at, data = self.queue[-1]
        if at > seen_at:
            self.queue[-1] = (min(at, seen_at + self.link.fast_retransmit(now, len(data))), data)
            self.last_at = max(at for at, _ in self.queue)

    def take(self, bytes_max: int) -> bytes:
        """Read at most `bytes_max` received bytes, and open the window by as many."""
        arrived = self.arrived
        data = arrived.popleft()
        if len(data) > bytes_max:
            arrived.appendleft(data[bytes_max:])
            data = data[:bytes_max]
        elif arrived and len(data) + len(arrived[0]) <= bytes_max:
            pieces = [data]
            room = bytes_max - len(data)
            while arrived and len(arrived[0]) <= room:
                room -= len(arrived[0])
                pieces.append(arrived.popleft())
            data = b"".join(pieces)
        self.used -= len(data)
        self.wake_writer()
        return data

    def wake_reader(self) -> None:
        task, self.reader = self.reader, None
        if task is not None:
            trio.lowlevel.reschedule(task)

    def wake_writer(self) -> None:
        task, self.writer = self.writer, None
        if task is not None:
            trio.lowlevel.reschedule(task)

    def clear(self) -> None:
        """Drop everything in flight."""
        self.used -= sum(len(data) for _, data in self.queue)
        self.queue.clear()


class SimStream(trio.abc.HalfCloseableStream):
    """One end of a simulated TCP connection."""

    def __init__(self, fabric: Fabric, life: Incarnation, incoming: _Pipe, outgoing: _Pipe) -> None:
        self._fabric = fabric
        self._life = life
        self._in = incoming
        self._out = outgoing
        self._peer: SimStream
        self._closed = False
        self._broken = ""
        self._sending = self._receiving = False
        life.streams[self] = None

    def __repr__(self) -> str:
        return f"<SimStream {self._out.label}>"

    # Called by the process

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        if self._sending:
            raise trio.BusyResourceError("another task is sending on this stream")
        self._sending = True
        try:
            if self._fabric.detailed:
                await trio.lowlevel.checkpoint()
            else:
                await trio.lowlevel.checkpoint_if_cancelled()
            self._require_sendable()
            out = self._out
            if 0 < len(data) <= out.window - out.used:
                self._transmit(bytes(data))
                return
            rest = memoryview(data)
            while rest:
                room = out.window - out.used
                if room <= 0:
                    await self._wait_room()
                    self._require_sendable()
                    continue
                self._transmit(bytes(rest[:room]))
                rest = rest[room:]
        finally:
            self._sending = False

    def send_nowait(self, data: bytes) -> bytes | None:
        """Send all of `data` and return None, or return it for `send_all`, which reports errors."""
        out = self._out
        is_open = not (self._closed or self._broken or self._sending or out.eof_sent)
        if self._fabric.detailed or not (is_open and 0 < len(data) <= out.window - out.used):
            return data
        self._transmit(data)
        return None

    async def wait_send_all_might_not_block(self) -> None:
        if self._sending:
            raise trio.BusyResourceError("another task is sending on this stream")
        self._sending = True
        try:
            await trio.lowlevel.checkpoint()
            if self._closed:
                raise trio.ClosedResourceError("this stream was closed")
            while not self._broken and self._out.used >= self._out.window:
                await self._wait_room()
                if self._closed:
                    raise trio.ClosedResourceError("this stream was closed")
        finally:
            self._sending = False

    async def send_eof(self) -> None:
        if self._sending:
            raise trio.BusyResourceError("another task is sending on this stream")
        await trio.lowlevel.checkpoint()
        if self._closed:
            raise trio.ClosedResourceError("this stream was closed")
        if self._broken:
            raise trio.BrokenResourceError(self._broken)
        self._send_end()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        if max_bytes is None:
            max_bytes = RECEIVE_BYTES_MAX
        elif not isinstance(max_bytes, int):
            raise TypeError("max_bytes must be an integer or None")
        elif max_bytes < 1:
            raise ValueError("max_bytes must be positive")
        if self._receiving:
            raise trio.BusyResourceError("another task is receiving on this stream")
        self._receiving = True
        waited = False
        try:
            while True:
                pipe = self._in
                at_hand = pipe.arrived or pipe.eof_arrived or self._closed or self._broken
                if at_hand and waited:
                    return self._receive_nowait(max_bytes)
                waited = True
                if at_hand:
                    await trio.lowlevel.checkpoint()
                else:
                    pipe.reader = trio.lowlevel.current_task()
                    await trio.lowlevel.wait_task_rescheduled(self._abort_reader)
        finally:
            self._receiving = False

    async def aclose(self) -> None:
        if not self._closed:
            self._closed = True
            if self._life.alive and not self._broken:
                if self._in.arrived:
                    self._send_reset()
                else:
                    self._send_end()
            self._let_go()
        await trio.lowlevel.checkpoint()

    # Done by the kernel

    def _receive_nowait(self, max_bytes: int) -> bytes:
        if self._closed:
            raise trio.ClosedResourceError("this stream was closed")
        if self._in.arrived:
            return self._in.take(max_bytes)
        if self._broken:
            raise trio.BrokenResourceError(self._broken)
        return b""

    def _require_sendable(self) -> None:
        if self._closed or self._out.eof_sent:
            raise trio.ClosedResourceError("this stream was closed for sending")
        if self._broken:
            raise trio.BrokenResourceError(self._broken)

    async def _wait_room(self) -> None:
        self._out.writer = trio.lowlevel.current_task()
        await trio.lowlevel.wait_task_rescheduled(self._abort_writer)

    def _abort_reader(self, _: object) -> trio.lowlevel.Abort:
        self._in.reader = None
        return trio.lowlevel.Abort.SUCCEEDED

    def _abort_writer(self, _: object) -> trio.lowlevel.Abort:
        self._out.writer = None
        return trio.lowlevel.Abort.SUCCEEDED

    def _transmit(self, data: bytes) -> None:
        if not self._life.alive:
            return
        out = self._out
        out.send(data)
        if out.due == math.inf or (out.queue[0][0] < out.due and not out.pause):
            self._deliver_at(out.queue[0][0])

    def _deliver_at(self, at: float) -> None:
        self._out.due = at
        self._fabric.timeline.at(at, self._deliver)

    def _send_end(self) -> None:
        if not self._out.eof_sent:
            self._out.eof_sent = True
            self._transmit(b"")

    def _deliver(self) -> None:
        """Deliver the segments that are due."""
        out, fabric, peer = self._out, self._fabric, self._peer
        if fabric.now() < out.due:
            return  # this delivery was brought forward
        out.due = math.inf
        if not out.queue:
            return
        if out.link.blocked or not peer._life.machine.powered:
            self._stall()
            return
        out.pause = 0.0
        if peer._closed or not peer._life.alive:
            out.clear()
            peer._send_reset()
            return
        if peer._broken:
            out.clear()
            return
        now = fabric.now()
        queue, pieces = out.queue, out.arrived
        while queue and queue[0][0] <= now:
            data = queue.popleft()[1]
            if data:
                pieces.append(data)
                fabric.note_data(out.label, data)
            else:
                out.eof_arrived = True
                fabric.note_detail(f"{out.label} end")
        if queue:
            self._deliver_at(queue[0][0])
        out.wake_reader()

    def _stall(self) -> None:
        """Retry a blocked segment later, until `GIVE_UP_AFTER`."""
        out = self._out
        now = self._fabric.now()
        if not self._life.kernel_alive:
            out.clear()
            return
        out.link.lost += 1
        if out.pause == 0.0:
            out.stalled_at = now
            out.pause = RETRANSMIT_MIN
        else:
            out.pause = min(out.pause * 2, RETRANSMIT_MAX)
        if now - out.stalled_at > GIVE_UP_AFTER:
            self._be_reset("connection timed out")
            return
        self._deliver_at(now + out.pause)

    def _send_reset(self) -> None:
        """Send a reset. It is not retransmitted, so it may get lost."""
        out, fabric = self._out, self._fabric
        at = max(out.last_at, fabric.now() + out.link.transit(fabric.now(), 0))
        fabric.timeline.at(at, self._deliver_reset)

    def _deliver_reset(self) -> None:
        if not self._out.link.blocked and self._peer._life.machine.powered:
            self._peer._be_reset("connection reset by peer")

    def _be_reset(self, why: str) -> None:
        if self._closed or self._broken:
            return
        self._broken = why
        self._fabric.note_detail(f"{self._in.label} reset")
        self._out.clear()
        self._in.wake_reader()
        self._out.wake_writer()

    def _let_go(self) -> None:
        """Release this end: wake the tasks that wait for it, and free its buffers."""
        self._life.streams.pop(self, None)
        self._in.arrived.clear()
        self._in.wake_reader()
        self._out.wake_writer()

    # Faults

    def end_with_process(self) -> None:
        """Reset the connection after the data already sent, as when the process is killed."""
        if not self._closed:
            self._closed = True
            self._send_reset()
            self._let_go()

    def end_with_machine(self, rng: random.Random) -> None:
        """Simulate power loss, which still delivers a random part of the data already sent."""
        if not self._closed:
            self._closed = True
            self._cut_short(rng)
            self._let_go()

    def break_off(self, rng: random.Random) -> None:
        """Reset both ends, after delivering a random part of the data in flight."""
        for end in (self, self._peer):
            end._cut_short(rng)
            end._deliver_now()
        for end in (self, self._peer):
            end._be_reset("connection reset by peer")

    @property
    def hosts(self) -> tuple[str, str]:
        """The names of this end's host and of the peer's."""
        return self._out.link.source, self._out.link.target

    def _cut_short(self, rng: random.Random) -> None:
        out = self._out
        if not out.queue:
            return
        segments = list(out.queue)
        out.clear()
        kept = rng.randrange(len(segments) + 1)
        for at, data in segments[:kept]:
            out.queue.append((at, data))
        if kept < len(segments):
            at, data = segments[kept]
            part = data[: rng.randrange(len(data) + 1)]
            if part:
                out.queue.append((at, part))
        out.used += sum(len(data) for _, data in out.queue)

    def _deliver_now(self) -> None:
        out = self._out
        if out.link.blocked or self._peer._closed:
            out.clear()
        while out.queue:
            data = out.queue.popleft()[1]
            if data:
                out.arrived.append(data)
                self._fabric.note_data(out.label, data)


def connect_streams(
    fabric: Fabric, client: Incarnation, server: Incarnation, window: int
) -> tuple[SimStream, SimStream]:
    """Create a connection. Returns (client's end, server's end)."""
    number = fabric.next_connection()
    source, target = client.machine.network, server.machine.network
    there = _Pipe(fabric, fabric.link(source, target), f"{source}>{target} c{number}", window)
    back = _Pipe(fabric, fabric.link(target, source), f"{target}>{source} c{number}", window)
    near = SimStream(fabric, client, incoming=back, outgoing=there)
    far = SimStream(fabric, server, incoming=there, outgoing=back)
    near._peer, far._peer = far, near
    return near, far
