"""Tells the task of a request where its connection went, even if it fails or is cancelled.

The destination is chosen far below the load, by the kernel or the simulated network, and a request
that times out returns nothing. So it travels in a context variable.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

import attrs

from raftkv.base.host import Address

NO_ENDPOINT: Final = Address("", 0)
"""The destination of a connection that the proxy rejected, because it had no endpoint."""


@attrs.define
class Delivery:
    """Where one request went. `pod` and `reused` are those of its `Op`."""

    destination: Address | None = None
    pod: str | None = None
    reused: bool = False
    rerouted_from: Address | None = None
    """The endpoint that got the first SYN, if IPVS gave a retransmitted SYN to another one."""


_CURRENT: Final = ContextVar[Delivery]("delivery")


def begin_delivery() -> Delivery:
    """Start to track the request of the current task."""
    delivery = Delivery()
    _CURRENT.set(delivery)
    return delivery


def current_delivery() -> Delivery:
    """The delivery of the current task, or an unused one if its request is not tracked."""
    return _CURRENT.get(None) or Delivery()
