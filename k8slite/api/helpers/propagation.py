"""The Node annotations with which a test delays the removal of endpoints (pure).

Their value is the delay in seconds, and the Unix time at which it expires if nobody removes it.
"""

from __future__ import annotations

import math
from typing import Final

from k8slite.api import meta
from k8slite.api.meta import Obj

PROXY_DELAY: Final = "k8slite.io/propagation-delay"
"""Makes the node's proxy keep routing to pods that are no longer ready."""
ENDPOINTS_DELAY: Final = "k8slite.io/endpoints-delay"
"""Makes the controllers keep the node's pods in EndpointSlices and Endpoints, for all watchers."""
DELAY_SECONDS_MAX: Final = 300.0


def annotation_value(seconds: float, until: float) -> str:
    return f"{seconds:g} until {math.ceil(until)}"


def delay_of(node: Obj | None, now: float, annotation: str = PROXY_DELAY) -> float:
    """Return the delay that a node asks for at the Unix time `now`, or 0."""
    text = meta.annotations(node).get(annotation, "") if node else ""
    try:
        seconds, until = map(float, text.split(" until "))
    except ValueError:
        return 0.0
    return seconds if now < until and 0 < seconds <= DELAY_SECONDS_MAX else 0.0
