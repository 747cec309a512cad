"""Runs a suite's tests: in parallel, each on a cluster of its own, or in turn on one cluster."""

from __future__ import annotations

import contextlib
import fcntl
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import attrs

from k8slite.cluster.state.layout import Layout
from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.capacity import Admission
from k8slite.lab.experiments.events import ClusterUp, Event, emit, listening
from k8slite.lab.experiments.experiment import Outcome, plan, problem_of
from k8slite.lab.experiments.pool import Pool, WorkerFailed
from k8slite.lab.experiments.progress import run_with_brief_progress, run_with_progress, say, warn
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import report_files
from k8slite.lab.suites.preflight.findings import Obstructed
from k8slite.lab.suites.shared.clusters import SuiteClusters
from k8slite.lab.suites.shared.contract import ROLLOUT, Discovery, Subject, SuiteTest, scenario_of
from k8slite.lab.suites.shared.images import SharedImages
from k8slite.lab.suites.shared.progress import SuiteProgress
from k8slite.lab.suites.shared.results import FIRST_ATTEMPT, Row, requests_in
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.series import Series

POLL_SECONDS: Final = 0.1
Repeat = Callable[[Path | None], Outcome]
"""Resets the software and runs a test again, with its report in the given directory."""
JOBS_PER_CPU: Final = 2.5
"""The longest tests decide a suite's duration, so the shortest can wait for a free place."""


class Interrupted(KeyboardInterrupt):
    """Ctrl-C has ended a test, whose row says what it had found."""

    def __init__(self, row: Row) -> None:
        super().__init__()
        self.row = row


@attrs.frozen
class Turns:
    """A semaphore for forked workers. Each turn is a lock on one byte of a file.

    Unlike with `multiprocessing.Semaphore`, a worker that is killed gives its turn back.
    """

    _descriptor: int
    _count: int

    @contextlib.contextmanager
    def take(self) -> Iterator[bool]:
        """Wait for a turn, and hold it during the block. Yields whether it had to wait."""
        turn = self._lock_any()
        has_waited = turn is None
        if has_waited:
            say("ready, and waiting for another test to end")
        while turn is None:
            time.sleep(POLL_SECONDS)
            turn = self._lock_any()
        try:
            yield has_waited
        finally:
            fcntl.lockf(self._descriptor, fcntl.LOCK_UN, 1, turn)

    def _lock_any(self) -> int | None:
        for turn in range(self._count):
            with contextlib.suppress(BlockingIOError, PermissionError):
                fcntl.lockf(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, turn)
                return turn
        return None


@contextlib.contextmanager
def open_turns(count: int) -> Iterator[Turns]:
    with tempfile.TemporaryFile() as file:
        yield Turns(file.fileno(), count)


@attrs.frozen
class Attempts:
    """Turns a test into its row of results."""

    clusters: SuiteClusters
    title: str
    row: type[Row]
    discover: Callable[[Layout], Discovery]
    plans_around_leader: bool = False
    follow_up: Callable[[Outcome, Layout, Path | None, Repeat], Outcome] = lambda first, *_: first

    def prepare(self, test: SuiteTest, is_repeat: bool) -> None:
        """Keep the report of a test's first attempt, or remove one that an earlier suite kept."""
        if directory := self.clusters.flags.report:
            kept = report_files(directory / test.name / FIRST_ATTEMPT)
            kept.remove("*")
            if is_repeat:
                report_files(directory / test.name).move_to(kept)

    def run(
        self, test: SuiteTest, layout: Layout, subject: Subject, *, is_last: bool = False
    ) -> Row:
        """Run a test. Raises NotReady or Invalid if an earlier test has left the pods broken.

        `is_last` says that the cluster is deleted afterwards, so that nothing has to recover.
        """
        flags = self.clusters.flags
        report = flags.report and flags.report / test.name
        try:
            self.clusters.in_world(layout, subject.wait_until_serving)
            scenario = scenario_of(test.name, test.spec)
            scenario = attrs.evolve(scenario, ends_early=is_last and test.may_end_early)
            experiment = plan(scenario, name=layout.read()[0].name)
            command = flags.command([test.name], self.clusters.passwords)
            # Deleting objects between tests would disturb the software, so the suite does it last.
            experiment = attrs.evolve(experiment, command=command, keep=True)
            # Pods may still log the value of a Secret that was deleted before this test.
            experiment = attrs.evolve(experiment, passwords=self.clusters.passwords)
            run = run_with_progress if flags.is_verbose else run_with_brief_progress
            outcome = run(experiment, report)
        except (NotReady, Invalid):
            raise
        except Exception as error:
            return self._row_of_error(test, error)
        if outcome.is_interrupted:
            raise Interrupted(self._row_of(test, outcome))

        def repeat(directory: Path | None) -> Outcome:
            self.clusters.in_world(layout, partial(subject.reset, test))
            self.clusters.in_world(layout, subject.wait_until_serving)
            return run(experiment, directory)

        try:
            outcome = self.follow_up(outcome, layout, report, repeat)
        except Exception as error:  # the first run's verdict stands
            problem = self.clusters.passwords.hide_in_message(problem_of(error))
            warn(f"the test could not be repeated: {problem}")
        return self._row_of(test, outcome)

    def _row_of(self, test: SuiteTest, outcome: Outcome) -> Row:
        page = f"{test.name}/report.html" if self.clusters.flags.report else None
        verdict = outcome.verdict
        return self.row(test, verdict, verdict.result, page, requests=requests_in(outcome.journal))

    def run_on_first_cluster(
        self, turns: Turns, layout: Layout, subject: Subject, test: SuiteTest
    ) -> Row:
        """Run a test on the cluster that was started to plan the tests."""
        try:
            with turns.take():
                emit(ClusterUp())
                return self.run(test, layout, subject, is_last=True)
        except (NotReady, Invalid) as error:
            return self._row_of_error(test, error)

    def run_on_fresh_cluster(self, turns: Turns, images: SharedImages, test: SuiteTest) -> Row:
        """Start a cluster, deploy the software, run one test, and delete the cluster."""
        row = None
        try:
            with self.clusters.open(self.clusters.spec_for(test), images, test) as layout:
                emit(ClusterUp())
                self.clusters.deploy(layout, self.title)
                # The plan depends on where the pods run, so each cluster makes its own.
                subject, tests = self.discover(layout)
                with turns.take() as has_waited:
                    if has_waited and self.plans_around_leader:  # it may have changed meanwhile
                        subject, tests = self.discover(layout)
                    row = self.run(_own_plan(test, tests), layout, subject, is_last=True)
                say("deleting the cluster")
        except Exception as error:
            if row is None:
                return self._row_of_error(test, error)
            warn(problem_of(error))
        return row

    def _row_of_error(self, test: SuiteTest, error: Exception) -> Row:
        hide = self.clusters.passwords.hide_in_message
        if isinstance(error, (NotReady, Invalid, Obstructed)):
            return self.row.not_run(test, Result.INCONCLUSIVE, hide(str(error)))
        return self.row.not_run(test, Result.ERROR, hide(problem_of(error)))


