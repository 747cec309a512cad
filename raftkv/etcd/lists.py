"""Answers a range of any size: each page is encoded as it arrives, within limits of memory."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Any, Final
from weakref import WeakValueDictionary

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import GrpcError, Parts, Status
from raftkv.errors import Compacted
from raftkv.etcd import translate
from raftkv.etcd.member import Member
from raftkv.etcd.ranges import Arrangement

__all__ = ["Lists"]

MIB: Final = 1024 * 1024
LARGE_BYTES: Final = 16 * MIB
ALL_LARGE_BYTES_MAX: Final = 512 * MIB
"""What the large responses of a member may take together, until they are sent."""
JSON_BYTES_MAX: Final = 64 * MIB
SORTED_PAIRS_MAX: Final = 100_000
ATTEMPTS: Final = 3
RangeResponse: Final = MESSAGES["RangeResponse"]


class Lists:
    def __init__(self, member: Member) -> None:
        self._member = member
        self._large: WeakValueDictionary[int, Parts] = WeakValueDictionary()

    async def answer(self, request: Any, *, is_json: bool) -> Parts:
        """The response, whose first part has all but the pairs. Raises KvError, GrpcError."""
        # A range of the newest revision must not fail because that is compacted between its pages.
        for _ in range(ATTEMPTS - 1 if request.revision <= 0 else 0):
            with contextlib.suppress(Compacted):
                return await self._attempt(request, is_json)
        return await self._attempt(request, is_json)

    async def _attempt(self, request: Any, is_json: bool) -> Parts:
        response, arrangement = Parts(), Arrangement(request)
        pages = self._member.pages(translate.range_operation(request), request.serializable)
        try:
            async with contextlib.aclosing(pages):
                async for page in pages:
                    await self._add(response, arrangement.add(page[0]), request, is_json)
                    if len(arrangement.held) > SORTED_PAIRS_MAX:
                        raise _too_large(f"at most {SORTED_PAIRS_MAX:,} keys are sorted")
                    if arrangement.is_complete:
                        break
            await self._add(response, arrangement.rest(), request, is_json)
        except BaseException:
            response.clear()  # The traceback refers to it.
            raise
        _, count, more, revision = page
        header = self._member.header(revision)
        head = RangeResponse(header=header, more=more or arrangement.is_cut, count=count)
        response.appendleft(head.SerializeToString())
        return response

    async def _add(
        self, response: Parts, pairs: Sequence[Any], request: Any, is_json: bool
    ) -> None:
        for part in translate.pair_parts(pairs, request.keys_only):
            if response:
                await trio.lowlevel.checkpoint()
            response.append(part.SerializeToString())
        if response.size <= LARGE_BYTES:
            return
        if is_json and response.size > JSON_BYTES_MAX:
            raise _too_large(f"a response in JSON has at most {JSON_BYTES_MAX // MIB} MiB of pairs")
        self._large[id(response)] = response
        if sum(each.size for each in self._large.values()) > ALL_LARGE_BYTES_MAX:
            raise _too_large(
                f"a member's large responses take at most {ALL_LARGE_BYTES_MAX // MIB} MiB together"
            )


def _too_large(limit: str) -> GrpcError:
    text = f"etcdserver: the range is too large: {limit}; read it in pages, with a limit"
    return GrpcError(Status.RESOURCE_EXHAUSTED, text)
