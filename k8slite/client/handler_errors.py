"""Keeps an exception in an informer's handler or index from affecting other objects."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import trio

from k8slite.api.meta import Obj, key
from k8slite.client.item_errors import report_item_error

ShowError = Callable[[str, Obj, str], None]
"""Called with the name of the informer, the object, and a message for an Event."""

RETRY_SECONDS: Final = (0.1, 0.4, 1.6, 6.4, 25.6)
"""The delays before the retries of a handler. After the last, it waits for the next change."""


class HandlerErrors:
    """Reports the errors of the informers of one component, and retries their handlers.

    An AssertionError still ends the process, since handlers maintain state that all objects share.
    """

    def __init__(self, nursery: trio.Nursery, show: ShowError) -> None:
        self._nursery = nursery
        self._show = show

    def attempt(self, resource: str, obj: Obj, call: Callable[[], object]) -> bool:
        """Call a function about an object. Returns whether it succeeded."""
        try:
            call()
        except Exception as error:  # any bug must fail only this object
            self.report(resource, obj, error)
            return False
        return True

    def report(self, resource: str, obj: Obj, error: Exception) -> None:
        if isinstance(error, AssertionError):
            raise error
        message = report_item_error(f"a handler of {resource}", key(obj), error)
        self._show(f"{resource}-informer", obj, message)

    def retry(
        self, resource: str, obj: Obj, call: Callable[[], object], is_current: Callable[[], bool]
    ) -> None:
        """Repeat a failed call with backoff, until it succeeds or a newer change replaces it."""

        async def repeat() -> None:
            for seconds in RETRY_SECONDS:
                await trio.sleep(seconds)
                if not is_current() or self.attempt(resource, obj, call):
                    return

        self._nursery.start_soon(repeat, name=f"retry {resource}")
