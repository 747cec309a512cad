"""Describes how `k8slite chaos search` uses a kind of fault. Pure."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any, Literal

import attrs

from k8slite.lab.faults.options import LIFETIME


@attrs.frozen(kw_only=True)
class SearchProfile:
    """What the search must know to inject a fault at random times.

    A built-in fault joins the search, and the choices of `--faults`, by setting `search_profile`.
    """

    order: int
    """The fault's position in the search's list. Seeded draws depend on it, so a new fault must
    come last."""
    family: Literal["crash", "power", "damage", "silence", "slowness", "clock", "plug-in"]
    """Faults of one family tend to expose the same bugs, so they are interchangeable when the
    search counts the pairs that it has tried. The family also sets the colour in the report."""
    phrase: str
    """What happens to the target, for findings. `{be}` and `{s}` agree with the subject, as in
    "{be} killed" and "lose{s} power". `{kind}` is the fault's name."""
    weight: float = 3
    """How often the fault is drawn, relative to the others."""
    is_fair: bool = True
    """Whether a correct system keeps its data even if every replica is hit. Only fair faults are
    used by default."""
    is_network: bool = False
    """Whether the fault affects only traffic."""
    has_shapes: bool = False
    """Whether the fault can split a group into halves, a bridge or a ring."""
    is_graceful: bool = False
    """Whether the fault waits for the program to exit, which can take the whole grace period."""
    crashes_at_points: bool = False
    """Whether the fault is also injected at crash points. If so, it needs rows in the table
    `tiers` of `lab/tools/search/weights.py`."""
    needs_disks: bool = False
    """Whether the fault must be skipped on a host that cannot put volumes on loop devices."""
    draw_options: Callable[[random.Random], dict[str, Any]] = lambda rng: {}
    """Draws the fault's options, as they are written in a scenario."""

    @property
    def ends_process(self) -> bool:
        """Whether the target's process exits."""
        return self.family in ("crash", "power", "damage")

    @property
    def causes_failover(self) -> bool:
        """Whether a leader that is hit is expected to lose its role."""
        return self.family not in ("slowness", "clock")


def draw_delay(rng: random.Random) -> dict[str, Any]:
    """Draw the option `by` of a fault that adds latency."""
    return {"by": LIFETIME.write(rng.choice([0.1, 0.3, 1.0]))}
