"""Queues a store connection's outgoing messages, and sends them in batches.

An outbox accepts everything. Producers must check `crowded` first and hold back (a connection
stops reading requests, a watch falls behind and reads history later), or check `unsent_bytes` and
refuse.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any, Protocol

import trio

from raftkv.base.streams import Flusher, Wakeup, send_nowait
from raftkv.wire.framing import encode, join_messages, pack

CROWDED_BYTES = 4 * 1024 * 1024
CROWDED_MESSAGES = 8_192


class Timer(Protocol):
    """Measures a connection's requests until their replies are queued."""

    def received(self, requests: list[Any]) -> None: ...
    def answered(self, request_id: int, result: Any) -> None: ...


class Outbox:
    """The unsent messages of one connection. Any task may add some; `drain` must run.

    They are sent by `flush`, which is called by the given flusher, by the owner if `manual` is set,
    otherwise by `drain` itself.
    """

    __slots__ = (
        "_drained",
        "_flusher",
        "_flying_bytes",
        "_items",
        "_manual",
        "_packed",
        "_packed_bytes",
        "_rest",
        "_sending",
        "_stream",
        "_waiting",
        "_wakeup",
        "timer",
    )

    def __init__(self, flusher: Flusher | None = None, *, manual: bool = False) -> None:
        self.timer: Timer | None = None
        self._flusher = flusher
        self._manual = manual
        self._items: list[Any] = []
        self._packed = False
        self._packed_bytes = 0  # encoded messages, queued and being sent
        self._flying_bytes = 0  # the part of them that is being sent
        self._rest: bytes | None = None  # what the socket did not accept at once
        self._sending = False
        self._stream: trio.abc.SendStream | None = None  # while `drain` runs
        self._wakeup = Wakeup()
        self._drained = trio.Event()
        self._waiting = 0  # tasks in wait_room

    def __len__(self) -> int:
        return len(self._items)

    @property
    def crowded(self) -> bool:
        return self._packed_bytes > CROWDED_BYTES or len(self._items) > CROWDED_MESSAGES

    @property
    def unsent_bytes(self) -> int:
        """The bytes of unsent encoded messages. Others are small, and limited by number."""
        return self._packed_bytes

    @property
    def idle(self) -> bool:
        return self._rest is None and not (self._items or self._sending)

    def add(self, message: Sequence[Any]) -> None:
        """Add a message, which is encoded together with others when it is sent."""
        if not self._items:
            self._notify()
        self._items.append(message)

    def add_packed(self, message: bytes) -> None:
        """Add an encoded message, typically shared with other connections."""
        if not self._items:
            self._notify()
        self._items.append(message)
        self._packed = True
        self._packed_bytes += len(message)

    def keep_alive(self) -> None:
        """Send a frame without messages, unless something else is being sent."""
        if self.idle:
            self._rest = encode([])
            self._wakeup.set()

    def _notify(self) -> None:
        if self._flusher is not None:
            self._flusher.mark(self)
        elif not self._manual:
            self._wakeup.set()

    def clear(self) -> int:
        """Drop all queued messages. Returns their number."""
        count = len(self._items)
        self._items = []
        self._rest = None
        self._packed = False
        self._packed_bytes = self._flying_bytes = 0
        return count

    async def wait_room(self) -> None:
        """Wait while the outbox is crowded."""
        while self.crowded:
            self._waiting += 1
            try:
                await self._drained.wait()
            finally:
                self._waiting -= 1

    def flush(self) -> None:
        """Send as much as possible without blocking. `drain` sends the rest."""
        if not self._items:
            return
        if self._stream is None or self._rest is not None or self._sending:
            self._wakeup.set()
            return
        self._rest = send_nowait(self._stream, self._take())
        if self._rest is None:
            self._sent()
        if self._rest is not None or self._items:
            self._wakeup.set()

    def _take(self) -> bytes:
        """Take queued messages as one frame: all, unless they are very large."""
        if self._packed_bytes > CROWDED_BYTES:
            return self._take_first()
        items = self._items
        self._items = []
        self._flying_bytes = self._packed_bytes
        if not self._packed:
            return encode(items)
        self._packed = False
        return join_messages([item if type(item) is bytes else pack(item) for item in items])

    def _take_first(self) -> bytes:
        """Take the first part of a backlog as a frame, since a frame is copied several times."""
        count = size = 0
        while count < len(self._items) and size < CROWDED_BYTES:
            item = self._items[count]
            size += len(item) if type(item) is bytes else 0
            count += 1
        items, self._items = self._items[:count], self._items[count:]
        self._flying_bytes = size
        return join_messages([item if type(item) is bytes else pack(item) for item in items])

    def _sent(self) -> None:
        self._packed_bytes -= self._flying_bytes
        self._flying_bytes = 0
        if self._waiting:
            self._drained.set()
            self._drained = trio.Event()

    async def drain(self, stream: trio.abc.SendStream) -> None:
        """Send until cancelled. Raises exceptions of the stream."""
        self._stream = stream
        try:
            while True:
                if self._rest is None:
                    self.flush()
                if self._rest is not None:
                    data, self._rest = self._rest, None
                elif self._items:
                    data = self._take()
                else:
                    await self._wakeup.wait()
                    continue
                self._sending = True
                await stream.send_all(data)
                self._sending = False
                self._sent()
        finally:
            self._stream = None
            self._sending = False


class DirectOutbox(Outbox):
    """An outbox whose messages are not encoded: one task of this process takes them."""

    __slots__ = ("_is_awaited", "_last_large", "_queue")

    def __init__(self) -> None:
        super().__init__()
        self._is_awaited = False
        self._queue: deque[tuple[Sequence[Any], int]] = deque()
        self._last_large: Sequence[Any] | None = None

    @property
    def idle(self) -> bool:
        """Whether the task has finished with every message, and waits for the next."""
        return self._is_awaited and not self._queue

    @property
    def holds_large(self) -> bool:
        """Whether a message from `add_large` has not been taken yet."""
        return self._last_large is not None

    @property
    def crowded(self) -> bool:
        return self._packed_bytes > CROWDED_BYTES or len(self._queue) > CROWDED_MESSAGES

    def add(self, message: Sequence[Any], size: int = 0) -> None:
        """Queue a message. Pass its `size` in bytes if it may be large."""
        self._queue.append((message, size))
        self._packed_bytes += size
        self._wakeup.set()

    def add_large(self, message: Sequence[Any], size: int) -> None:
        """Queue a message that may refer to far more memory than its `size`."""
        self._last_large = message
        self.add(message, size)

    async def take(self) -> Sequence[Any]:
        """Wait for the next message."""
        self._is_awaited = True
        try:
            while not self._queue:
                await self._wakeup.wait()
        finally:
            self._is_awaited = False
        message, self._flying_bytes = self._queue.popleft()
        if message is self._last_large:
            self._last_large = None
        self._sent()
        return message
