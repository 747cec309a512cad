"""Delays the removal of endpoints, as the proxies of a large or busy cluster do (pure).

New endpoints are never delayed, because that would hide a missing readiness probe.
"""

from __future__ import annotations

import itertools
import math

from k8slite.api.meta import Obj


class StaleEndpoints:
    """Endpoints that are no longer ready but still get traffic, as additional EndpointSlices."""

    def __init__(self) -> None:
        self._kept: list[tuple[float, Obj]] = []
        self._numbers = itertools.count()

    @property
    def slices(self) -> list[Obj]:
        return [stale for _, stale in self._kept]

    @property
    def next_expiry(self) -> float:
        return min((until for until, _ in self._kept), default=math.inf)

    def keep(self, old: Obj, new: Obj | None, until: float) -> Obj | None:
        """Keep the ready endpoints that a slice has lost, if any, and return them as a slice."""
        remaining = [endpoint.get("addresses") for endpoint in _ready(new or {})]
        lost = [endpoint for endpoint in _ready(old) if endpoint.get("addresses") not in remaining]
        if not lost:
            return None
        metadata = {**old["metadata"], "name": f"stale/{next(self._numbers)}"}
        stale = {**old, "metadata": metadata, "endpoints": lost}
        self._kept.append((until, stale))
        return stale

    def expire(self, now: float) -> list[Obj]:
        """Forget the slices whose time is over, and return them."""
        expired = [stale for until, stale in self._kept if until <= now]
        self._kept = [(until, stale) for until, stale in self._kept if until > now]
        return expired


def _ready(endpoint_slice: Obj) -> list[Obj]:
    return [
        endpoint
        for endpoint in endpoint_slice.get("endpoints") or ()
        if (endpoint.get("conditions") or {}).get("ready") is not False
    ]
