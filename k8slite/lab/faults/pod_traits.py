"""Declares what each pod effect requires, and how to read its evidence. Pure.

This needs no cluster, so an unsupported scenario is rejected before a cluster starts. The effects
are implemented by `lab/injection/processes/pods/mechanisms.py`.
"""

from __future__ import annotations

import enum
from typing import Final, NamedTuple, assert_never

from k8slite.lab.faults.effect_values import (
    ClockOffset,
    Deleted,
    DiskLoss,
    DiskPreparation,
    DiskState,
    DnsFailure,
    Killed,
    KilledOnce,
    Paused,
    Resets,
    ShutDown,
)
from k8slite.lab.faults.file_changes import FileChange
from k8slite.lab.faults.pod_faults import PodEffect, Pressure, Shaping
from k8slite.lab.faults.points import FailingCalls, StoppedAtPoint, Traced


class Need(enum.Flag):
    """What pods must have for an effect."""

    NOTHING = 0
    PROCESSES = enum.auto()
    """Programs that run, unlike on fake nodes."""
    NETWORK = enum.auto()
    """An address of their own, unlike with hostNetwork."""
    NAME_SERVER = enum.auto()
    VOLUMES = enum.auto()
    DISKS = enum.auto()
    """A loop device below each volume, which needs root."""
    CGROUPS = enum.auto()
    """A cgroup for each container, which needs root."""
    X86_64 = enum.auto()
    """An architecture that supports clock skew. Despite the name, this includes arm64."""


class Traits(NamedTuple):
    """What an effect on pods requires, and how its evidence is read."""

    needs: Need
    nothing: str = "the pods had no running container"
    """The text of the evidence if the effect's mechanism has counted nothing."""
    holds: bool = False
    """Whether the pods' containers are prevented from starting while the fault lasts."""
    proof: str = ""
    """The counter that proves that the fault took effect; empty if any counter does."""


FILES_CHANGED: Final = "files changed"
SHUT_DOWN: Final = "containers shut down"
CALLS_HIT: Final = "calls hit"
POINTS_SEEN: Final = "points seen"
_ON_DISKS: Final = Need.VOLUMES | Need.DISKS
_NO_PACKET: Final = "no packet was affected: the pods need traffic while the fault lasts"
_NO_QUERY: Final = "the pods looked up none of the names while the fault lasted"
_NO_SKEW: Final = "no skew could be measured in the pods: they must run, and not be paused"
_NO_SYNC: Final = "the pods synced nothing on their volumes while the fault lasted"


def traits_of(effect: PodEffect) -> Traits:
    """Return the requirements and evidence rules of a pod effect."""
    match effect:
        # Signals
        case Killed(power=False):  # pods of fake nodes are deleted instead
            return Traits(Need.NOTHING, holds=True)
        case KilledOnce():
            return Traits(Need.PROCESSES)
        case Paused():
            return Traits(Need.PROCESSES, holds=True)
        case ShutDown():
            return Traits(Need.PROCESSES, "no container has ended", holds=True, proof=SHUT_DOWN)
        case Deleted():
            return Traits(Need.NOTHING, "the pods were gone already")
        # Network and DNS
        case Shaping():
            return Traits(Need.PROCESSES | Need.NETWORK, _NO_PACKET)
        case Resets():
            return Traits(Need.PROCESSES | Need.NETWORK, "the pods had no connection to reset")
        case DnsFailure():
            return Traits(Need.PROCESSES | Need.NETWORK | Need.NAME_SERVER, _NO_QUERY)
        # Volumes
        case Killed():
            return Traits(_ON_DISKS, holds=True)
        case DiskLoss():
            return Traits(Need.VOLUMES, holds=True)
        case FileChange():
            return Traits(Need.VOLUMES, "no file was changed", holds=True, proof=FILES_CHANGED)
        case DiskPreparation():
            return Traits(_ON_DISKS, "the pods write to no volume of the cluster", holds=True)
        case DiskState():
            return Traits(
                _ON_DISKS, "no volume of the pods was in use" if effect.full else _NO_SYNC
            )
        # Stress
        case Pressure():
            return Traits(Need.CGROUPS)
        # Clocks
        case ClockOffset():
            return Traits(Need.PROCESSES | Need.X86_64, _NO_SKEW)
        # Calls
        case StoppedAtPoint() | FailingCalls():
            later = traits_of(effect.then).needs if effect.then else Need.NOTHING
            return Traits(Need.PROCESSES | later, "the point was not reached", proof=CALLS_HIT)
        case Traced():
            return Traits(Need.PROCESSES, "no point was seen")
        case _:
            assert_never(effect)
