"""Reports an unexpected exception that failed one item, such as a key or a pod.

The component goes on, so the bug must not go unnoticed: it is logged with its traceback, which
fails our tests, and sent as a record, which fails a chaos verdict.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import cached_property

import trio

from k8slite import recovery
from k8slite.api.meta import Obj, key
from k8slite.client.api import Api
from k8slite.client.events import EventRecorder
from k8slite.client.metrics import Metrics
from raftkv.base.host import Host
from raftkv.base.nursery import first_leaf
from raftkv.base.reports import report

METRIC = "controller_item_errors_total"
HELP = {METRIC: "Unexpected errors of a controller, each of which failed one object."}


def describe(error: BaseException) -> str:
    """Return an exception's type and message, such as "KeyError: 'team'"."""
    cause = first_leaf(error) if isinstance(error, BaseExceptionGroup) else error
    return f"{type(cause).__name__}: {cause}".removesuffix(": ")


def report_item_error(actor: str, item: str, error: Exception) -> str:
    """Log and record that `actor` failed on `item`. Returns the message for an Event."""
    message = f"{actor} failed on {item}: {describe(error)}"
    recovery.report(error, f"{actor} on {item}")
    report("itemFailed", text=message)
    return message


class ItemErrors:
    """Shows the unexpected errors of controllers as Events and as a metric."""

    def __init__(self, api: Api, host: Host, nursery: trio.Nursery, metrics: Metrics) -> None:
        self._api = api
        self._host = host
        self._nursery = nursery
        metrics.describe(HELP)
        self._count = metrics.counter(METRIC, ("controller",))

    @cached_property
    def _recorder(self) -> EventRecorder:
        recorder = EventRecorder(self._api, self._host, "controller-manager")
        self._nursery.start_soon(recorder.run, name="events controller-manager")
        return recorder

    def show(self, controller: str, obj: Obj | None, message: str) -> None:
        """Count an error that is already reported, and record an Event if the object exists."""
        self._count.add(controller)
        if obj is not None:
            self._recorder.event(obj, "Warning", "InternalError", message)

    @contextmanager
    def contained(self, controller: str, obj: Obj | None = None) -> Iterator[None]:
        """Report and suppress an error about one object, in a loop that will come back to it."""
        try:
            yield
        except Exception as error:  # any bug must fail only this object
            item = "a periodic check" if obj is None else key(obj)
            self.show(controller, obj, report_item_error(f"controller {controller}", item, error))


def uncontained(controller: str, obj: Obj | None = None) -> AbstractContextManager[None]:
    """Stand in for `ItemErrors.contained` where errors should propagate."""
    return nullcontext()
