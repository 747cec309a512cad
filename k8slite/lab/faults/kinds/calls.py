"""Syscall faults: injecting I/O errors, and tracing file syscalls."""

from __future__ import annotations

import errno
from collections.abc import Mapping
from typing import Any, ClassVar, Final

import attrs

from k8slite.grammar.fields import Invalid, choice, integer, option
from k8slite.lab.faults.effects import Killed
from k8slite.lab.faults.options import Option
from k8slite.lab.faults.points import AT_HELP, TRIGGER, FailingCalls, Traced, Trigger
from k8slite.lab.faults.values import Fault, Platform, TargetedFault
from k8slite.lab.journal.traits import Trait
from k8slite.lab.targets.notation import CONTROL_ROLES, Named, Target

NO_CALLS: Final = "simulated pods run no programs and make no syscalls: run without --simulate"
SHORT_WRITE: Final = "short-write"
RESTARTS: Final = {"kill": Killed(), "power-loss": Killed(power=True)}


def why_no_calls(fault: TargetedFault, platform: Platform) -> str:
    """Return why the target's syscalls cannot be traced, or "" if they can."""
    if platform.world == "simulation":
        return NO_CALLS
    return "" if fault.aims_at_pods else f"only pods have crash points, not {fault.target}"


def _why_no_moment(fault: TargetedFault, platform: Platform) -> str:
    if platform.world == "simulation":
        return "only a process cluster can hold a moment of the store: run without --simulate"
    if not platform.store_members:
        return "moments of the store need a cluster whose store is raftkv"
    if fault.aims_at_pods:
        return f"at a moment of the store, aim at components or nodes, not at {fault.target}"
    return ""


def awaited_moment(fault: Fault) -> Trigger | None:
    """Return a fault's trigger if that is a moment of the store."""
    return fault.at if isinstance(fault, TriggeredFault) and fault.at and fault.at.moment else None


def may_join_later(target: Target) -> bool:
    """Whether a target can be a control plane that a fault at a moment waits to see added."""
    return isinstance(target, Named) and target.role in (*CONTROL_ROLES, "control-plane")


@attrs.frozen(kw_only=True)
class TriggeredFault(TargetedFault):
    """The base class of faults that can wait for a crash point or a moment, given by `at`."""

    at: Trigger | None = option(TRIGGER, AT_HELP, None)

    @property
    def crash_point(self) -> Trigger | None:
        """The trigger, if that is a syscall of pods."""
        return None if awaited_moment(self) else self.at

    def why_not(self, platform: Platform) -> str:
        if awaited_moment(self):
            return _why_no_moment(self, platform)
        return why_no_calls(self, platform) if self.at else super().why_not(platform)

    def option_label(self, option: Option, value: Any) -> str:
        return str(value) if option.key == "at" else super().option_label(option, value)


@attrs.frozen(kw_only=True)
class IoError(TriggeredFault):
    """Make a file syscall in pods fail, once or for a period of time.

    If the volume is on a virtual disk, a failed sync loses its data, as it does on Linux.
    """

    kind = "io-error"
    traits = Trait.MAY_END_CONTAINERS | Trait.CRASHES
    yields: ClassVar = True  # a plugin's fault of the same name takes precedence
    on_pods, in_menu = True, False
    unavailable: ClassVar[Mapping[str, str]] = {"simulation": NO_CALLS}
    example: ClassVar[Mapping[str, Any]] = {"at": {"before": "sync"}}
    for_help = "keep failing matching syscalls for this long (default: fail only one)"

    at: Trigger = option(TRIGGER, "the syscall to fail, such as before=sync,path=*.wal")
    error: str = option(choice("EIO", "ENOSPC", SHORT_WRITE), "the error to inject", "EIO")
    times: int = option(integer(1, 10**9), "with a duration: maximum failures per pod", 0)
    then: str = option(choice(*RESTARTS), "how to restart the pods when the fault ends", "")

    def __attrs_post_init__(self) -> None:
        if self.at.moment:
            raise Invalid("applies only to kill, pause and power-loss", "at", "moment")
        if self.at.after:
            raise Invalid("a syscall can only fail before it runs: use 'before'", "at", "after")
        if self.at.hold or self.at.stall:
            field = "hold" if self.at.hold else "stall"
            raise Invalid("applies only to kill, pause and power-loss", "at", field)
        if self.error == SHORT_WRITE and self.at.call != "write":
            raise Invalid(f"only a write can be short, not a {self.at.call}", "error")
        if self.times > 1 and not self.seconds:
            raise Invalid("needs 'for', the period during which the syscalls fail", "times")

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
    """List the crash points of pods: the syscalls that change files on their volumes.

    This only observes the pods, and injects no failure.
    """

    kind = "trace"
    traits = Trait.MAY_END_CONTAINERS | Trait.DISTORTS_TIMERS
    yields: ClassVar = True
    on_pods, in_menu = True, False
    unavailable: ClassVar[Mapping[str, str]] = {"simulation": NO_CALLS}

    start: str = option(
        choice("first", "next"), "trace from the pod's first start, or from its next start", ""
    )

    @property
    def effect(self) -> Traced:
        return Traced(Trigger(start=self.start))

    def why_not(self, platform: Platform) -> str:
        return why_no_calls(self, platform)
