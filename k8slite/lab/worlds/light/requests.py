"""Control requests for a light cluster's clock."""

from __future__ import annotations

import attrs

from k8slite.cluster.control_socket.messages import Request


@attrs.frozen
class ClockReading:
    """The cluster's time, in seconds since 1970."""

    now: float


class ReadClock(Request[ClockReading]):
    """Asks for the cluster's time."""

    op = "now"


@attrs.frozen
class Advance(Request[ClockReading]):
    """Moves the cluster's time forward. Timers may be late by `step` seconds."""

    op = "advance"
    seconds: float
    step: float | None = None
