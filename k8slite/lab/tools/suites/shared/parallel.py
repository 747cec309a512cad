"""Runs a suite's tests in parallel, each in a worker process with its own cluster.

A test mostly waits, but starting a cluster keeps two CPUs busy for seconds. The starts are
therefore staggered, so that they do not starve the tests that are already running.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence
from functools import partial
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Final, Protocol

import attrs

from k8slite.lab.base.forking import fork_worker, interrupt
from k8slite.lab.experiments import capacity
from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.suites.shared.plans import SuiteTest
from k8slite.lab.tools.suites.shared.progress import SuiteProgress, capturing_progress
from k8slite.lab.tools.suites.shared.results import Row
from k8slite.lab.world import WorldError

JOBS_PER_CPU: Final = 3
CPUS_PER_START: Final = 2
JOBS_MIN: Final = 2
"""So many tests run even without idle CPUs, or other programs would make a suite very slow."""
IDLE_CPUS: Final = 0.5
"""So much idle CPU time admits another test, whatever keeps the rest busy."""
SAMPLE_SECONDS: Final = 1.0
TICK_SECONDS: Final = 0.5


class Perform(Protocol):
    def __call__(self, test: SuiteTest, started: Callable[[], None], /) -> Row:
        """Run a test in a worker. Calls `started` as soon as the test's cluster is up."""


@attrs.frozen
class Job:
    """One attempt at a test."""

    test: SuiteTest
    perform: Perform
    release: Callable[[], None] = lambda: None
    """Called in the parent after the worker has ended."""


@attrs.frozen
class Pool:
    """Runs up to `limit` tests at once. If `is_adaptive`, each also waits for idle CPU time."""

    on_first_cluster: Perform
    """Runs a test on the cluster that the parent has started to plan the tests."""
    delete_first_cluster: Callable[[], None]
    on_fresh_cluster: Perform
    row_type: type[Row]
    limit: int
    is_adaptive: bool

    def run(
        self, tests: Sequence[SuiteTest], rows: dict[str, Row], progress: SuiteProgress
    ) -> None:
        """Start the tests in order. Then repeat, one at a time, those that lacked CPU time."""
        workers = _Workers(rows, progress, self.row_type)
        jobs = [Job(test, self.on_first_cluster, self.delete_first_cluster) for test in tests[:1]]
        jobs += [Job(test, self.on_fresh_cluster) for test in tests[1:]]
        workers.run(jobs, self.limit, is_adaptive=self.is_adaptive)
        starved = [test for test in tests if rows[test.name].lacked_cpu]
        workers.run([Job(test, self.on_fresh_cluster) for test in starved], limit=1)


@attrs.define
class _Workers:
    """Runs jobs, and adds their results to `rows` as they finish."""

    rows: dict[str, Row]
    progress: SuiteProgress
    row_type: type[Row]
    _workers: dict[Connection, BaseProcess] = attrs.Factory(dict)
    _jobs: dict[Connection, Job] = attrs.Factory(dict)
    _starting: set[Connection] = attrs.Factory(set)
    _sample: capacity.CpuSample = attrs.Factory(lambda: capacity.sample_cpus())

    def run(self, jobs: Sequence[Job], limit: int, *, is_adaptive: bool = False) -> None:
        """Start the jobs in order, at most `limit` at once. No worker outlives this call."""
        waiting = list(jobs)
        try:
            while waiting or self._workers:
                while waiting and self._may_start(limit, is_adaptive):
                    self._start(waiting.pop(0))
                ready = wait(list(self._workers), TICK_SECONDS)
                for connection in [worker for worker in self._workers if worker in ready]:
                    self._receive(connection)
                self.progress.refresh()
        finally:
            for connection, worker in self._workers.items():
                interrupt(worker)
                connection.close()
            if self._workers:
                self.progress.say("stopping the tests, and deleting their clusters")
            while self._workers:
                self._workers.popitem()[1].join()

    def _may_start(self, limit: int, is_adaptive: bool) -> bool:
        running = len(self._workers)
        if running >= limit:
            return False
        if len(self._starting) >= max(1, capacity.usable_cpus() // CPUS_PER_START):
            return False
        if not is_adaptive or running < JOBS_MIN:
            return True
        if time.monotonic() < self._sample[0] + SAMPLE_SECONDS:
            return False
        before = self._sample
        self._sample = capacity.sample_cpus()
        return capacity.has_room(before, self._sample, running, IDLE_CPUS)

    def _start(self, job: Job) -> None:
        self.progress.start(job.test.name, is_repeat=job.test.name in self.rows)
        connection = fork_worker(partial(_serve, job), self._workers)
        self._jobs[connection] = job
        self._starting.add(connection)

    def _receive(self, connection: Connection) -> None:
        test = self._jobs[connection].test
        try:
            message = connection.recv()
        except (EOFError, OSError):
            message = self.row_type.not_run(test, Result.ERROR, "its worker process was killed")
        if isinstance(message, str):
            self.progress.report(test.name, message)
            return
        self._starting.discard(connection)
        self._sample = capacity.sample_cpus()
        if isinstance(message, Row):
            self._finish(connection, message)

    def _finish(self, connection: Connection, row: Row) -> None:
        job = self._jobs.pop(connection)
        first = self.rows.get(job.test.name)
        self.rows[job.test.name] = row.repeating(first) if first else row
        self.progress.finish(job.test.name, row.result)
        self._workers.pop(connection).join()
        connection.close()
        try:
            job.release()
        except WorldError as error:
            self.progress.say(f"warning: {error}")


def _serve(job: Job, parent: Connection) -> None:
    """Send lines of progress, None once the cluster is up, and at last the result."""

    def send(message: str | Row | None) -> None:
        with contextlib.suppress(OSError):  # the parent has given up, and SIGINT follows
            parent.send(message)

    with capturing_progress(send):
        send(job.perform(job.test, partial(send, None)))
