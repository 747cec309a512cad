"""The effects that a fault can have, as values. They are all that a cluster knows of a fault.

Each kind of cluster has one `match` over `Effect`, so a new effect is a type error until every
cluster carries it out or refuses it. A new fault with one of these effects changes no cluster.
"""

from __future__ import annotations

from typing import TypeAlias

from k8slite.lab.faults.effect_values import (
    ApiDisturbance,
    ClockOffset,
    DiskLoss,
    DiskPreparation,
    DiskState,
    DnsFailure,
    Killed,
    LeaseStall,
    LinkState,
    Paused,
    Resets,
    Scripted,
    ShutDown,
)
from k8slite.lab.faults.file_changes import FileChange
from k8slite.lab.faults.pod_faults import PodFault, Pressure
from k8slite.lab.faults.points import Traced

__all__ = [
    "ApiDisturbance", "ClockOffset", "DiskLoss", "DiskPreparation", "DiskState", "DnsFailure",
    "Effect", "Killed", "LinkState", "Paused", "ProcessEffect", "Resets", "Scripted", "ShutDown",
]  # fmt: skip

ProcessEffect: TypeAlias = Killed | Paused | ShutDown
Effect: TypeAlias = (
    ProcessEffect
    | LinkState
    | Resets
    | DnsFailure
    | DiskState
    | DiskLoss
    | ClockOffset
    | PodFault
    | DiskPreparation
    | Pressure
    | FileChange
    | ApiDisturbance
    | LeaseStall
    | Scripted
    | Traced
)
