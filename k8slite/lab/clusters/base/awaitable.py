"""Makes the blocking methods of a cluster awaitable, by running them in threads."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import attrs

__all__ = ["AwaitableCluster"]


@attrs.frozen
class AwaitableCluster:
    """Has each method of a cluster as a coroutine function, for asyncio and trio.

    An operator that runs in the test's own event loop needs this: it could not work while the test
    blocks in `wait_for`.
    """

    _cluster: object

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        method = getattr(self._cluster, name)
        if not callable(method):
            raise AttributeError(f"{name} is no method: use cluster.{name}, without aio")

        async def call(*arguments: Any, **options: Any) -> Any:
            import asyncio

            __tracebackhide__ = True
            work = partial(method, *arguments, **options)
            try:
                asyncio.get_running_loop()
            except RuntimeError:
                import trio

                return await trio.to_thread.run_sync(work, abandon_on_cancel=True)
            return await asyncio.to_thread(work)

        return call
