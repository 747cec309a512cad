"""Runs one test of a suite, on a cluster that is ready or on a fresh one."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import attrs

from k8slite.cluster.state.layout import Layout
from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.events import ClusterUp, emit
from k8slite.lab.experiments.experiment import Outcome, plan, problem_of
from k8slite.lab.experiments.progress import run_with_brief_progress, run_with_progress, say, warn
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import report_files
from k8slite.lab.suites.preflight.findings import Obstructed
from k8slite.lab.suites.shared.clusters import SuiteClusters
from k8slite.lab.suites.shared.contract import Discovery, Subject
from k8slite.lab.suites.shared.images import SharedImages
from k8slite.lab.suites.shared.plans import SuiteTest, scenario_of
from k8slite.lab.suites.shared.results import FIRST_ATTEMPT, Row, requests_in
from k8slite.lab.suites.shared.turns import Turns
from k8slite.lab.workloads import NotReady

Repeat = Callable[[Path | None], Outcome]
"""Resets the software and runs a test again, with its report in the given directory."""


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
            raise KeyboardInterrupt

        def repeat(directory: Path | None) -> Outcome:
            self.clusters.in_world(layout, partial(subject.reset, test))
            self.clusters.in_world(layout, subject.wait_until_serving)
            return run(experiment, directory)

        try:
            outcome = self.follow_up(outcome, layout, report, repeat)
        except Exception as error:  # the first run's verdict stands
            problem = self.clusters.passwords.hide_in_message(problem_of(error))
            warn(f"the test could not be repeated: {problem}")
        page = f"{test.name}/report.html" if report else None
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
