"""The registry of pod fault mechanisms, one per family of faults."""

from __future__ import annotations

from typing import Any, assert_never

from k8slite.lab.faults import effect_values as effects
from k8slite.lab.faults.file_changes import FileChange
from k8slite.lab.faults.pod_faults import PodEffect, Pressure, Shaping
from k8slite.lab.faults.points import Traced
from k8slite.lab.injection.processes.pods.calls import PodCalls
from k8slite.lab.injection.processes.pods.clocks import PodClocks
from k8slite.lab.injection.processes.pods.filters import PacketFilters
from k8slite.lab.injection.processes.pods.mechanism import PodMechanism
from k8slite.lab.injection.processes.pods.resets import ConnectionResets
from k8slite.lab.injection.processes.pods.restarts import Restarts
from k8slite.lab.injection.processes.pods.signals import Signals
from k8slite.lab.injection.processes.pods.stress import PodStress
from k8slite.lab.injection.processes.pods.volume_faults import VolumeFaults


def mechanism_of(effect: PodEffect) -> type[PodMechanism[Any]]:
    """The mechanism for an effect. The injector makes one of each when it is first needed."""
    match effect:
        case effects.Killed(power=False) | effects.KilledOnce():
            return Signals.of(effect)
        case effects.Paused() | effects.Deleted():
            return Signals.of(effect)
        case effects.ShutDown():
            return Restarts.of(effect)
        case effects.Resets():
            return ConnectionResets.of(effect)
        case Shaping() | effects.DnsFailure():
            return PacketFilters.of(effect)
        case effects.Killed() | effects.DiskState():
            return VolumeFaults.of(effect)
        case effects.DiskLoss() | effects.DiskPreparation() | FileChange():
            return VolumeFaults.of(effect)
        case Pressure():
            return PodStress.of(effect)
        case effects.ClockOffset():
            return PodClocks.of(effect)
        case Traced():
            return PodCalls.of(effect)
        case _:
            assert_never(effect)
