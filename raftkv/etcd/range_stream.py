"""`RangeStream` of etcd 3.7: the result of a range, in messages that any client accepts.

All messages are of one revision. Only the last has the header, `count` and `more`, so merging them
gives the response of `Range`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any, Final

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.server import ONE_REQUEST
from raftkv.base.grpc.server_call import Call
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.kv import thresholds
from raftkv.base.kv.results import KEY, VALUE, Kv
from raftkv.etcd import translate
from raftkv.etcd.member import Member
from raftkv.etcd.ranges import BY_KEY, needs_all

PAIR_BYTES: Final = 64
"""An upper bound for the encoding of a pair without its key and value."""
RangeStreamResponse: Final = MESSAGES["RangeStreamResponse"]


async def stream_range(member: Member, call: Call) -> None:
    """Send each page of the store before reading the next. Raises KvError, GrpcError."""
    request = await call.receive()
    if request is None:
        raise GrpcError(Status.INTERNAL, ONE_REQUEST)
    operation = translate.to_range(request)
    if needs_all(request) or request.sort_target != BY_KEY:
        raise GrpcError(
            Status.UNIMPLEMENTED,
            "RangeStream does not support custom sort orders or revision filters; use Range",
        )
    await call.wait_room()
    response = RangeStreamResponse()
    async with contextlib.aclosing(member.pages(operation, request.serializable)) as pages:
        async for page in pages:
            for chunk in _chunks(page[0]):
                if response.range_response.kvs:
                    await call.send(response)
                response = _with_pairs(chunk, request.keys_only)
    last = response.range_response
    _, last.count, last.more, revision = page
    member.stamp(last.header, revision)
    await call.send(response)


def _chunks(pairs: Sequence[Kv]) -> Iterator[Sequence[Kv]]:
    """Split a page into the pairs of each message."""
    limits = thresholds.current
    start = size = 0
    for index, pair in enumerate(pairs):
        pair_bytes = len(pair[KEY]) + len(pair[VALUE]) + PAIR_BYTES
        is_full = size + pair_bytes > limits.message_bytes or index - start >= limits.step_keys
        if is_full and index > start:
            yield pairs[start:index]
            start, size = index, 0
        size += pair_bytes
    if pairs:
        yield pairs[start:]


def _with_pairs(pairs: Sequence[Kv], keys_only: bool) -> Any:
    response = RangeStreamResponse()
    translate.add_pairs(response.range_response, pairs, keys_only)
    return response