def _own_plan(test: SuiteTest, planned: Sequence[SuiteTest]) -> SuiteTest:
    """Find a test among those that were planned for its own cluster. Raises NotReady."""
    own = next((own for own in planned if own.name == test.name), None)
    if own is None or own.skipped:
        raise NotReady("the software was deployed differently on this test's cluster")
    return own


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
            except BaseException as error:
                if pool.pending:
                    progress.say("stopping the tests, and deleting their clusters")
                for job, found in pool.drain() if isinstance(error, KeyboardInterrupt) else ():
                    rows.setdefault(job.test.name, found)
                raise

    def _perform(self, job: Job, series: Series) -> Row:
        run = self.on_first_cluster if job.has_first_cluster else self.on_fresh_cluster
        try:
            return run(job.test)
        except Interrupted as interrupted:
            return interrupted.row

    def _delete_first_cluster(self, progress: SuiteProgress) -> None:
        try:
            self.delete_first_cluster()
        except WorldError as error:
            progress.warn(str(error))


@attrs.define
class InTurn:
    """Runs tests on a shared cluster, and leaves a user's cluster as it was."""

    attempts: Attempts
    layout: Layout
    subject: Subject
    _failed: SuiteTest | None = attrs.field(default=None, init=False)
    """The last test, if it did not pass and so may have left the software broken."""

    def run(
        self, tests: Sequence[SuiteTest], rows: dict[str, Row], progress: SuiteProgress
    ) -> None:
        """Run the tests in order, and repeat at once any that lacked CPU time."""
        clusters = self.attempts.clusters
        is_users = bool(clusters.flags.name)
        if len(tests) > 1 and not is_users:
            progress.say(
                f"note: the tests share one cluster, because {clusters.why_only_one}; "
                "pass --jobs N to run them in parallel"
            )
        has_rolled = False
        try:
            for test in tests:
                has_rolled |= test.kind == ROLLOUT
                first = rows[test.name] = self._attempt(test, progress, is_repeat=False)
                if first.lacked_cpu:
                    rows[test.name] = self._attempt(test, progress, is_repeat=True).repeating(first)
            progress.close()
            if is_users:  # for the next run
                self._reset()
        except Interrupted as interrupted:
            rows.setdefault(interrupted.row.test.name, interrupted.row)
            raise
        finally:
            if is_users and has_rolled:
                self._roll_back(progress)

    def _attempt(self, test: SuiteTest, progress: SuiteProgress, is_repeat: bool) -> Row:
        self.attempts.prepare(test, is_repeat)
        progress.start(test.name, is_repeat=is_repeat)
        with listening(partial(progress.report, test.name)):
            self._reset()
            row = self.attempts.run(test, self.layout, self.subject)
        self._failed = None if row.result is Result.PASS else test
        progress.finish(test.name, row.result)
        return row

    def _reset(self) -> None:
        if self._failed:
            self.attempts.clusters.in_world(self.layout, partial(self.subject.reset, self._failed))

    def _roll_back(self, progress: SuiteProgress) -> None:
        progress.say("rolling back to the original pod template")
        try:
            self.attempts.clusters.in_world(self.layout, self.subject.rollback.undo)
        except WorldError as error:
            progress.warn(str(error))
