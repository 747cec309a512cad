"""The interface of a running load."""

from __future__ import annotations

from typing import Protocol

__all__ = ["Workload"]


class Workload(Protocol):
    """Sends the requests of one load, and records them."""

    problem: str
    """Why `prepare` has not returned yet."""

    async def prepare(self) -> None:
        """Wait until requests can succeed. The caller limits the time."""
        ...

    async def observe(self) -> None:
        """Record what happens besides requests, such as watch events, until cancelled."""
        ...

    async def send(self, due: float) -> None:
        """Send and record the request that is due at this time of trio's clock."""
        ...

    async def finish(self) -> None:
        """Record the final state. The caller limits the time."""
        ...
