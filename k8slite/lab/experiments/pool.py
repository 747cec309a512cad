"""Runs many experiments in worker processes, for suites, searches, seeds, batches and comparisons.

A worker is a fork, so it needs no imports, and its first job need not be picklable. A tool supplies
the function that performs a job, and decides when another job may start:

    with Pool(perform) as pool:
        for job, result in pool.run(jobs, Admission(limit=4)):
            ...

The workers' clusters are forked from one template, so they import nothing and share memory.

A tool that plans each job from earlier results calls `start`, `poll` and `take` instead of `run`.

Ctrl-C, SIGTERM and SIGHUP reach only this process. The pool then interrupts each worker once, and
waits until it has deleted its cluster. A worker is also interrupted if this process is killed.
"""

from __future__ import annotations

import contextlib
import threading
import time
import traceback
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Final, Generic, Self, TypeVar

import attrs

from k8slite.cluster.processes.template import open_template
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.forking import fork_worker, holding_signals, interrupt
from k8slite.lab.base.termination import deferring_ctrl_c, terminating_like_ctrl_c
from k8slite.lab.experiments import on_processes  # noqa: F401  # or each worker would import it
from k8slite.lab.experiments.capacity import Admission
from k8slite.lab.experiments.events import ClusterUp, Event, listening
from k8slite.lab.experiments.progress import close_with_progress, show_event, warn
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.series import Series

J = TypeVar("J")
R = TypeVar("R")

TICK_SECONDS: Final = 0.5
STILL_CLEANING: Final = "still cleaning up; please wait"
PENDING_MAX: Final = 1000
"""No job starts while so many results wait for an earlier job, which bounds their memory."""


class WorkerFailed(Exception):
    """A worker was killed or had a bug. The text is its traceback, if there is one."""


@attrs.frozen
class Finished(Generic[J, R]):
    """A job with its result. `began` is a monotonic time."""

    job: J
    result: R | WorkerFailed
    began: float
    worker: Connection


@attrs.frozen
class _Answer(Generic[R]):
    result: R | WorkerFailed | Invalid


@attrs.define(eq=False)
class _Task(Generic[J, R]):
    job: J
    worker: Connection
    began: float = attrs.Factory(time.monotonic)
    is_starting: bool = True
    answer: _Answer[R] | None = None


