"""Runs a suite's tests in parallel, each in a worker of the pool with its own cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

import attrs

from k8slite.lab.experiments.capacity import Admission
from k8slite.lab.experiments.events import Event
from k8slite.lab.experiments.pool import Pool, WorkerFailed
from k8slite.lab.journal.verdict import Result
from k8slite.lab.suites.shared.attempts import Attempts
from k8slite.lab.suites.shared.plans import SuiteTest
from k8slite.lab.suites.shared.progress import SuiteProgress
from k8slite.lab.suites.shared.results import Row
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.series import Series

JOBS_PER_CPU: Final = 2.5
"""The longest tests decide a suite's duration, so the shortest can wait for a free place."""


@attrs.frozen
class Job:
    """One attempt at a test."""

    test: SuiteTest
    has_first_cluster: bool = False
    is_repeat: bool = False


@attrs.frozen
class InParallel:
    """Runs as many tests at once as `admission` allows."""

    on_first_cluster: Callable[[SuiteTest], Row]
    """Runs a test on the cluster that this process has started to plan the tests."""
    delete_first_cluster: Callable[[], None]
    on_fresh_cluster: Callable[[SuiteTest], Row]
    attempts: Attempts
    admission: Admission

    def run(
        self, tests: Sequence[SuiteTest], rows: dict[str, Row], progress: SuiteProgress
    ) -> None:
        """Run the tests, the longest first. Then repeat, one at a time, those that lacked CPU."""
        # The first test gets the first cluster, which has all control planes.
        order = sorted(tests, key=lambda test: (not test.needs_ha, -test.estimated_seconds))
        jobs = [Job(test, has_first_cluster=test is order[0]) for test in order]
        self._run_jobs(jobs, self.admission, rows, progress)
        repeats = [Job(test, is_repeat=True) for test in order if rows[test.name].lacked_cpu]
        self._run_jobs(repeats, Admission(1), rows, progress)

    def _run_jobs(
        self,
        jobs: Sequence[Job],
        admission: Admission,
        rows: dict[str, Row],
        progress: SuiteProgress,
    ) -> None:
        def announced() -> Iterator[Job]:
            for job in jobs:
                self.attempts.prepare(job.test, job.is_repeat)
                progress.start(job.test.name, is_repeat=job.is_repeat)
                yield job

        def on_event(job: Job, event: Event) -> None:
            progress.report(job.test.name, event)

        with Pool(self._perform, on_event=on_event) as pool:
            try:
                for job, row in pool.run(announced(), admission, progress.refresh):
                    test = job.test
                    if isinstance(row, WorkerFailed):
                        row = self.attempts.row.not_run(test, Result.ERROR, str(row))
                    rows[test.name] = row.repeating(rows[test.name]) if job.is_repeat else row
                    progress.finish(test.name, row.result)
                    if job.has_first_cluster:
                        self._delete_first_cluster(progress)
            finally:
                if pool.pending:
                    progress.say("stopping the tests, and deleting their clusters")

    def _perform(self, job: Job, series: Series) -> Row:
        if job.has_first_cluster:
            return self.on_first_cluster(job.test)
        return self.on_fresh_cluster(job.test)

    def _delete_first_cluster(self, progress: SuiteProgress) -> None:
        try:
            self.delete_first_cluster()
        except WorldError as error:
            progress.warn(str(error))
