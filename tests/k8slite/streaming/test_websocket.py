"""WebSocket frames: any chunking, and invalid input that ends the connection."""

from __future__ import annotations

import tracemalloc
from collections.abc import Iterable

import trio
from hypothesis import given
from hypothesis import strategies as st
from wsproto.frame_protocol import FrameProtocol, Opcode

from k8slite.streaming.bytes import ByteStream, HangUp
from k8slite.streaming.websocket import Piece, WebSocket

MEBIBYTE = 1024 * 1024


def read_all(chunks: Iterable[bytes], *, keep: bool = True) -> tuple[list[Piece], list[bytes]]:
    """The frames that a server reads from these bytes, and its responses."""
    given_, sent = iter(chunks), []

    async def receive() -> bytes:
        return next(given_, b"")

    async def send(data: bytes) -> None:
        sent.append(data)

    async def read() -> list[Piece]:
        websocket, pieces = WebSocket(ByteStream(receive, send)), []
        while (piece := await websocket.receive()) is not None:
            if keep:
                pieces.append(piece)
        return pieces

    return trio.run(read), sent


def frame(opcode: int, payload: bytes, *, length: int = -1, fin: bool = True) -> bytes:
    """A masked frame (with a zero mask); `length` overrides its length field."""
    size = len(payload) if length < 0 else length
    head = bytes((opcode | (0x80 if fin else 0),))
    if size < 126:
        head += bytes((0x80 | size,))
    elif size < 1 << 16:
        head += bytes((0x80 | 126,)) + size.to_bytes(2, "big")
    else:
        head += bytes((0x80 | 127,)) + size.to_bytes(8, "big")
    return head + bytes(4) + payload


@given(st.lists(st.binary(max_size=300), max_size=5), st.data())
def test_in_any_pieces(messages: list[bytes], draw: st.DataObject) -> None:
    client = FrameProtocol(client=True, extensions=[])
    data = b"".join(
        client.send_data(message) + client.ping(b"are you there") for message in messages
    )
    chunks = []
    while data:
        size = draw.draw(st.integers(1, 200))
        chunks.append(data[:size])
        data = data[size:]
    pieces, sent = read_all(chunks)
    whole: list[bytes] = []
    for piece in pieces:
        if piece.first:
            whole.append(b"")
        whole[-1] += piece.data
    assert whole == messages
    assert b"".join(sent).count(b"are you there") == len(messages)


def test_whole_and_fragmented_messages_of_every_length_encoding() -> None:
    client = FrameProtocol(client=True, extensions=[])
    messages = [(b"abcdefg" * size)[:size] for size in (0, 3, 4, 5, 125, 126, 65_535, 65_536)]
    data = b"".join(client.send_data(m, fin) for m in messages for fin in (True, False, True))
    flags = [(True, True), (True, False), (False, True)]
    assert read_all([data])[0] == [(m, *each) for m in messages for each in flags]


FRAMES = st.builds(
    frame,
    st.integers(0, 15),
    st.binary(max_size=130),
    length=st.sampled_from([-1, -1, -1, 0, 3, 200, 1 << 40, (1 << 63) - 1, (1 << 64) - 1]),
    fin=st.booleans(),
)


@given(st.lists(FRAMES | st.binary(max_size=20), max_size=6))
def test_nonsense_ends_it(frames: list[bytes]) -> None:
    """Any input ends without an exception, and yields no more data than was sent."""
    pieces, _ = read_all(frames)
    assert sum(len(piece.data) for piece in pieces) <= sum(map(len, frames))


def test_a_message_without_an_end_takes_no_memory() -> None:
    body = bytes(MEBIBYTE)
    tracemalloc.start()
    try:
        read_all([frame(Opcode.BINARY, b"", length=1 << 62), *[body] * 64], keep=False)
        _, most = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert most < 16 * MEBIBYTE


def test_who_hangs_up_is_not_answered() -> None:
    async def hang_up(data: bytes) -> None:
        raise HangUp("gone")

    async def receive() -> bytes:
        return frame(9, b"ping")

    async def read() -> Piece | None:
        return await WebSocket(ByteStream(receive, hang_up)).receive()

    assert trio.run(read) is None
