"""The message in which the supervisor tells a fleet the faults of one of its nodes."""

from __future__ import annotations

import attrs


@attrs.frozen
class NodeFaults:
    """The faults of one node in a fleet. A link has the arguments of `Shaper.set`, or none."""

    is_dead: bool = False
    is_paused: bool = False
    clock_offset: float = 0.0
    to_api: tuple[float, ...] = ()
    from_api: tuple[float, ...] = ()
