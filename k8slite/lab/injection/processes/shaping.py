"""Delays connections and limits their bandwidth, by relaying them inside the process.

Where packets cannot be dropped, the relay also gives a loss the effect that it has on TCP: data
waits until a retransmission gets through.

Unlike in `netsim.relay`, data that is waiting follows each change of its link. So when a fault is
healed, its backlog is delivered at once.
"""

from __future__ import annotations

import math
import os
import random
from functools import partial
from typing import TYPE_CHECKING, Final

import trio

from raftkv.base.streams import receive

if TYPE_CHECKING:
    from netsim.forwarding import Chunk, Direction

CHUNK_BYTES: Final = 16 * 1024
CHUNKS_MAX: Final = 1024
CHUNK_SECONDS: Final = 0.02
"""On a narrow link, a chunk takes at most this long, so that connections share it evenly."""
RESEND_SECONDS: Final = 0.2
"""Linux's least retransmission timeout. It doubles with each loss in a row."""
RESEND_SECONDS_MAX: Final = 3.2


class Shaper:
    """One direction of the link to a peer, shared by all connections to it."""

    def __init__(self) -> None:
        self.shaped_bytes = self.lost_packets = 0
        self._loss = 0.0
        self._delay, self._jitter, self._rate = 0.0, 0.0, math.inf
        self._changed = trio.Event()
        self._sending = trio.StrictFIFOLock()

    @property
    def is_active(self) -> bool:
        return bool(self._delay or self._loss) or self._rate < math.inf

    @property
    def is_cut(self) -> bool:
        return self._loss >= 1

    def set(
        self, delay: float = 0.0, jitter: float = 0.0, rate: float | None = None, loss: float = 0.0
    ) -> None:
        """Change the link. `rate` is in bytes per second, or None. `loss` is a share of packets."""
        self._loss = loss
        self._delay, self._jitter, self._rate = delay, jitter, rate or math.inf
        changed, self._changed = self._changed, trio.Event()
        changed.set()

    @property
    def chunk_bytes(self) -> int:
        return math.ceil(min(CHUNK_BYTES, self._rate * CHUNK_SECONDS))

    async def transmit(self, size: int) -> None:
        """Wait until this many bytes have left at the link's rate."""
        self.shaped_bytes += size if self.is_active else 0
        if self._rate < math.inf:
            async with self._sending:
                began = trio.current_time()
                while trio.current_time() < (due := began + size / self._rate):
                    await self._sleep_until(due)

    async def travel(self, sent_at: float) -> None:
        """Wait until data that has left at this time arrives."""
        spread = random.uniform(-1, 1)
        while trio.current_time() < (due := sent_at + self._delay + spread * self._jitter):
            await self._sleep_until(due)

    async def get_through(self) -> bool:
        """Wait until a packet is not lost. Returns whether it had to be sent again."""
        timeout = 0.0
        while random.random() < self._loss:
            self.lost_packets += 1
            timeout = min(2 * timeout or RESEND_SECONDS, RESEND_SECONDS_MAX)
            await self._sleep_until(trio.current_time() + timeout)
        return bool(timeout)

    async def _sleep_until(self, deadline: float) -> None:
        with trio.move_on_at(deadline):
            await self._changed.wait()


def _shaped_by(shaper: Shaper) -> Direction:
    """Apply `shaper` to one direction of a connection."""
    resent_at = -math.inf

    async def depart(source: trio.abc.Stream) -> Chunk:
        data = bytes(await receive(source, shaper.chunk_bytes))
        await shaper.transmit(len(data))
        return data, partial(arrive, trio.current_time())

    async def arrive(sent_at: float) -> None:
        nonlocal resent_at
        await shaper.travel(sent_at)
        # What has piled up behind a lost packet arrives with its retransmission.
        if (sent_at >= resent_at or shaper.is_cut) and await shaper.get_through():
            resent_at = trio.current_time()

    return depart


def splice(fd: int) -> tuple[trio.SocketStream, trio.SocketStream]:
    """Take a connection from its descriptor. Returns the streams to the owner and to the peer.

    Read them with `streams.receive`, which reads only after trio has seen the data. So a task that
    was waiting for the descriptor is woken too, and then waits for the relay.
    """
    far = trio.SocketStream(trio.socket.socket(fileno=os.dup(fd)))
    near, theirs = trio.socket.socketpair()
    with theirs:
        os.dup2(theirs.fileno(), fd, inheritable=False)
    return trio.SocketStream(near), far


async def relay(near: trio.SocketStream, far: trio.SocketStream, out: Shaper, back: Shaper) -> None:
    """Forward between two streams until both directions have ended or one fails. Closes both."""
    from netsim.forwarding import forward  # only processes with such a fault pay for the import

    async with near, far:
        await forward(near, far, _shaped_by(out), _shaped_by(back), CHUNKS_MAX)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_close, far, out)
            nursery.start_soon(_close, near, back)


async def _close(destination: trio.SocketStream, shaper: Shaper) -> None:
    """Close a stream once a packet gets through: a close does not cross a partition either."""
    await shaper.get_through()
    await destination.aclose()
