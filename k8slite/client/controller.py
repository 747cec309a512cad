"""The loop of a controller: workers take keys, reconcile them, and retry failures.

Errors in REQUEST_ERRORS are logged, and the key is handled again after a pause. Any other error is
a bug and ends the component.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

import trio

from k8slite.api.status import CONFLICT, ApiError
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.workqueue import K, WorkQueue

__all__ = ["run_workers"]

log = logging.getLogger(__name__)


async def run_workers(
    name: str, queue: WorkQueue[K], reconcile: Callable[[K], Awaitable[float | None]], workers: int
) -> None:
    """Handle keys with `workers` parallel tasks until cancelled.

    `reconcile` handles one key and returns after how many seconds to handle it again (None: after
    the next change).
    """
    async with trio.open_nursery() as nursery:
        for number in range(workers):
            nursery.start_soon(_work, name, queue, reconcile, name=f"{name} {number}")


async def _work(
    name: str, queue: WorkQueue[K], reconcile: Callable[[K], Awaitable[float | None]]
) -> None:
    while True:
        key = await queue.get()
        try:
            again = await reconcile(key)
        except REQUEST_ERRORS as error:
            expected = isinstance(error, ApiError) and error.code == CONFLICT
            level = logging.DEBUG if expected else logging.WARNING
            log.log(level, "retry controller=%s key=%s error=%s", name, key, error)
            queue.add_rate_limited(key)
        else:
            queue.forget(key)
            if again is not None:
                queue.add_after(key, again)
        queue.done(key)
