"""The clock skew fault."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, Final

import attrs

from k8slite.grammar.fields import Invalid, duration_text, option
from k8slite.lab.faults.effects import ClockOffset
from k8slite.lab.faults.options import OFFSET
from k8slite.lab.faults.search_profile import SearchProfile
from k8slite.lab.faults.values import EvidenceWords, Platform, TargetedFault
from k8slite.lab.journal.traits import SKEWS
from k8slite.lab.targets.pods import Pods

SKEW_SECONDS_MAX: Final = 10 * 365 * 86400.0
NO_PROGRAMS: Final = (
    "pod clock skew needs real processes: run without --simulate, or target components"
)


def check_skew(seconds: float, key: str) -> None:
    """Validate a clock offset. Raises Invalid for the option `key`."""
    if not 0 < abs(seconds) <= SKEW_SECONDS_MAX:
        raise Invalid("must be nonzero and at most ten years", key)


@attrs.frozen(kw_only=True)
class Skew(TargetedFault):
    """Shift the wall clock of a component or of pods forward or back.

    Multiple skews add up. Monotonic clocks, which most timers use, are not affected.
    """

    kind = "skew"
    traits = SKEWS
    aliases = ("clock-skew",)
    on_pods = True
    example: ClassVar[Mapping[str, Any]] = {"by": "30s"}
    evidence = EvidenceWords("clocks skewed", "skewed", "no running component has confirmed it")
    search_profile = SearchProfile(
        order=8,
        family="clock",
        phrase="get{s} a wrong clock",
        is_fair=False,
        draw_options=lambda rng: {"by": rng.choice(["", "-"]) + rng.choice(["2s", "30s", "5m"])},
    )

    by: float = option(OFFSET, "the clock offset; a negative value sets the clock back")

    def __attrs_post_init__(self) -> None:
        check_skew(self.by, "by")

    @property
    def effect(self) -> ClockOffset:
        return ClockOffset(self.by)

    def why_not(self, platform: Platform) -> str:
        names_pods = any(isinstance(each, Pods) for each in self.targets())
        return NO_PROGRAMS if names_pods and platform.world == "simulation" else ""

    def status_words(self, name: str) -> str:
        way = "ahead" if self.by > 0 else "behind"
        return f"the clock of {name} is {duration_text(abs(self.by))} {way}"
