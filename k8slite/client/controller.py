"""The loop of a controller: workers take keys, reconcile them, and retry failures.

Errors in REQUEST_ERRORS are logged, and the key is handled again after a pause. Any other exception
is a bug: it is logged with its traceback, and the key is retried in the same way.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

import trio

from k8slite.api.status import CONFLICT, ApiError
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.item_errors import report_item_error
from k8slite.client.workqueue import K, WorkQueue

log = logging.getLogger(__name__)


async def run_workers(
    name: str,
    queue: WorkQueue[K],
    reconcile: Callable[[K], Awaitable[float | None]],
    workers: int,
    *,
    on_error: Callable[[K, str], None] | None = None,
) -> None:
    """Handle keys with `workers` parallel tasks until cancelled.

    `reconcile` handles one key and returns after how many seconds to handle it again (None: after
    the next change). If it raises an unexpected exception, `on_error` gets the key and a message,
    for example to record an Event.
    """
    async with trio.open_nursery() as nursery:
        for number in range(workers):
            nursery.start_soon(_work, name, queue, reconcile, on_error, name=f"{name} {number}")


async def _work(
    name: str,
    queue: WorkQueue[K],
    reconcile: Callable[[K], Awaitable[float | None]],
    on_error: Callable[[K, str], None] | None,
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
        except Exception as error:  # any bug must fail only this key
            message = report_item_error(f"controller {name}", str(key), error)
            if on_error is not None:
                on_error(key, message)
            queue.add_rate_limited(key)
        else:
            queue.forget(key)
            if again is not None:
                queue.add_after(key, again)
        queue.done(key)
