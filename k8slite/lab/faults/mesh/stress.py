"""The stressors of Chaos Mesh's StressChaos. Pure."""

from __future__ import annotations

from typing import Final

import attrs

from k8slite.grammar.fields import Invalid, Type, integer, option, record
from k8slite.lab.faults.kinds.stress import SIZE, WORKERS, memory_of
from k8slite.lab.faults.mesh.selectors import TEXTS
from k8slite.lab.faults.pod_faults import Pressure


@attrs.frozen(kw_only=True)
class _Stressor:
    workers: int = option(WORKERS, "the number of processes")
    options: tuple[str, ...] = option(TEXTS, "not supported", ())

    def __attrs_post_init__(self) -> None:
        if self.options:
            raise Invalid("stress-ng options are not supported: remove them", "options")


@attrs.frozen(kw_only=True)
class _Cpu(_Stressor):
    load: int = option(integer(1, 100), "the CPU load of each worker, in percent", 100)


@attrs.frozen(kw_only=True)
class _Memory(_Stressor):
    size: str = option(SIZE, "total memory of all workers: 256MB, or 50% of the limit")
    oom_score_adj: int = option(integer(-1000, 1000), "the worker's OOM score adjustment", 0)


@attrs.frozen(kw_only=True)
class Stressors:
    cpu: _Cpu | None = option(record(_Cpu), "consumes CPU time", None)
    memory: _Memory | None = option(record(_Memory), "takes memory", None)

    def __attrs_post_init__(self) -> None:
        if not (self.cpu or self.memory):
            raise Invalid("needs cpu or memory")

    def pressure(self, containers: tuple[str, ...]) -> Pressure:
        found = Pressure()
        if self.memory:
            adjustment = self.memory.oom_score_adj
            found = attrs.evolve(memory_of(self.memory.size), oom_score_adj=adjustment)
        if self.cpu:
            found = attrs.evolve(found, workers=self.cpu.workers, load=self.cpu.load / 100)
        return attrs.evolve(found, containers=containers)


STRESSORS: Final[Type] = record(Stressors)
