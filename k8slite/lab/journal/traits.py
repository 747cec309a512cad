"""What a fault does to its targets, as far as the checks need to know. Pure.

Each fault class declares its traits, and the runner records them in the journal. Checks ask
`FaultSpan.has` instead of comparing names, so they also understand Chaos Mesh and plugin faults.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import Final, NamedTuple, Self


class Trait(enum.Flag):
    """The properties of a fault that affect verdicts. Combine them with `|`."""

    NONE = 0
    STOPS = enum.auto()
    """The target does no work from the fault's start to its end."""
    FREEZES = enum.auto()
    """The target's processes are suspended, and later resume with their state."""
    SHUTS_DOWN = enum.auto()
    """The target stops gracefully. The pods of a node keep running."""
    CRASHES = enum.auto()
    """The target ends abruptly, which counts toward a container's restart back-off."""
    ENDS_CONTAINERS = enum.auto()
    """The fault itself sends containers a signal that ends them."""
    MAY_END_CONTAINERS = enum.auto()
    """A container that restarts during the fault is not to blame for that."""
    CUTS_LINKS = enum.auto()
    """No packet passes the fault's links."""
    LOSES_PACKETS = enum.auto()
    """Some packets are lost, but no connection is refused."""
    ONLY_SLOWS = enum.auto()
    """The target usually keeps working, and refuses no connection."""
    SKEWS_CLOCK = enum.auto()
    """The target reads the wrong time."""
    DISTORTS_TIMERS = enum.auto()
    """Even a correct program may miss its own deadlines, because it is stalled or misled."""
    STALLS_LEASES = enum.auto()
    """The target cannot renew a Lease, but its other requests work."""
    DISTURBS_API = enum.auto()
    """Requests to the Kubernetes API fail or are late, although the API servers work."""


RESTARTS: Final = Trait.ENDS_CONTAINERS | Trait.MAY_END_CONTAINERS
KILLS: Final = RESTARTS | Trait.CRASHES | Trait.STOPS
PAUSES: Final = Trait.STOPS | Trait.FREEZES | Trait.DISTORTS_TIMERS
SKEWS: Final = Trait.SKEWS_CLOCK | Trait.DISTORTS_TIMERS | Trait.ONLY_SLOWS
UNDECLARED: Final = Trait.MAY_END_CONTAINERS | Trait.DISTORTS_TIMERS
"""What is assumed of a fault that declares nothing, so that its victims are not blamed for it."""


class FaultTraits(NamedTuple):
    """The traits of the fault with this id. It is written just before the `FaultStarted`."""

    t: float
    id: int
    names: Sequence[str] = ()

    @classmethod
    def of(cls, t: float, id_: int, traits: Trait) -> Self:
        return cls(t, id_, tuple(str(trait.name) for trait in traits))

    @property
    def traits(self) -> Trait:
        """The named traits, without any that only a later release knows."""
        return Trait(sum(trait.value for trait in Trait if trait.name in self.names))
