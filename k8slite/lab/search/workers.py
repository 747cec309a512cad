"""Runs trials at the same time, each in a process that keeps a cluster of its own.

A trial mostly waits for timeouts and elections, so even two processors have room for several.
"""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import signal
import time
import warnings
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Final

import attrs

from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.experiment import ending_signals, problem_of
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal.verdict import Result
from k8slite.lab.search.trials import Trial, Use
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.clusters import NoDisks
from k8slite.lab.worlds.processes.series import Series
from k8slite.lab.worlds.simulation.workers import cores
from raftkv.base.linux.syscalls import PR_SET_PDEATHSIG, libc

__all__ = ["Workers"]

Perform = Callable[[Series, Trial, frozenset[int]], tuple[Trial, bytes]]
"""Runs a planned trial, given the known states. Returns the trial and its journal."""

TICK_SECONDS: Final = 0.5
CALM: Final = 0.25
CROWDED: Final = 0.4
"""Limits for `Trial.starved`. After a trial below CALM, one more trial may run at once. After one
above CROWDED, one fewer."""
IDLE_SECONDS: Final = 5.0
"""One more may also run if the processors had room for it for so long."""
NARROWED_SECONDS: Final = 20.0
"""For how long after a reduction idle processors are not trusted, since a quota may hold."""

ACTIVITY_CHARS_MAX: Final = 120

_parent: ContextVar[Connection | None] = ContextVar("parent", default=None)


def tell_activity(text: str) -> None:
    """In a worker: say what its trial waits for. That becomes the `reason` of the pending trial."""
    if parent := _parent.get():
        with contextlib.suppress(OSError):  # the trial was given up
            parent.send(text[:ACTIVITY_CHARS_MAX])


def _idle_seconds() -> float:
    """For how long the processors that we may use have been idle, together."""
    ours = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    with open("/proc/stat") as file:
        ticks = sum(int(row[4]) for row in map(str.split, file) if row[0] in ours)
    return ticks / os.sysconf("SC_CLK_TCK")


@attrs.define
class Workers:
    """Starts trials and returns them as they end. The caller closes it.

    Between `least` and `most` run at once, as many as the machine bears. If `is_simulated`, each
    gets a new process, and they are returned in order, so that the whole search is repeatable.
    """

    perform: Perform
    least: int
    most: int
    disks: bool = False
    is_simulated: bool = False
    width: int = attrs.field(default=attrs.Factory(lambda self: self.least, takes_self=True))
    """How many may run at once now."""
    _processes: dict[Connection, BaseProcess] = attrs.Factory(dict)
    _busy: dict[Connection, tuple[Trial, float]] = attrs.Factory(dict)
    """The planned trial of each worker that has one, and when it began."""
    _ending: list[BaseProcess] = attrs.Factory(list)
    _last_ended: float = attrs.Factory(time.monotonic)
    _narrowed: float = 0.0
    """When `width` was last reduced."""
    _sample: tuple[float, float] = attrs.Factory(lambda: (time.monotonic(), _idle_seconds()))
    """When the idle time of the processors was last read, and its value."""

    @property
    def pending(self) -> list[Trial]:
        """The planned trials that are running, the oldest first."""
        return [planned for planned, _ in self._busy.values()]

    def start(self, planned: Trial, known: frozenset[int]) -> None:
        idle = (each for each in self._processes if each not in self._busy)
        connection = next(idle, None) or self._fork()
        self._busy[connection] = planned, time.monotonic()
        with contextlib.suppress(OSError):  # `wait` finds out that it has died
            connection.send((planned, known))

    def wait(self, tick: Callable[[], None]) -> tuple[Trial, bytes]:
        """The next trial that ends, and its journal. Raises Invalid for a mistake in the scenario.

        Meanwhile it calls `tick` now and then, which may start trials if `width` has grown.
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
        now, before = time.monotonic(), self._last_ended
        self._last_ended = now
        seconds, elapsed = round(now - began, 1), round(now - before, 1)
        return attrs.evolve(trial, seconds=seconds, elapsed=elapsed), journal

    def _adapt_width(self, trial: Trial, began: float) -> None:
        if trial.result is Result.ERROR or trial.is_unfit or trial.starved > CROWDED:
            if began > self._narrowed:  # or else it tells of a crowding that has been answered
                self.width, self._narrowed = max(self.least, self.width - 1), time.monotonic()
        # A survey, or the run without faults, needs much less than a trial.
        elif (
            trial.starved < CALM
            and trial.use in (Use.TRIAL, Use.SHRINKING)
            and len(self._busy) + 1 >= self.width
        ):
            self.width = min(self.most, self.width + 1)

    def _widen_if_idle(self) -> None:
        """Use the processors that are left while trials wait, which they can do for minutes."""
        now, (then, before) = time.monotonic(), self._sample
        if now - then < IDLE_SECONDS:
            return
        self._sample = now, _idle_seconds()
        idle = (self._sample[1] - before) / (now - then)
        has_room = idle >= (cores() - idle) / len(self._busy)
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
                    answer = attrs.evolve(planned, reason="its process was killed"), b""
                if not isinstance(answer, str):
                    return connection, answer
                self._busy[connection] = attrs.evolve(planned, reason=answer), began
            self._widen_if_idle()
            tick()

    def cancel(self) -> None:
        """Give up the trials that are running."""
        for connection in list(self._busy):
            if (process := self._processes[connection]).pid and process.is_alive():
                os.kill(process.pid, signal.SIGINT)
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
        """Close it after the block, in which the signals that end a run act like Ctrl-C."""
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
        context = multiprocessing.get_context("fork")
        ours, theirs = context.Pipe()
        self._processes[ours] = process = context.Process(target=self._serve, args=(theirs,))
        # The threads that a test runner may have are of no concern to a worker.
        with theirs, warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            process.start()
        return ours

    def _serve(self, parent: Connection) -> None:
        """The life of a worker. It ends when its connection is closed, or it is interrupted."""
        os.setsid()  # Ctrl-C must arrive only once, as a second one would abort the cleanup
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGPIPE, signal.SIG_IGN)
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGINT, 0, 0, 0)
        _parent.set(None if self.is_simulated else parent)
        for inherited in self._processes:
            inherited.close()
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
        except Exception as error:  # a night's search must outlast one cluster that fails
            return attrs.evolve(planned, reason=problem_of(error)), b""
