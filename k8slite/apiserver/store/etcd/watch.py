"""A watch of etcd that survives lost connections and members, without gaps or duplicates."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from typing import Any, Final

import trio

from k8slite.apiserver.store.base import Batch, Change, prefix_end
from k8slite.apiserver.store.etcd.endpoints import LEADER, Endpoints, kv_error
from k8slite.apiserver.store.etcd.messages import DELETE, STATUS, WATCH
from raftkv.base.grpc.call import Call
from raftkv.base.grpc.channel import Channel
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.status import GrpcError
from raftkv.errors import Compacted, KvError, NotApplied, Timeout

OPEN_SECONDS: Final = 5.0
PROGRESS: Final = MESSAGES["WatchRequest"](progress_request=MESSAGES["WatchProgressRequest"]())
PROGRESS_SINCE: Final = {(3, 4): 31, (3, 5): 13}
"""The first patch releases that answer all progress requests, and never before earlier events (etcd
issues 15220 and 17507). Later minor releases all do.
"""


def has_reliable_progress(version: str) -> bool:
    """Return whether progress requests are reliable in this version."""
    parts = [int(part) for part in version.partition("-")[0].split(".") if part.isdecimal()]
    major, minor, patch, *_ = (*parts, 0, 0, 0)
    return (major, minor) > (3, 5) or patch >= PROGRESS_SINCE.get((major, minor), 2**31)


class EtcdWatch:
    """A `Watch` on etcd that reconnects after failures. Call `open` first and `close` last.

    `name` converts etcd's keys. `touch` writes a marker below a prefix, whose event shows the
    progress of the watch. It is used for versions with unreliable progress requests.
    """

    def __init__(
        self,
        endpoints: Endpoints,
        prefix: bytes,
        start_revision: int,
        name: Callable[[bytes], bytes],
        touch: Callable[[bytes], Awaitable[None]],
    ) -> None:
        self._endpoints = endpoints
        self._prefix = prefix
        self._next = start_revision
        self._name = name
        self._touch = touch
        self._touching = False
        self._stack = AsyncExitStack()
        self._call: Call | None = None
        self._channel: Channel | None = None
        self._tells_progress = False

    async def open(self) -> None:
        """Open the watch on any member. Raises KvError."""
        patience = self._endpoints.patience()
        while self._call is None:
            channel = self._endpoints.channel
            problem, silent = f"no watch within {OPEN_SECONDS:g} s", True
            with trio.move_on_after(OPEN_SECONDS):
                try:
                    status = await channel.unary(STATUS, MESSAGES["StatusRequest"]())
                    self._tells_progress = has_reliable_progress(status.version)
                    call = await self._stack.enter_async_context(
                        channel.stream(WATCH, metadata=LEADER)
                    )
                    await call.send(self._request())
                    created = await anext(call)
                except StopAsyncIteration:
                    problem, silent = "it ended a watch", False
                except GrpcError as error:
                    problem = _passing(kv_error(error))
                    silent = False
                else:
                    if created.canceled:
                        raise KvError(created.cancel_reason)
                    self._call, self._channel = call, channel
                    self._next = self._next or created.header.revision + 1
                    return
            await self.close()
            self._endpoints.leave(channel, problem, silent=silent)
            await patience.wait()

    def _request(self) -> Any:
        # Older releases of etcd omit the deletions of the compacted revision without an error. From
        # one revision earlier, such a watch is refused as compacted instead.
        start = self._next - 1 if self._next > 1 else self._next
        create = MESSAGES["WatchCreateRequest"](
            key=self._prefix,
            range_end=prefix_end(self._prefix),
            start_revision=start,
            progress_notify=True,
        )
        return MESSAGES["WatchRequest"](create_request=create)

    async def close(self) -> None:
        self._call = None
        await self._stack.aclose()

    def __aiter__(self) -> AsyncIterator[Batch]:
        return self

    async def __anext__(self) -> Batch:
        """Return the next batch of changes, reconnecting if necessary.

        Raises Compacted, or KvError for errors that every member would report.
        """
        while True:
            if self._call is None:
                await self.open()
            assert self._call is not None
            problem = "it ended a watch"
            try:
                response = await anext(self._call)
            except StopAsyncIteration:
                pass
            except GrpcError as error:
                problem = _passing(kv_error(error))
            else:
                if not response.canceled:
                    return self._batch(response)
                if response.compact_revision:
                    raise Compacted("", response.compact_revision)
                problem = response.cancel_reason or problem
            await self.close()
            if self._channel is not None:
                self._endpoints.leave(self._channel, problem)

    def _batch(self, response: Any) -> Batch:
        events = response.events
        # With events, the header may be ahead: a watch that catches up gets a part at a time.
        revision = events[-1].kv.mod_revision if events else response.header.revision
        changes = [
            Change(self._name(kv.key), None if event.type == DELETE else kv.value, kv.mod_revision)
            for event in events
            if (kv := event.kv).key[-1] and kv.mod_revision >= self._next
        ]
        self._next = max(self._next, revision + 1)
        return Batch(revision, changes)

    async def request_progress(self) -> None:
        if self._call is None or self._touching:
            return
        self._touching = True
        try:
            if self._tells_progress:
                await self._call.send(PROGRESS)
            else:
                await self._touch(self._prefix)
        except (GrpcError, KvError):
            return  # the watch gets the same error
        finally:
            self._touching = False


def _passing(error: KvError) -> str:
    """Return the message of a transient error from one member, and re-raise any other error."""
    if isinstance(error, (NotApplied, Timeout)):
        return str(error)
    raise error
