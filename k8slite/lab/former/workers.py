"""The process pools from before `lab/experiments/pool.py`, by their released names."""

from __future__ import annotations

from k8slite.lab.experiments.capacity import cores
from k8slite.lab.experiments.pool import WorkerFailed
from k8slite.lab.experiments.simulating import in_parallel
from k8slite.lab.tools.search.workers import Perform, TrialWorkers

__all__ = ["WorkerFailed", "Workers", "cores", "in_parallel"]


class Workers(TrialWorkers):
    """`TrialWorkers` with the former arguments. Those after `width` were private state."""

    def __init__(
        self,
        perform: Perform,
        least: int,
        most: int,
        disks: bool = False,
        is_simulated: bool = False,
        width: int | None = None,
        processes: object = None,
        busy: object = None,
        ending: object = None,
        last_ended: object = None,
        narrowed: float = 0.0,
        sample: object = None,
    ) -> None:
        super().__init__(perform, least, most, disks, is_simulated, width or least)
