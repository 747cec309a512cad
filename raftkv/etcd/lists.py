"""Serves ranges of any size in bounded memory, encoding each page as it arrives."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from itertools import islice, takewhile
from typing import Any, Final
from weakref import WeakValueDictionary

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Parts
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.kv import thresholds
from raftkv.base.kv.results import Kv
from raftkv.errors import Compacted
from raftkv.etcd import translate
from raftkv.etcd.member import Member
from raftkv.etcd.ranges import Arrangement
from raftkv.etcd.shared_pairs import PairEncoder

POLL_SECONDS: Final = 0.05
"""How often a waiting large response checks whether older responses have freed enough memory."""
RENEW_SECONDS: Final = 1.0
"""Between two renewals of a pin. A slower renewal only makes the next one follow at once."""
STALL_SECONDS: Final = 30.0
"""A waiting response fails if the older responses make no progress for this long."""
RangeResponse: Final = MESSAGES["RangeResponse"]


class _Response(Parts):
    """A range response, from its first page until its last part has been sent."""

    sorting_bytes = 0
    """The memory of the pairs that wait to be sorted."""
    pin = 0
    """The revision at which further pages will be read, or 0 after the last page."""
    renew_at = 0.0

    @property
    def memory_bytes(self) -> int:
        return self.size + self.sorting_bytes


class Lists:
    """Builds range responses. Large ones take turns when they would need too much memory."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._encoder = PairEncoder()
        self._large: WeakValueDictionary[int, _Response] = WeakValueDictionary()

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
        response = _Response()
        arrangement = Arrangement(request)
        pages = self._member.pages(translate.to_range(request), request.serializable)
        try:
            async with contextlib.aclosing(pages):
                async for page in pages:
                    pairs, count, more, revision = page
                    response.pin = (max(request.revision, 0) or revision) if more else 0
                    ready = arrangement.add(pairs)
                    response.sorting_bytes = arrangement.held_bytes
                    await self._wait_for_memory(response, request)
                    await self._add(response, ready, request)
                    if arrangement.is_complete:
                        break
            await self._add(response, arrangement.merged(), request)
        except BaseException:
            response.clear()  # The traceback refers to it.
            raise
        finally:
            response.sorting_bytes = 0
        header = self._member.header(revision)
        head = RangeResponse(header=header, more=more or arrangement.is_cut, count=count)
        response.appendleft(head.SerializeToString())
        return response

    async def _add(self, response: _Response, pairs: Iterable[Kv], request: Any) -> None:
        rest = iter(pairs)
        while part := list(islice(rest, thresholds.current.step_keys)):
            if response:
                await trio.lowlevel.checkpoint()
            response.append(self._encoder.encode(part, request.keys_only))
            await self._wait_for_memory(response, request)

    async def _wait_for_memory(self, response: _Response, request: Any) -> None:
        """Wait while large responses take too much memory. The oldest one never waits.

        Raises GrpcError if the older responses make no progress, because nobody reads them.
        """
        if response.memory_bytes <= thresholds.current.large_response_bytes:
            return
        self._large[id(response)] = response
        seen, deadline = 0, 0.0
        while older := self._bytes_ahead_of(response):
            now = trio.current_time()
            if older != seen:
                seen, deadline = older, now + STALL_SECONDS
            elif now >= deadline:
                raise GrpcError(
                    Status.RESOURCE_EXHAUSTED,
                    "etcdserver: other clients are not reading their large responses; "
                    "try again later, or read the range in pages, with a limit",
                )
            if response.pin and now >= response.renew_at:
                response.renew_at = now + RENEW_SECONDS
                await self._member.renew_pin(request.key, response.pin, request.serializable)
            await trio.sleep(POLL_SECONDS)

    def _bytes_ahead_of(self, response: _Response) -> int:
        """Return the memory of the older large responses, or 0 if there is enough for all."""
        large = list(self._large.values())
        if sum(each.memory_bytes for each in large) <= thresholds.current.response_memory_bytes:
            return 0
        older = takewhile(lambda each: each is not response, large)
        return sum(each.memory_bytes for each in older)
