"""Supplies the traits of faults in journals up to 1.5, which recorded only their names. Pure.

These tables are frozen, so that old journals keep their verdicts. Do not add new faults to them.
"""

from __future__ import annotations

from typing import Final

from k8slite.lab.journal.records import FaultStarted
from k8slite.lab.journal.traits import KILLS, PAUSES, RESTARTS, SKEWS, UNDECLARED, Trait

_TRAITS: Final = {
    "kill": KILLS,
    "pause": PAUSES,
    "restart": RESTARTS | Trait.SHUTS_DOWN,
    "power-loss": KILLS,
    "partition": Trait.CUTS_LINKS,
    "drop": Trait.LOSES_PACKETS,
    "delay": Trait.ONLY_SLOWS,
    "bandwidth": Trait.ONLY_SLOWS,
    "reset": Trait.NONE,
    "fail-dns": Trait.NONE,
    "slow-disk": Trait.ONLY_SLOWS | Trait.DISTORTS_TIMERS,
    "hang-disk": Trait.DISTORTS_TIMERS,
    "fill": Trait.NONE,
    "lose-disk": KILLS,
    "prepare-disks": RESTARTS,
    "corrupt": RESTARTS | Trait.CRASHES,
    "io-error": Trait.MAY_END_CONTAINERS | Trait.CRASHES,
    "skew": SKEWS,
    "stress": Trait.DISTORTS_TIMERS,
    "api": Trait.DISTURBS_API,
}
_BUILT_IN_TASKS: Final = (
    "rolling-restart",
    "evict",
    "reschedule",
    "drain",
    "delete-pods",
    "add-control-plane",
    "remove-control-plane",
    "replace-control-plane",
    "backup",
)


def former_traits(fault: FaultStarted) -> Trait:
    """Return the traits of a fault that has no `FaultTraits` record."""
    if fault.is_maintenance:
        return Trait.NONE if fault.task in _BUILT_IN_TASKS else Trait.MAY_END_CONTAINERS
    manifest = fault.step.get("chaos-mesh", {})
    if manifest.get("manifest", manifest).get("kind") == "TimeChaos":
        return UNDECLARED | Trait.SKEWS_CLOCK
    return _TRAITS.get(fault.kind, UNDECLARED)
