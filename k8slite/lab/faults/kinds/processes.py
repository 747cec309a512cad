"""The faults of processes: kill, pause, restart and power loss."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

import attrs

from k8slite.lab.faults.effects import Killed, Paused, ShutDown
from k8slite.lab.faults.values import EvidenceWords, TargetedFault
from k8slite.lab.targets.notation import Pods

__all__ = ["Kill", "Pause", "PowerLoss", "Restart"]


@attrs.frozen(kw_only=True)
class Kill(TargetedFault):
    """Kill it with SIGKILL, and restart it after a while, so that others take over.

    By default a component stays dead for long enough that a standby takes over. The
    containers of pods restart at once; with a duration, none of them starts until its end.
    """

    kind = "kill"
    effect = Killed()
    on_pods = ends_leaders = True
    for_help = (
        "restart it after this time: 20s, 2m, 0, or inf (default: 20s, or 8s with `up --fast`)"
    )
    evidence = EvidenceWords("processes killed", "killed", "it was not running")

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0 if all(isinstance(each, Pods) for each in self.targets()) else takeover_seconds

    def status_words(self, name: str) -> str:
        return f"{name} is killed"


@attrs.frozen(kw_only=True)
class Pause(TargetedFault):
    """Stop it with SIGSTOP: it keeps its memory, but does nothing."""

    kind = "pause"
    effect = Paused()
    on_pods = True
    evidence = EvidenceWords("processes stopped", "paused", "it was not running")

    def status_words(self, name: str) -> str:
        return f"{name} is paused"


@attrs.frozen(kw_only=True)
class Restart(TargetedFault):
    """Shut it down gracefully, so that a leader hands over first, and start it again.

    By default it starts again at once. The pods of a node keep running.
    """

    kind = "restart"
    effect = ShutDown()
    ends_leaders = True
    for_help = "start it again after this time (default: at once)"
    evidence = EvidenceWords("processes shut down", "stopped", "it was not running")

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0

    def status_words(self, name: str) -> str:
        return f"{name} is being restarted"


@attrs.frozen(kw_only=True)
class PowerLoss(TargetedFault):
    """Cut its power, so that it also loses what it has not synced to disk (simulation only).

    By default it stays off for as long as a killed component.
    """

    kind = "power-loss"
    effect = Killed(power=True)
    unavailable: ClassVar[Mapping[str, str]] = {
        "processes": "power-loss needs a simulated cluster (`k8slite chaos run --simulate`): "
        "use kill"
    }
    evidence = EvidenceWords("machines powered off", "powered off", "it was not running")

    def default_seconds(self, takeover_seconds: float) -> float:
        return takeover_seconds
