"""Serves ranges of any size in bounded memory, encoding each page as it arrives."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from itertools import takewhile
from typing import Any, Final
from weakref import WeakValueDictionary

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import GrpcError, Parts, Status
from raftkv.base.kv import thresholds
from raftkv.base.kv.results import Kv
from raftkv.errors import Compacted
from raftkv.etcd import translate
from raftkv.etcd.member import Member
from raftkv.etcd.ranges import Arrangement

__all__ = ["Lists"]

POLL_SECONDS: Final = 0.05
STALL_SECONDS: Final = 30.0
RangeResponse: Final = MESSAGES["RangeResponse"]


class Lists:
    """Builds range responses. Large ones take turns when they would need too much memory."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._large: WeakValueDictionary[int, Parts] = WeakValueDictionary()

    async def answer(self, request: Any, *, is_json: bool = False) -> Parts:
        """Return the response, whose first part has all fields but the pairs.

        The response is the same with `is_json`. Raises KvError, GrpcError.
        """
        while True:
            try:
                return await self._attempt(request)
            except Compacted:
                # A new leader has not pinned the revision of the first page, so start again.
                if request.revision > 0:
                    raise

    async def _attempt(self, request: Any) -> Parts:
        response, arrangement = Parts(), Arrangement(request)
        pages = self._member.pages(translate.to_range(request), request.serializable)
        try:
            async with contextlib.aclosing(pages):
                async for page in pages:
                    pairs, count, more, revision = page
                    await self._add(response, arrangement.add(pairs), request.keys_only)
                    if arrangement.is_complete:
                        break
            await self._add(response, arrangement.merged(), request.keys_only)
        except BaseException:
            response.clear()  # The traceback refers to it.
            raise
        header = self._member.header(revision)
        head = RangeResponse(header=header, more=more or arrangement.is_cut, count=count)
        response.appendleft(head.SerializeToString())
        return response

    async def _add(self, response: Parts, pairs: Iterable[Kv], keys_only: bool) -> None:
        for part in translate.pair_parts(pairs, keys_only):
            if response:
                await trio.lowlevel.checkpoint()
            response.append(part.SerializeToString())
            if response.size > thresholds.current.large_response_bytes:
                self._large[id(response)] = response
                await self._wait_for_memory(response)

    async def _wait_for_memory(self, response: Parts) -> None:
        """Wait while large responses take too much memory. The oldest one never waits.

        Raises GrpcError if the older responses make no progress, because nobody reads them.
        """
        seen, deadline = 0, 0.0
        while older := self._bytes_ahead_of(response):
            if older != seen:
                seen, deadline = older, trio.current_time() + STALL_SECONDS
            elif trio.current_time() >= deadline:
                raise GrpcError(
                    Status.RESOURCE_EXHAUSTED,
                    "etcdserver: other clients are not reading their large responses; "
                    "try again later, or read the range in pages, with a limit",
                )
            await trio.sleep(POLL_SECONDS)

    def _bytes_ahead_of(self, response: Parts) -> int:
        """Return the size of the older large responses, or 0 if there is memory for all."""
        large = list(self._large.values())
        if sum(each.size for each in large) <= thresholds.current.response_memory_bytes:
            return 0
        return sum(each.size for each in takewhile(lambda each: each is not response, large))
