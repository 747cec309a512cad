"""Ways to use one shared store through several clients, as several API servers do."""

from __future__ import annotations

import multiprocessing
import traceback
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, ExitStack
from multiprocessing.connection import Connection
from typing import Any, TypeVar

import attrs

from k8slite.apiserver.store.base import Item, Page, Store, Unchanged, Watch, Write

T = TypeVar("T")


@attrs.frozen(kw_only=True)
class TwoClients:
    """A `Store` that writes through one client and reads through another.

    It reveals state that a client keeps to itself, such as a cache or the compacted revision.
    """

    writer: Store
    reader: Store

    async def current_revision(self) -> int:
        return await self.reader.current_revision()

    async def get(self, key: bytes) -> Item | None:
        return await self.reader.get(key)

    async def page(self, start: bytes, end: bytes, limit: int = 0, revision: int = 0) -> Page:
        return await self.reader.page(start, end, limit, revision)

    async def commit(self, writes: Sequence[Write], given: Sequence[Unchanged] = ()) -> int:
        return await self.writer.commit(writes, given)

    async def compact(self, revision: int) -> None:
        await self.writer.compact(revision)

    def watch(self, prefix: bytes, start_revision: int) -> AbstractAsyncContextManager[Watch]:
        return self.reader.watch(prefix, start_revision)


def run_in_processes(functions: Sequence[Callable[[], T]]) -> list[T]:
    """Call the functions at the same time, each in its own process. Raises AssertionError.

    The processes are forked, because a test's backend and fixtures often cannot be pickled.
    """
    context = multiprocessing.get_context("fork")
    pipes = []
    with ExitStack() as stack:
        for function in functions:
            ours, theirs = context.Pipe()
            pipes.append(stack.enter_context(ours))
            with theirs:
                process = context.Process(target=_answer, args=(function, theirs))
                process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
        for pipe in pipes:
            pipe.send("start")
        return [_receive(pipe) for pipe in pipes]


def _answer(function: Callable[[], object], pipe: Connection) -> None:
    pipe.recv()
    try:
        pipe.send((function(), ""))
    except BaseException:  # pytest's failures are not Exceptions
        pipe.send((None, traceback.format_exc()))


def _receive(pipe: Connection) -> Any:
    try:
        result, failure = pipe.recv()
    except EOFError:
        raise AssertionError("a client's process ended without a result") from None
    assert not failure, f"a client failed in its own process:\n{failure}"
    return result
