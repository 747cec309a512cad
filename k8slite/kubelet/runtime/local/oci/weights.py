"""Converts cgroup v1 CPU shares to cgroup v2 weights. Pure.

Weights count only among siblings, so containers and pods can have different scales.
"""

from __future__ import annotations

import math
from typing import Final

SHARES_MIN: Final = 2
SHARES_MAX: Final = 262144


def container_weight(shares: int) -> int:
    """Convert a container's CPU shares to a cgroup v2 weight.

    Like runc 1.3.2+ and crun 1.23+, this uses a curve through the minimum, the default (1024
    shares, weight 100) and the maximum.
    """
    x = math.log2(_within_range(shares))
    return math.ceil(10 ** ((x - 1) * (x + 126) / 612))


def pod_weight(shares: int) -> int:
    """Convert a pod's CPU shares to a cgroup v2 weight linearly, like the upstream kubelet."""
    return 1 + (_within_range(shares) - SHARES_MIN) * 9999 // (SHARES_MAX - SHARES_MIN)


def _within_range(shares: int) -> int:
    return max(SHARES_MIN, min(shares, SHARES_MAX))
