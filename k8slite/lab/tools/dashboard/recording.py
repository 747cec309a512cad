"""Turns the faults of a session into a scenario that repeats them. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final

import attrs

from k8slite.lab.faults.values import Fault
from k8slite.lab.scenario.steps import Inject, Step, Wait

MARGIN_SECONDS: Final = 2.0
"""The wait before the first fault and after the last."""
QUIET_SECONDS_MAX: Final = 15.0
"""A longer time without any fault is shortened: it was the user who waited, not the cluster."""


@attrs.define
class Episode:
    """A fault as it was asked for, when it began, and when it was healed by hand or ran out."""

    fault: Fault
    start: float
    planned: float
    end: float = math.inf


def _rounded(seconds: float) -> float:
    return max(round(seconds, 1), 0.1)


def steps_of(episodes: Sequence[Episode], now: float) -> tuple[Step, ...]:
    """Return steps with the same order, overlaps and durations. Every fault gets an end."""
    steps: list[Step] = []
    previous: float | None = None
    quiet_from = -math.inf
    for episode in sorted(episodes, key=lambda each: each.start):
        if previous is None:
            steps.append(Wait(MARGIN_SECONDS))
        else:
            skipped = max(0.0, episode.start - quiet_from - QUIET_SECONDS_MAX)
            steps.append(Wait(_rounded(episode.start - previous - skipped)))
        fault, lasted = episode.fault, episode.planned
        if episode.end - episode.start < lasted - 0.1:
            fault = attrs.evolve(fault, seconds=(lasted := _rounded(episode.end - episode.start)))
        elif math.isinf(lasted):
            fault = attrs.evolve(fault, seconds=(lasted := _rounded(now - episode.start)))
        steps.append(Inject(fault))
        previous, quiet_from = episode.start, max(quiet_from, episode.start + lasted)
    if previous is not None:
        steps.append(Wait(_rounded(quiet_from - previous + MARGIN_SECONDS)))
    return tuple(steps)
