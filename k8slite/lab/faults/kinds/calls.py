"""The faults of calls on files: making them fail, and only observing them."""

from __future__ import annotations

import errno
from collections.abc import Mapping
from typing import Any, ClassVar, Final

import attrs

from k8slite.grammar.fields import Invalid, choice, integer, option
from k8slite.lab.faults.effects import Killed
from k8slite.lab.faults.options import Option
from k8slite.lab.faults.points import AT_HELP, TRIGGER, FailingCalls, Traced, Trigger
from k8slite.lab.faults.values import Platform, TargetedFault

NO_CALLS: Final = "simulated pods run no programs that could make calls: run without --simulate"
SHORT_WRITE: Final = "short-write"
RESTARTS: Final = {"kill": Killed(), "power-loss": Killed(power=True)}


def why_no_calls(fault: TargetedFault, platform: Platform) -> str:
    """Why the calls of a fault's target cannot be traced; "" if they can."""
    if platform.world == "simulation":
        return NO_CALLS
    return "" if fault.aims_at_pods else f"only pods have points to wait for, not {fault.target}"


@attrs.frozen(kw_only=True)
class TriggeredFault(TargetedFault):
    """A fault that can wait for a point in the program of its pods."""

    at: Trigger | None = option(TRIGGER, AT_HELP, None)

    def why_not(self, platform: Platform) -> str:
        return why_no_calls(self, platform) if self.at else super().why_not(platform)

    def option_label(self, option: Option, value: Any) -> str:
        return str(value) if option.key == "at" else super().option_label(option, value)


@attrs.frozen(kw_only=True)
class IoError(TriggeredFault):
    """Make a call of pods on a file fail: once, or from then on for a time.

    If the volume has a disk of its own, a failed sync loses its data, as it does on Linux.
    """

    kind = "io-error"
    yields: ClassVar = True  # to a user's fault with this word, which was free in release 1.0
    on_pods, in_menu = True, False
    unavailable: ClassVar[Mapping[str, str]] = {"simulation": NO_CALLS}
    example: ClassVar[Mapping[str, Any]] = {"at": {"before": "sync"}}
    for_help = "fail all such calls for this time after the first (default: only one call)"

    at: Trigger = option(TRIGGER, "the call that fails, such as before=sync,path=*.wal")
    error: str = option(choice("EIO", "ENOSPC", SHORT_WRITE), "how it fails", "EIO")
    times: int = option(integer(1, 10**9), "with a duration: at most so many calls of a pod", 0)
    then: str = option(choice(*RESTARTS), "restart the pods in this way when it ends", "")

    def __attrs_post_init__(self) -> None:
        if self.at.after:
            raise Invalid("a call can fail only before it is made: write 'before'", "at", "after")
        if self.at.hold or self.at.stall:
            field = "hold" if self.at.hold else "stall"
            raise Invalid("applies only to kill, pause and power-loss", "at", field)
        if self.error == SHORT_WRITE and self.at.call != "write":
            raise Invalid(f"only a write can be short, not a {self.at.call}", "error")
        if self.times > 1 and not self.seconds:
            raise Invalid("needs 'for', the time in which these calls fail", "times")

    @property
    def effect(self) -> FailingCalls:
        return FailingCalls(
            self.at,
            calls=(self.at.call,),
            errno=getattr(errno, self.error, 0),
            is_short=self.error == SHORT_WRITE,
            times=self.times if self.seconds else 1,
            then=RESTARTS.get(self.then),
        )

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0


@attrs.frozen(kw_only=True)
class Trace(TargetedFault):
    """List the points at which pods change the files on their volumes, and break nothing."""

    kind = "trace"
    yields: ClassVar = True
    on_pods, in_menu = True, False
    unavailable: ClassVar[Mapping[str, str]] = {"simulation": NO_CALLS}

    start: str = option(
        choice("first", "next"), "from the pod's very first start, or from its next one", ""
    )

    @property
    def effect(self) -> Traced:
        return Traced(Trigger(start=self.start))

    def why_not(self, platform: Platform) -> str:
        return why_no_calls(self, platform)
