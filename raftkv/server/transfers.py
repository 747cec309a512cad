"""Sends and receives a snapshot on a stream between members, without holding it in memory.

It is one frame with an InstallSnapshot, whose data is the last item. The answer is `["received"]`.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Final, Protocol

import attrs
import msgpack
import trio

from raftkv.base.starvation import stretched
from raftkv.errors import ProtocolError
from raftkv.raft.messages import InstallSnapshot, Message, Snapshot, from_wire, to_wire
from raftkv.server.peer import receive_greeting
from raftkv.storage.snapshots import Stored
from raftkv.wire.framing import HEADER_BYTES, encode, frame_head

log = logging.getLogger(__name__)

CHUNK_BYTES: Final = 256 * 1024
HEAD_BYTES_MAX: Final = 64 * 1024
SILENCE_SECONDS: Final = 60.0
"""For how long a transfer may make no progress. After that, the peer is assumed to be gone."""
LOADING_SECONDS: Final = 300.0
"""How long the sender waits for the receiver to load the snapshot."""
BIN_32: Final = 0xC6
BIN_32_HEAD_BYTES: Final = 5


class SnapshotEnds(Protocol):
    """The source of a member's outgoing snapshots, and the destination of incoming ones."""

    def open_for(self, peer: int) -> contextlib.AbstractAsyncContextManager[Stored | None]:
        """Open the newest snapshot for sending to a peer. Raises SnapshotDamaged."""
        ...

    async def accept(self, message: InstallSnapshot, data: AsyncIterator[bytes]) -> None:
        """Hand a snapshot to the replica. `message` lacks the data. Raises SnapshotDamaged."""
        ...


@attrs.frozen
class WholeSnapshots:
    """Implements `SnapshotEnds` for an owner that keeps its snapshots in memory.

    Like `Snapshots.save`, it serves only the disks and callers that do not stream.
    """

    newest: Callable[[], Awaitable[Snapshot | None]]
    receive: Callable[[list[Message]], None]

    @contextlib.asynccontextmanager
    async def open_for(self, peer: int) -> AsyncIterator[Stored | None]:
        found = await self.newest()
        yield found and Stored(found.meta, len(found.data), iter([found.data]))

    async def accept(self, message: InstallSnapshot, data: AsyncIterator[bytes]) -> None:
        whole = b"".join([piece async for piece in data])
        self.receive([message._replace(snapshot=message.snapshot._replace(data=whole))])


async def send_snapshot(
    stream: trio.abc.Stream,
    message: InstallSnapshot,
    stored: Stored,
    midway: Callable[[int, int, int], Awaitable[None]] | None = None,
) -> bool:
    """Whether it was received. Raises errors of the stream, TooSlowError, SnapshotDamaged.

    `midway` is awaited after half of the data, with the peer, the bytes sent and the size.
    """
    log.info(
        "sending a snapshot to peer=%d index=%d bytes=%d",
        message.to,
        stored.meta.index,
        stored.size,
    )
    head = to_wire(message._replace(snapshot=Snapshot(stored.meta, b"")))
    await stream.send_all(frame_head(head, stored.size))
    half = until_half = stored.size // 2
    for piece in stored.pieces:
        if midway and 0 <= until_half < len(piece):
            await _send(stream, piece[:until_half])
            await midway(message.to, half, stored.size)
            await _send(stream, piece[until_half:])
        else:
            await _send(stream, piece)
        until_half -= len(piece)
    with trio.fail_after(stretched(LOADING_SECONDS)):
        return bool((await receive_greeting(stream)).message[0] == "received")


async def _send(stream: trio.abc.Stream, data: bytes) -> None:
    with trio.fail_after(stretched(SILENCE_SECONDS)):
        await stream.send_all(data)


async def receive_snapshot(
    stream: trio.abc.Stream,
    accept: Callable[[InstallSnapshot, AsyncIterator[bytes]], Awaitable[None]],
) -> None:
    """Receive one snapshot from a peer's stream.

    Raises errors of the stream and of `accept`, TooSlowError, ProtocolError, MessageError.
    """
    received = b""
    while (head := _read_head(received)) is None:
        if len(received) > HEAD_BYTES_MAX:
            raise ProtocolError("a stream for a snapshot does not begin with one")
        received += await _receive(stream)
    message, size, start = head

    async def data() -> AsyncIterator[bytes]:
        left, piece = size, received[start:]
        while (left := left - len(piece)) > 0:
            yield piece
            piece = await _receive(stream)
        if left:
            raise ProtocolError("a snapshot is longer than it was announced")
        yield piece

    async with contextlib.aclosing(data()) as pieces:  # type: ignore[type-var]  # a generator
        await accept(message, pieces)
    await stream.send_all(encode([["received"]]))


async def _receive(stream: trio.abc.Stream) -> bytes:
    try:
        with trio.fail_after(stretched(SILENCE_SECONDS)):
            data = await stream.receive_some(CHUNK_BYTES)
    except OSError as error:  # It must not be taken for one of the disk.
        raise trio.BrokenResourceError(str(error)) from error
    if not data:
        raise trio.BrokenResourceError("closed within a snapshot")
    return bytes(data)


def _read_head(received: bytes) -> tuple[InstallSnapshot, int, int] | None:
    """The message without its data, and the data's size and start; None if more is needed."""
    unpacker = msgpack.Unpacker(max_buffer_size=HEAD_BYTES_MAX + CHUNK_BYTES)
    unpacker.feed(received[HEADER_BYTES:])

    def all_but_last() -> Iterator[object]:
        return (unpacker.unpack() for _ in range(unpacker.read_array_header() - 1))

    try:
        unpacker.read_array_header()
        fields = [*all_but_last(), [*all_but_last(), b""]]
    except msgpack.OutOfData:
        return None
    except (ValueError, TypeError) as error:
        raise ProtocolError(f"not the head of a snapshot: {error}") from error
    start = HEADER_BYTES + unpacker.tell() + BIN_32_HEAD_BYTES
    if len(received) < start:
        return None
    message = from_wire(fields)
    if not isinstance(message, InstallSnapshot) or received[start - BIN_32_HEAD_BYTES] != BIN_32:
        raise ProtocolError("a stream for a snapshot has another message")
    return message, int.from_bytes(received[start - BIN_32_HEAD_BYTES + 1 : start], "big"), start
