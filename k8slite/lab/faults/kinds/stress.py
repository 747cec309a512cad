"""The CPU and memory stress fault."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, ClassVar, Final

import attrs

from k8slite.grammar.fields import PERCENT, TEXT, Invalid, Type, integer, option, shown
from k8slite.lab.faults.pod_faults import Pressure
from k8slite.lab.faults.values import Platform, TargetedFault
from k8slite.lab.journal.traits import Trait

NO_PROGRAMS: Final = "simulated pods run no programs, and use no CPU or memory"
WORKERS: Final = integer(1, 64)
_SIZE_FORM: Final = r"([0-9]+(?:\.[0-9]+)?) ?(?:(%)|([kKmMgGtT])(i?)[bB]?|[bB]?)"


def memory_of(size: str) -> Pressure:
    """The memory pressure for a size such as 256Mi, 1GB or 50%. Raises Invalid."""
    found = re.fullmatch(_SIZE_FORM, size)
    if found and found[2] and 0 < float(found[1]) <= 100:
        return Pressure(memory_share=float(found[1]) / 100)
    if found and not found[2]:
        unit = (1024 if found[4] else 1000) ** " kmgt".index((found[3] or " ").lower())
        if (count := float(found[1]) * unit) >= 1e6 and count < 2**60:
            return Pressure(memory_bytes=int(count))
    raise Invalid(
        f"must be a size of at least 1MB, such as 256Mi, or up to 100%, not {shown(size)}"
    )


def _read_size(value: Any) -> str:
    memory_of(str(value))
    return str(value)


SIZE: Final = Type(_read_size, {"type": ["string", "integer"], "pattern": f"^{_SIZE_FORM}$"})


@attrs.frozen(kw_only=True)
class Stress(TargetedFault):
    """Consume CPU or memory in pods, within their containers' limits.

    By default, one worker process runs at full CPU load. Requires root.
    """

    kind = "stress"
    traits = Trait.DISTORTS_TIMERS
    on_pods = True
    roles = ("pods",)
    unavailable: ClassVar[Mapping[str, str]] = {"simulation": NO_PROGRAMS}

    cpu: int | None = option(WORKERS, "number of CPU worker processes", None)
    load: float = option(PERCENT, "CPU load of each worker, as a percentage", 1.0)
    memory: str | None = option(SIZE, "memory to allocate: 256Mi, or 50% of the limit", None)
    container: str | None = option(TEXT, "the container to stress (default: the first)", None)

    def __attrs_post_init__(self) -> None:
        if not self.load or (self.load < 1 and self.memory and not self.cpu):
            raise Invalid("must be above 0, and needs `cpu` if there is `memory`", "load")

    @property
    def effect(self) -> Pressure:
        memory = memory_of(self.memory) if self.memory else Pressure()
        workers = self.cpu or (0 if self.memory else 1)
        containers = (self.container,) if self.container else ()
        return attrs.evolve(memory, workers=workers, load=self.load, containers=containers)

    def why_not(self, platform: Platform) -> str:
        wrong = "" if self.aims_at_pods else f"stress hits only pods, not {self.target}"
        return super().why_not(platform) or wrong
