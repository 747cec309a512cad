"""Process faults: kill, pause, restart and power loss."""

from __future__ import annotations

from typing import Final

import attrs

from k8slite.grammar.fields import PERCENT, TEXT, Invalid, option
from k8slite.lab.faults.effects import Killed, Paused, ShutDown
from k8slite.lab.faults.kinds.calls import TriggeredFault
from k8slite.lab.faults.kinds.disks import NO_VOLUMES
from k8slite.lab.faults.points import StoppedAtPoint
from k8slite.lab.faults.search_profile import SearchProfile
from k8slite.lab.faults.values import EvidenceWords, Platform, TargetedFault
from k8slite.lab.journal.traits import KILLS, PAUSES, RESTARTS, Trait
from k8slite.lab.targets.apps import AppPods
from k8slite.lab.targets.notation import LeaseHolder, Named, Role, Zone
from k8slite.lab.targets.pods import Pods

NO_SHUTDOWN: Final = "simulated pods run no programs that could shut down gracefully: use kill"
ONLY_SIMULATED: Final = (
    "power-loss of {} needs a simulated cluster (`k8slite chaos run --simulate`): use kill, or aim "
    "at pods, nodes or control planes"
)


@attrs.frozen(kw_only=True)
class Kill(TriggeredFault):
    """Kill the target with SIGKILL, and restart it later.

    By default, a component stays down long enough for a standby to take over, and a pod's
    containers restart immediately. With a duration, the containers stay down until it ends.
    """

    kind = "kill"
    traits = KILLS
    on_pods = ends_leaders = True
    for_help = "restart after this time: 20s, 2m, 0, or inf (default: 20s, or 8s with `up --fast`)"
    evidence = EvidenceWords("processes killed", "killed", "it was not running")
    search_profile = SearchProfile(
        order=1, family="crash", phrase="{be} killed", weight=4, crashes_at_points=True
    )

    container: str = option(TEXT, "kill only this container of each pod, as an OOM kill does", "")

    def __attrs_post_init__(self) -> None:
        if self.container and self.at:
            raise Invalid("cannot be combined with `at`", "container")
        if self.container and not self.aims_at_pods:
            raise Invalid(f"applies only to pods, not to {self.target}", "container")

    @property
    def effect(self) -> Killed | StoppedAtPoint:
        return StoppedAtPoint(self.crash_point, Killed()) if self.crash_point else Killed()

    def why_not(self, platform: Platform) -> str:
        if self.container and platform.world != "processes":
            return "`container` needs real containers: leave it out, or run on a process cluster"
        return super().why_not(platform)

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0 if all(isinstance(each, Pods) for each in self.targets()) else takeover_seconds

    def status_words(self, name: str) -> str:
        return f"{name} is killed"


@attrs.frozen(kw_only=True)
class Pause(TriggeredFault):
    """Freeze the target with SIGSTOP, and resume it when the fault is healed."""

    kind = "pause"
    traits = PAUSES
    on_pods = True
    evidence = EvidenceWords("processes stopped", "paused", "it was not running")
    search_profile = SearchProfile(order=3, family="silence", phrase="{be} paused")

    @property
    def effect(self) -> Paused | StoppedAtPoint:
        return StoppedAtPoint(self.crash_point) if self.crash_point else Paused()

    def status_words(self, name: str) -> str:
        return f"{name} is paused"


@attrs.frozen(kw_only=True)
class Restart(TargetedFault):
    """Restart the target gracefully, so that a leader hands over first.

    By default it starts again immediately. Restarting a node leaves its pods running. A pod's
    containers get their preStop hooks, stop signals and grace period, as when the pod is deleted.
    """

    kind = "restart"
    traits = RESTARTS | Trait.SHUTS_DOWN
    effect = ShutDown()
    on_pods = ends_leaders = True
    for_help = "start the target again after this time (default: immediately)"
    evidence = EvidenceWords("processes shut down", "stopped", "it was not running")
    search_profile = SearchProfile(
        order=2, family="crash", phrase="{be} restarted", weight=1, is_graceful=True
    )

    def why_not(self, platform: Platform) -> str:
        names_pods = any(isinstance(each, Pods | AppPods) for each in self.targets())
        return NO_SHUTDOWN if names_pods and platform.world == "simulation" else ""

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0

    def status_words(self, name: str) -> str:
        return f"{name} is being restarted"


@attrs.frozen(kw_only=True)
class PowerLoss(TriggeredFault):
    """Simulate a power loss: kill the target and discard its unsynced writes.

    For pods and nodes this affects the pods' volumes, and requires root. A control plane goes
    silent, but loses writes only in a simulation. The default duration is the same as for kill.
    """

    kind = "power-loss"
    traits = KILLS
    on_pods = True
    for_help = "restore power after this time (default: the same as for kill)"
    evidence = EvidenceWords("machines powered off", "powered off", "it was not running")
    search_profile = SearchProfile(
        order=6, family="power", phrase="lose{s} power", crashes_at_points=True, needs_disks=True
    )

    keep: float = option(PERCENT, "percentage of unsynced data that survives, chosen by seed", 0.0)

    @property
    def effect(self) -> Killed | StoppedAtPoint:
        killed = Killed(power=True, keep=self.keep)
        return StoppedAtPoint(self.crash_point, killed) if self.crash_point else killed

    def why_not(self, platform: Platform) -> str:
        if (reason := super().why_not(platform)) or self.crash_point:
            return reason
        if platform.world == "simulation":
            if self.keep:
                return "`keep` is for the volumes of real pods: leave it out in a simulation"
            return NO_VOLUMES if self.aims_at_pods and not self._aims_at_leases else ""
        for each in self.targets():
            is_part = isinstance(each, Named | Role) and each.role not in ("node", "control-plane")
            if is_part or isinstance(each, Zone):
                return ONLY_SIMULATED.format(each)
        return ""

    @property
    def _aims_at_leases(self) -> bool:
        return all(isinstance(each, LeaseHolder) for each in self.targets())

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0 if all(isinstance(each, Pods) for each in self.targets()) else takeover_seconds

    def status_words(self, name: str) -> str:
        return f"{name} has no power"
