"""Level-triggered loops: run a function whenever objects of some kinds have changed."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence

import trio

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.apiserver.objects import encode, storage_key
from k8slite.apiserver.request.call import Context
from k8slite.apiserver.store.base import Changed, Unchanged, Write
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.events import Interest
from k8slite.apiserver.watching.subscription import Subscription
from k8slite.recovery import recover
from raftkv.errors import KvError

log = logging.getLogger(__name__)

RETRY_SECONDS = 0.5
FAILED_SECONDS = 10.0
QUEUE_EVENTS_MAX = 1_000


async def run_rounds(
    context: Context,
    kinds: Sequence[Kind],
    work: Callable[[], Awaitable[bool]],
    *,
    every_seconds: float = float("inf"),
    retry_seconds: float = RETRY_SECONDS,
) -> None:
    """Call `work` at the start and whenever objects of these kinds change, until cancelled.

    It also runs at least every `every_seconds`, and after `retry_seconds` if it returns False.
    """
    news = trio.Event()

    async def listen(kind: Kind) -> None:
        cache = context.watch_cache.cache(kind)
        while True:
            subscription = Subscription(QUEUE_EVENTS_MAX)
            with cache.groups.joined(Interest(), subscription):
                news.set()
                while not subscription.closed:
                    await subscription.take()
                    news.set()

    async with trio.open_nursery() as nursery:
        for kind in kinds:
            nursery.start_soon(listen, kind)
        while True:
            news = trio.Event()
            seconds = min(every_seconds, FAILED_SECONDS)
            with recover(f"a round for {kinds[0].resource}"):
                seconds = every_seconds if await work() else retry_seconds
            with trio.move_on_after(seconds):
                await news.wait()


async def rewrite(context: Context, kind: Kind, entry: Entry, new: Obj | None) -> bool:
    """Replace the object of an entry by `new`, or delete it if None. Returns False if the store is
    unavailable.

    Every API server does the same work, so another one may have made the change already. Then
    nothing is written, and that change triggers the next round.
    """
    try:
        await replace(context, kind, entry, new)
    except Changed:
        log.debug("%s changed meanwhile key=%s", kind.resource, entry.key)
    except (KvError, trio.TooSlowError) as error:
        log.warning("retry kind=%s key=%s: %s", kind.resource, entry.key, error)
        return False
    return True


async def replace(
    context: Context, kind: Kind, entry: Entry, new: Obj | None, unchanged: Sequence[Entry] = ()
) -> int:
    """Replace or delete an object, if neither it nor the `unchanged` ones of its kind have changed.

    Returns the revision of the commit. Raises Changed, KvError or trio.TooSlowError.
    """
    key = storage_key(kind, entry.namespace, entry.name)
    value = None if new is None else encode(new)
    given = [Unchanged(storage_key(kind, e.namespace, e.name), e.revision) for e in unchanged]
    with trio.fail_after(context.config.store_seconds):
        return await context.store.commit([Write(key, value, entry.revision)], given)
