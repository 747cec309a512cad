"""The faults of processes: kill, pause, restart and power loss."""

from __future__ import annotations

from typing import Final

import attrs

from k8slite.grammar.fields import PERCENT, option
from k8slite.lab.faults.effects import Killed, Paused, ShutDown
from k8slite.lab.faults.kinds.calls import TriggeredFault
from k8slite.lab.faults.kinds.disks import NO_VOLUMES
from k8slite.lab.faults.points import StoppedAtPoint
from k8slite.lab.faults.values import EvidenceWords, Platform, TargetedFault
from k8slite.lab.targets.apps import AppPods
from k8slite.lab.targets.notation import LeaseHolder, Named, Pods, Role, Zone
from k8slite.lab.faults.search_profile import SearchProfile, draw_delay

__all__ = ["NO_SHUTDOWN", "ONLY_SIMULATED", "Kill", "Pause", "PowerLoss", "Restart"]

NO_SHUTDOWN: Final = "simulated pods run no programs that could shut down gracefully: use kill"
ONLY_SIMULATED: Final = (
    "power-loss of {} needs a simulated cluster (`k8slite chaos run --simulate`): use kill, or aim "
    "at pods or nodes"
)


@attrs.frozen(kw_only=True)
class Kill(TriggeredFault):
    """Kill the target with SIGKILL, and restart it after a while, so that others take over.

    By default a component stays dead for long enough that a standby takes over. The
    containers of pods restart at once; with a duration, none of them starts until its end.
    """

    kind = "kill"
    on_pods = ends_leaders = True
    for_help = (
        "restart it after this time: 20s, 2m, 0, or inf (default: 20s, or 8s with `up --fast`)"
    )
    evidence = EvidenceWords("processes killed", "killed", "it was not running")
    search_profile = SearchProfile(order=1, family="crash", phrase="{be} killed", weight=4, crashes_at_points=True)

    @property
    def effect(self) -> Killed | StoppedAtPoint:
        return StoppedAtPoint(self.at, Killed()) if self.at else Killed()

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0 if all(isinstance(each, Pods) for each in self.targets()) else takeover_seconds

    def status_words(self, name: str) -> str:
        return f"{name} is killed"


@attrs.frozen(kw_only=True)
class Pause(TriggeredFault):
    """Stop the target with SIGSTOP: it keeps its memory, but does nothing."""

    kind = "pause"
    on_pods = True
    evidence = EvidenceWords("processes stopped", "paused", "it was not running")
    search_profile = SearchProfile(order=3, family="silence", phrase="{be} paused")

    @property
    def effect(self) -> Paused | StoppedAtPoint:
        return StoppedAtPoint(self.at) if self.at else Paused()

    def status_words(self, name: str) -> str:
        return f"{name} is paused"


@attrs.frozen(kw_only=True)
class Restart(TargetedFault):
    """Shut the target down gracefully, so that a leader hands over first, and start it again.

    By default it starts again at once. The pods of a node keep running. The containers of a pod
    get their preStop hooks, stop signals and grace period, as when the pod is deleted.
    """

    kind = "restart"
    effect = ShutDown()
    on_pods = ends_leaders = True
    for_help = "start it again after this time (default: at once)"
    evidence = EvidenceWords("processes shut down", "stopped", "it was not running")
    search_profile = SearchProfile(order=2, family="crash", phrase="{be} restarted", weight=1, is_graceful=True)

    def why_not(self, platform: Platform) -> str:
        names_pods = any(isinstance(each, Pods | AppPods) for each in self.targets())
        return NO_SHUTDOWN if names_pods and platform.world == "simulation" else ""

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0

    def status_words(self, name: str) -> str:
        return f"{name} is being restarted"


@attrs.frozen(kw_only=True)
class PowerLoss(TriggeredFault):
    """Cut the target's power, so that it also loses what it has not synced to disk.

    Pods and nodes lose what is on the pods' volumes, which needs root. The control plane can
    lose power only in a simulation. By default it stays off for as long as after a kill.
    """

    kind = "power-loss"
    on_pods = True
    for_help = "switch it on again after this time (default: as for kill)"
    evidence = EvidenceWords("machines powered off", "powered off", "it was not running")
    search_profile = SearchProfile(order=6, family="power", phrase="lose{s} power", crashes_at_points=True, needs_disks=True)

    keep: float = option(PERCENT, "the share of unsynced data that survives, by the seed", 0.0)

    @property
    def effect(self) -> Killed | StoppedAtPoint:
        killed = Killed(power=True, keep=self.keep)
        return StoppedAtPoint(self.at, killed) if self.at else killed

    def why_not(self, platform: Platform) -> str:
        if self.at:
            return super().why_not(platform)
        if platform.world == "simulation":
            if self.keep:
                return "`keep` is for the volumes of real pods: leave it out in a simulation"
            return NO_VOLUMES if self.aims_at_pods and not self._aims_at_leases else ""
        for each in self.targets():
            if isinstance(each, Zone) or (isinstance(each, Named | Role) and each.role != "node"):
                return ONLY_SIMULATED.format(each)
        return ""

    @property
    def _aims_at_leases(self) -> bool:
        return all(isinstance(each, LeaseHolder) for each in self.targets())

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0 if all(isinstance(each, Pods) for each in self.targets()) else takeover_seconds

    def status_words(self, name: str) -> str:
        return f"{name} has no power"