@attrs.define
class Pool(Generic[J, R]):
    """Worker processes that call `perform` with a job and the worker's own `Series`."""

    perform: Callable[[J, Series], R]
    is_simulated: bool = False
    """Whether the jobs are simulations. Their results come in order, whichever ends first."""
    open_series: Callable[[], Series] | None = None
    """If given, a worker keeps this series and its cluster for later jobs, which are pickled."""
    on_event: Callable[[J, Event], None] = lambda job, event: show_event(event)
    prefers_terminal: bool = False
    """Whether `run` uses no worker for one job at a time, so that the jobs keep the terminal."""
    _own_series: Series | None = attrs.field(default=None, init=False)
    _processes: dict[Connection, BaseProcess] = attrs.field(factory=dict, init=False)
    _dismissed: list[BaseProcess] = attrs.field(factory=list, init=False)
    _tasks: list[_Task[J, R]] = attrs.field(factory=list, init=False)
    _template: contextlib.ExitStack = attrs.field(factory=contextlib.ExitStack, init=False)
    _signals: contextlib.ExitStack = attrs.field(factory=contextlib.ExitStack, init=False)

    def __enter__(self) -> Self:
        self._signals.enter_context(terminating_like_ctrl_c())
        return self

    def __exit__(self, *error: object) -> None:
        with self._signals:
            self.close()

    @property
    def pending(self) -> list[J]:
        """The jobs whose results have not been taken, the oldest first."""
        return [task.job for task in self._tasks]

    @property
    def size(self) -> int:
        """The number of workers, busy or idle."""
        return len(self._processes)

    def run(
        self, jobs: Iterable[J], admission: Admission, tick: Callable[[], None] = lambda: None
    ) -> Iterator[tuple[J, R | WorkerFailed]]:
        """Start the jobs in order, and yield each with its result. Raises Invalid as `take` does.

        A job is drawn from `jobs` only when it can start. `tick` is called twice a second.
        """
        if self.prefers_terminal and admission.limit == 1:
            self._own_series = (self.open_series or Series)()
            yield from ((job, self.perform(job, self._own_series)) for job in jobs)
            return
        waiting = iter(jobs)
        while True:
            while finished := self.take():
                yield finished.job, finished.result
            self._start_admitted(waiting, admission)
            if not self._tasks:
                return
            self.poll()
            tick()

    def _start_admitted(self, waiting: Iterator[J], admission: Admission) -> None:
        with contextlib.suppress(StopIteration):
            while self._admits(admission):
                self.start(next(waiting))

    def _admits(self, admission: Admission) -> bool:
        running = [task for task in self._tasks if task.answer is None]
        starting = 0 if self.is_simulated else sum(task.is_starting for task in running)
        return len(self._tasks) < PENDING_MAX and admission.admits(len(running), starting)

    def start(self, job: J) -> None:
        """Give a job to an idle worker, or to a new one."""
        busy = {task.worker for task in self._tasks}
        if worker := next((worker for worker in self._processes if worker not in busy), None):
            self._tasks.append(_Task(job, worker))
            with contextlib.suppress(OSError):  # `poll` finds out that it has died
                worker.send(job)
            return
        if not self.is_simulated:
            self._template.enter_context(open_template())
        with holding_signals():  # `cancel` interrupts only the workers whose job it knows
            worker = fork_worker(partial(self._serve, job), self._processes)
            self._tasks.append(_Task(job, worker))

    def poll(self) -> None:
        """Wait briefly for messages from the workers, and pass their events to `on_event`."""
        running = [task for task in self._tasks if task.answer is None]
        ready = wait([task.worker for task in running], TICK_SECONDS)
        for task in running:
            if task.worker in ready:
                self._receive(task)

    def _receive(self, task: _Task[J, R]) -> None:
        try:
            message = task.worker.recv()
        except (EOFError, OSError):
            process = self._processes[task.worker]
            process.join()
            message = _Answer(WorkerFailed(f"a worker ended with the code {process.exitcode}"))
        if not isinstance(message, _Answer):
            task.is_starting &= not isinstance(message, ClusterUp)
            self.on_event(task.job, message)
            return
        task.answer = message
        if self.open_series is None or isinstance(message.result, WorkerFailed):
            self.dismiss(task.worker)

    def take(self) -> Finished[J, R] | None:
        """Return a finished job, if there is one. Raises the Invalid that a job has raised."""
        for task in self._tasks[:1] if self.is_simulated else self._tasks:
            if task.answer is not None:
                self._tasks.remove(task)
                if isinstance(task.answer.result, Invalid):
                    raise task.answer.result
                return Finished(task.job, task.answer.result, task.began, task.worker)
        return None

    def dismiss(self, worker: Connection) -> None:
        """Let a worker delete its cluster and end, without waiting for that."""
        self._dismissed = [process for process in self._dismissed if process.is_alive()]
        if process := self._processes.pop(worker, None):
            self._dismissed.append(process)
            worker.close()

    def drain(self) -> list[tuple[J, R]]:
        """Interrupt the running jobs, and wait for the results that they still return."""
        self.on_event = lambda job, event: None
        with deferring_ctrl_c(STILL_CLEANING):
            for task in self._tasks:
                if task.answer is None:
                    interrupt(self._processes[task.worker])
            while any(task.answer is None for task in self._tasks):
                self.poll()
        results = [(task.job, task.answer.result) for task in self._tasks if task.answer]
        return [(job, r) for job, r in results if not isinstance(r, WorkerFailed | Invalid)]

    def cancel(self) -> None:
        """Interrupt the running jobs, and drop all results that have not been taken."""
        while self._tasks:
            task = self._tasks.pop()
            if task.answer is not None:
                continue
            if self.is_simulated:
                self._processes[task.worker].kill()  # it has nothing to clean up
            else:
                interrupt(self._processes[task.worker])
            self.dismiss(task.worker)

    def close(self) -> None:
        """End all workers, and wait until they have deleted their clusters.

        Ctrl-C does not end the wait, because the workers would be interrupted again at our exit.
        """
        with deferring_ctrl_c(STILL_CLEANING):
            self.cancel()
            for worker in list(self._processes):
                self.dismiss(worker)
            while self._dismissed:
                self._dismissed.pop().join()
            self._template.close()
        if self._own_series:
            close_with_progress(self._own_series)

    def _serve(self, job: J, parent: Connection) -> None:
        """Run a worker, until its connection is closed or it is interrupted."""
        sending = threading.Lock()

        def send(message: Event | _Answer[R]) -> None:
            # After an OSError, the parent has given up on this job, and SIGINT follows.
            with sending, contextlib.suppress(OSError):
                parent.send(message)

        try:
            with (self.open_series or Series)() as series:
                while True:
                    with listening(send):
                        answer = self._answer(job, series)
                    send(answer)
                    job = parent.recv()
        except* (EOFError, OSError, KeyboardInterrupt):
            pass
        except* WorldError as errors:
            warn(str(errors.exceptions[0]))

    def _answer(self, job: J, series: Series) -> _Answer[R]:
        try:
            return _Answer(self.perform(job, series))
        except Invalid as error:
            return _Answer(error)
        except Exception:
            return _Answer(WorkerFailed(traceback.format_exc()))
