"""Ages as kubectl shows them: "5s", "2m30s", "3h20m", "5d", "2y130d"."""

from __future__ import annotations

from k8slite.api.meta import parse_time
from k8slite.api.values.duration import human_duration

UNKNOWN = "<unknown>"


def age(timestamp: str | None, now: float) -> str:
    """Return the time since an RFC 3339 timestamp; "<unknown>" without one."""
    if not timestamp:
        return UNKNOWN
    try:
        return human_duration(now - parse_time(timestamp))
    except ValueError:
        return UNKNOWN
