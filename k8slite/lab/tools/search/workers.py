"""Decides how many trials run in parallel, each in a worker of the pool with its own cluster.

A trial mostly waits for timeouts and elections, so even two CPUs can run several.
"""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import Callable, Iterator
from typing import Final

import attrs

from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments import capacity
from k8slite.lab.experiments.events import Doing, Event
from k8slite.lab.experiments.experiment import problem_of
from k8slite.lab.experiments.pool import Pool, WorkerFailed
from k8slite.lab.experiments.progress import say, show_event
from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.search.trials import Trial, Use
from k8slite.lab.worlds.processes.clusters import NoDisks
from k8slite.lab.worlds.processes.series import Series

Perform = Callable[[Series, Trial, frozenset[int]], tuple[Trial, bytes]]
"""Runs a planned trial, given the known states. Returns the trial and its journal."""

STARVED_LOW: Final = 0.25
STARVED_HIGH: Final = 0.4
"""Thresholds for `Trial.starved`: a worker is added below the low, and removed above the high."""
IDLE_SECONDS: Final = 5.0
"""The sampling interval for idle CPU time. A worker is added if there is room for it."""
NARROWED_SECONDS: Final = 20.0
"""Idle CPUs are ignored for this long after removing a worker, as a CPU quota may apply."""

ACTIVITY_CHARS_MAX: Final = 120


@attrs.define
class _Job:
    planned: Trial
    known: frozenset[int]
    activity: str = ""


@attrs.define
class TrialWorkers:
    """Runs trials in a pool. The caller must close it.

    Between `least` and `most` trials run in parallel, depending on the CPU load. If `is_simulated`,
    each trial gets a new process and results are returned in order, so that the search is
    deterministic.
    """

    perform: Perform
    least: int
    most: int
    disks: bool = False
    is_simulated: bool = False
    width: int = attrs.field(default=attrs.Factory(lambda self: self.least, takes_self=True))
    """The current limit on parallel trials."""
    _pool: Pool[_Job, tuple[Trial, bytes]] = attrs.field(init=False)
    _last_ended: float = attrs.Factory(time.monotonic)
    _narrowed: float = 0.0
    """When `width` was last reduced."""
    _sample: capacity.CpuSample = attrs.Factory(lambda: capacity.sample_cpus())

    def __attrs_post_init__(self) -> None:
        say_once = functools.cache(say)
        open_series = None if self.is_simulated else lambda: Series(disks=self.disks, tell=say_once)
        self._pool = Pool(self._answer, self.is_simulated, open_series, self._note_activity)

    @property
    def pending(self) -> list[Trial]:
        """The planned trials that are running, the oldest first. Each `reason` is its activity."""
        return [
            attrs.evolve(job.planned, reason=job.activity or job.planned.reason)
            for job in self._pool.pending
        ]

    def start(self, planned: Trial, known: frozenset[int]) -> None:
        """Send a trial to an idle worker, forking a new worker if necessary."""
        if self.most == 1 and not self._pool.size:
            self._pool.close()  # the clusters of this scenario must not exist side by side
        self._pool.start(_Job(planned, known))

    def wait(self, tick: Callable[[], None]) -> tuple[Trial, bytes]:
        """Wait for a trial to finish, and return it with its journal.

        Calls `tick` periodically, which may start more trials if `width` has grown. Raises Invalid
        for a bad scenario.
        """
        while (finished := self._pool.take()) is None:
            self._pool.poll()
            self._widen_if_idle()
            tick()
        answer = finished.result
        if isinstance(answer, WorkerFailed):
            answer = attrs.evolve(finished.job.planned, reason="the worker was killed"), b""
        trial, journal = answer
        self._adapt_width(trial, finished.began)
        # An error may have left the cluster in any state. One spare cluster is kept, since it costs
        # much less than the start of another.
        if trial.result is Result.ERROR or self._pool.size > self.width + 1:
            self._pool.dismiss(finished.worker)
        now = time.monotonic()
        before = self._last_ended
        self._last_ended = now
        seconds = round(now - finished.began, 1)
        elapsed = round(now - before, 1)
        return attrs.evolve(trial, seconds=seconds, elapsed=elapsed), journal

    def _adapt_width(self, trial: Trial, began: float) -> None:
        if trial.result is Result.ERROR or trial.is_unfit or trial.starved > STARVED_HIGH:
            if began > self._narrowed:  # an older trial reflects the previous width
                self.width = max(self.least, self.width - 1)
                self._narrowed = time.monotonic()
        # A survey, or the run without faults, needs much less than a trial.
        elif (
            trial.starved < STARVED_LOW
            and trial.use in (Use.TRIAL, Use.SHRINKING)
            and len(self._pool.pending) + 1 >= self.width
        ):
            self.width = min(self.most, self.width + 1)

    def _widen_if_idle(self) -> None:
        """Add a worker if CPUs are idle, without waiting minutes for a trial to finish."""
        now = time.monotonic()
        before = self._sample
        if now - before[0] < IDLE_SECONDS:
            return
        self._sample = capacity.sample_cpus()
        running = len(self._pool.pending)
        has_room = capacity.has_room(before, self._sample, running)
        if has_room and running >= self.width and now > self._narrowed + NARROWED_SECONDS:
            self.width = min(self.most, self.width + 1)

    def _note_activity(self, job: _Job, event: Event) -> None:
        if isinstance(event, Doing) and not self.is_simulated:
            job.activity = event.text[:ACTIVITY_CHARS_MAX]
        show_event(event)

    def cancel(self) -> None:
        """Interrupt the running trials."""
        self._pool.cancel()

    def close(self) -> None:
        """End all workers, and wait until they have deleted their clusters."""
        self._pool.close()

    @contextlib.contextmanager
    def closing(self) -> Iterator[None]:
        """Close the pool after the block. Within it, termination signals act like Ctrl-C."""
        with self._pool:
            yield

    def _answer(self, job: _Job, series: Series) -> tuple[Trial, bytes]:
        planned = job.planned
        try:
            return self.perform(series, planned, job.known)
        except Invalid:
            raise
        except NoDisks as error:
            return attrs.evolve(planned, reason=str(error), lack_of_disks=str(error)), b""
        except Exception as error:  # one broken cluster must not end a long search
            return attrs.evolve(planned, reason=problem_of(error)), b""
