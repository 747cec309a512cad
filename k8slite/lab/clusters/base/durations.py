"""Durations as tests write them. Pure."""

from __future__ import annotations

import datetime
import math
import re

from k8slite.api.values.duration import parse_duration

__all__ = ["Duration", "seconds_of"]

Duration = str | float | datetime.timedelta
"""Text as in Kubernetes ("90s", "1h30m"), also with days ("2d"); seconds; or a timedelta."""


def seconds_of(duration: Duration) -> float:
    """Raises ValueError for anything but a finite duration from 0 on."""
    try:
        if isinstance(duration, datetime.timedelta):
            seconds = duration.total_seconds()
        elif not isinstance(duration, str):
            seconds = float(duration)
        elif days := re.fullmatch(r"(\d+)d(.*)", duration):
            seconds = int(days[1]) * 86_400 + parse_duration(days[2] or "0")
        else:
            seconds = parse_duration(duration)
    except (ValueError, TypeError):
        seconds = math.nan
    if not 0 <= seconds < math.inf:
        raise ValueError(f"{duration!r} is not a duration from 0 on, such as '30s', '10m' or '1d'")
    return seconds
