"""Runs trials in parallel, each in a worker process that has its own cluster.

A trial mostly waits for timeouts and elections, so even two CPUs can run several.
"""

from __future__ import annotations

import contextlib
import signal
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Final

import attrs

from k8slite.grammar.fields import Invalid
from k8slite.lab.base.forking import fork_worker, interrupt
from k8slite.lab.experiments import capacity
from k8slite.lab.experiments.experiment import ending_signals, problem_of
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.search.trials import Trial, Use
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.clusters import NoDisks
from k8slite.lab.worlds.processes.series import Series

__all__ = ["Workers"]

Perform = Callable[[Series, Trial, frozenset[int]], tuple[Trial, bytes]]
"""Runs a planned trial, given the known states. Returns the trial and its journal."""

TICK_SECONDS: Final = 0.5
STARVED_LOW: Final = 0.25
STARVED_HIGH: Final = 0.4
"""Thresholds for `Trial.starved`: a worker is added below the low, and removed above the high."""
IDLE_SECONDS: Final = 5.0
"""The sampling interval for idle CPU time. A worker is added if there is room for it."""
NARROWED_SECONDS: Final = 20.0
"""Idle CPUs are ignored for this long after removing a worker, as a CPU quota may apply."""

ACTIVITY_CHARS_MAX: Final = 120

_parent: ContextVar[Connection | None] = ContextVar("parent", default=None)


def report_activity(text: str) -> None:
    """Send a worker's progress text to the parent, where it becomes the pending `reason`."""
    if parent := _parent.get():
        with contextlib.suppress(OSError):  # the trial was given up
            parent.send(text[:ACTIVITY_CHARS_MAX])


@attrs.define
class Workers:
    """A pool of processes that run trials. The caller must close it.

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
    _processes: dict[Connection, BaseProcess] = attrs.Factory(dict)
    _busy: dict[Connection, tuple[Trial, float]] = attrs.Factory(dict)
    """The planned trial of each worker that has one, and when it began."""
    _ending: list[BaseProcess] = attrs.Factory(list)
    _last_ended: float = attrs.Factory(time.monotonic)
    _narrowed: float = 0.0
    """When `width` was last reduced."""
    _sample: capacity.CpuSample = attrs.Factory(lambda: capacity.sample_cpus())

    @property
    def pending(self) -> list[Trial]:
        """The planned trials that are running, the oldest first."""
        return [planned for planned, _ in self._busy.values()]

    def start(self, planned: Trial, known: frozenset[int]) -> None:
        """Send a trial to an idle worker, forking a new worker if necessary."""
        idle = (each for each in self._processes if each not in self._busy)
        connection = next(idle, None) or self._fork()
        self._busy[connection] = planned, time.monotonic()
        with contextlib.suppress(OSError):  # `wait` finds out that it has died
            connection.send((planned, known))

    def wait(self, tick: Callable[[], None]) -> tuple[Trial, bytes]:
        """Wait for a trial to finish, and return it with its journal.

        Calls `tick` periodically, which may start more trials if `width` has grown. Raises Invalid
        for a bad scenario.
        """
        connection, answer = self._next_answer(tick)
        _, began = self._busy.pop(connection)
        if isinstance(answer, Invalid):
            raise answer
        trial, journal = answer
        self._adapt_width(trial, began)
        # An error may have left the cluster in any state. One spare cluster is kept, since it costs
        # much less than the start of another.
        is_surplus = len(self._processes) > self.width + 1
        if trial.result is Result.ERROR or self.is_simulated or is_surplus:
            self._dismiss(connection)
        now = time.monotonic()
        before = self._last_ended
        self._last_ended = now
        seconds = round(now - began, 1)
        elapsed = round(now - before, 1)
        return attrs.evolve(trial, seconds=seconds, elapsed=elapsed), journal

    def _adapt_width(self, trial: Trial, began: float) -> None:
        if trial.result is Result.ERROR or trial.is_unfit or trial.starved > STARVED_HIGH:
            if began > self._narrowed:  # an older trial reflects the previous width
                self.width, self._narrowed = max(self.least, self.width - 1), time.monotonic()
        # A survey, or the run without faults, needs much less than a trial.
        elif (
            trial.starved < STARVED_LOW
            and trial.use in (Use.TRIAL, Use.SHRINKING)
            and len(self._busy) + 1 >= self.width
        ):
            self.width = min(self.most, self.width + 1)

    def _widen_if_idle(self) -> None:
        """Add a worker if CPUs are idle, without waiting minutes for a trial to finish."""
        now = time.monotonic()
        before = self._sample
        if now - before[0] < IDLE_SECONDS:
            return
        self._sample = capacity.sample_cpus()
        has_room = capacity.has_room(before, self._sample, len(self._busy))
        if has_room and len(self._busy) >= self.width and now > self._narrowed + NARROWED_SECONDS:
            self.width = min(self.most, self.width + 1)

    def _next_answer(
        self, tick: Callable[[], None]
    ) -> tuple[Connection, tuple[Trial, bytes] | Invalid]:
        while True:
            awaited = list(self._busy)[:1] if self.is_simulated else list(self._busy)
            ready = wait(awaited, TICK_SECONDS)
            for connection in (each for each in awaited if each in ready):
                planned, began = self._busy[connection]
                try:
                    answer = connection.recv()
                except (EOFError, OSError):
                    answer = attrs.evolve(planned, reason="the worker was killed"), b""
                if not isinstance(answer, str):
                    return connection, answer
                self._busy[connection] = attrs.evolve(planned, reason=answer), began
            self._widen_if_idle()
            tick()

    def cancel(self) -> None:
        """Interrupt the running trials."""
        for connection in list(self._busy):
            interrupt(self._processes[connection])
            self._dismiss(connection)

    def close(self) -> None:
        """End all workers, and wait until they have deleted their clusters."""
        self.cancel()
        for connection in list(self._processes):
            self._dismiss(connection)
        for process in self._ending:
            process.join()

    @contextlib.contextmanager
    def closing(self) -> Iterator[None]:
        """Close the pool after the block. Within it, termination signals act like Ctrl-C."""
        with contextlib.closing(self), contextlib.ExitStack() as stack:
            for number in ending_signals():
                former = signal.signal(number, signal.default_int_handler)
                stack.callback(signal.signal, number, former)
            yield

    def _dismiss(self, connection: Connection) -> None:
        self._busy.pop(connection, None)
        self._ending = [each for each in self._ending if each.is_alive()]
        self._ending.append(self._processes.pop(connection))
        connection.close()

    def _fork(self) -> Connection:
        if self.most == 1:  # the clusters of this scenario must not exist side by side
            self.close()
        return fork_worker(self._serve, self._processes)

    def _serve(self, parent: Connection) -> None:
        """Run a worker's main loop, until its connection is closed or it is interrupted."""
        _parent.set(None if self.is_simulated else parent)
        try:
            with Series(disks=self.disks) as series:
                while True:
                    parent.send(self._answer(series, *parent.recv()))
        except* (EOFError, OSError, KeyboardInterrupt):
            pass
        except* WorldError as errors:
            say(f"warning: {errors.exceptions[0]}")

    def _answer(
        self, series: Series, planned: Trial, known: frozenset[int]
    ) -> tuple[Trial, bytes] | Invalid:
        try:
            return self.perform(series, planned, known)
        except Invalid as error:
            return error
        except NoDisks as error:
            return attrs.evolve(planned, reason=str(error), lack_of_disks=str(error)), b""
        except Exception as error:  # one broken cluster must not end a long search
            return attrs.evolve(planned, reason=problem_of(error)), b""
