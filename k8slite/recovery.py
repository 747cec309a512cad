"""Contains the damage from unexpected exceptions in a server.

Clients, webhooks and aggregated servers can send anything, and code that overlooks a case fails
with a TypeError, a KeyError or the like. That is a bug and is logged as one, but it ends only the
request, connection or round in which it happened. A broken invariant (AssertionError) still ends
the process.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from k8slite.api.status import ApiError
from raftkv.errors import KvError

log = logging.getLogger(__name__)

UNFORESEEN = (
    TypeError, ValueError, AttributeError, LookupError, ArithmeticError, RuntimeError, SystemError,
)  # fmt: skip
RECOVERABLE = (ApiError, KvError, *UNFORESEEN)
"""Also ordinary errors, which are unforeseen where no client can be told."""


def report(error: Exception, where: str) -> None:
    log.error("unforeseen in %s", where, exc_info=error)


@contextmanager
def recover(where: str) -> Iterator[None]:
    """Report and suppress recoverable errors raised in the block or in its tasks."""
    try:
        yield
    except* RECOVERABLE as errors:
        report(errors, where)
