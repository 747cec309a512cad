"""The base class of the ready-made suites, which connects the shared parts."""

from __future__ import annotations

import contextlib
import math
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Any, ClassVar

import attrs

from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.processes.template import open_template
from k8slite.cluster.state.layout import Layout
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.termination import terminating_like_ctrl_c
from k8slite.lab.experiments.capacity import Admission, clusters_max
from k8slite.lab.experiments.experiment import Outcome
from k8slite.lab.experiments.progress import warn
from k8slite.lab.journal.egress_records import describe_blocked
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.verdict import Result
from k8slite.lab.objects.older_volumes import describe_loss, refuse_loss
from k8slite.lab.suites.shared.attempts import (
    JOBS_PER_CPU,
    Attempts,
    InParallel,
    InTurn,
    Repeat,
    open_turns,
)
from k8slite.lab.suites.shared.clusters import SuiteClusters
from k8slite.lab.suites.shared.contract import Discovery, Needs, SuiteFlags, SuiteTest, scenario_of
from k8slite.lab.suites.shared.output import (
    offer_for,
    prepare_report,
    save_tests,
    show_check,
    show_results,
)
from k8slite.lab.suites.shared.progress import SuiteProgress
from k8slite.lab.suites.shared.results import Results, Row
from k8slite.lab.workloads import NotReady
from k8slite.lab.worlds.fixtures.blocked_egress import blocked_egress
from k8slite.lab.worlds.processes.data_guard import endangered, read_volume_users

RunTests = Callable[[Sequence[SuiteTest], dict[str, Row], SuiteProgress], None]
"""Runs tests, and stores each result under its name as soon as it has one."""


@attrs.frozen(kw_only=True, slots=False)
class BaseSuite(SuiteFlags, ABC):
    """One command of a suite. A subclass adds its own flags, and overrides what is above `run`."""

    row: ClassVar[type[Row]]
    """Words a test's verdict, with its figures and causes."""
    plans_around_leader: ClassVar[bool] = False
    """Whether the tests depend on which pod leads when they are planned."""

    @property
    @abstractmethod
    def title(self) -> str:
        """The Service or Lease under test, as NAMESPACE/NAME."""

    @property
    def needs(self) -> Needs:
        return Needs()

    @property
    def jobs_per_cpu(self) -> float:
        return JOBS_PER_CPU

    @property
    def sensitive(self) -> Sequence[Any]:
        """The suite's own flags that may contain passwords."""
        return ()

    @abstractmethod
    def discover(self, layout: Layout) -> Discovery:
        """Wait for the deployed software, and plan its tests. Raises NotReady and Invalid."""

    def losses(self, layout: Layout, tests: Sequence[SuiteTest]) -> dict[str, list[str]]:
        """Name the data in the user's cluster that each test can destroy. Raises Invalid."""
        users = read_volume_users(layout)
        scenarios = {test.name: scenario_of(test.name, test.spec) for test in tests}
        return {name: endangered(users, s, s.steps)[1] for name, s in scenarios.items()}

    def follow_up(
        self, first: Outcome, layout: Layout, report: Path | None, repeat: Repeat
    ) -> Outcome:
        """Return a test's outcome, with more evidence if a repetition can show its cause."""
        return first

    def run(self) -> int:
        """Run or save the tests, and return the exit code.

        Raises Obstructed, Invalid, BadFile, NoSuchCluster, WorldError and OSError.
        """
        clusters = self.clusters
        clusters.check()
        if self.save and clusters.installed_patches:
            raise Invalid("--save cannot repeat what --fixes changes in the objects of --setup")
        if self.is_dry_run:
            clusters.check_archives()
            return show_check(self.row.subject, self.title, clusters.findings, self.as_json)
        if self.report:
            prepare_report(self.report)
        with (
            terminating_like_ctrl_c(),
            clusters.open_images() as images,
            open_template() if images else contextlib.nullcontext(),  # for the first cluster too
            contextlib.ExitStack() as first_cluster,
        ):
            admission = self._admission()  # before the first cluster takes its share of memory
            layout = first_cluster.enter_context(clusters.open(clusters.first_spec, images))
            try:
                clusters.deploy(layout, self.title)
                subject, tests = self.discover(layout)
            except NotReady as error:
                clusters.check_operator_images(layout, images)
                tests = [SuiteTest(name, self.row.kind_of(name)) for name in self.kinds]
                rows = [self.row.not_run(t, Result.INCONCLUSIVE, str(error)) for t in tests]
                blocked = blocked_egress(layout, clusters.first_spec)
                return self._show([row.with_blocked(blocked) for row in rows])
            except Invalid:
                for warning in clusters.findings.warnings:  # a skipped object may be the reason
                    warn(warning)
                if text := describe_blocked(blocked_egress(layout, clusters.first_spec)):
                    warn(text)
                raise
            clusters.check_operator_images(layout, images)
            losses = self.losses(layout, [t for t in tests if not t.skipped]) if self.name else {}
            if self.save:
                return save_tests(clusters, tests, self.save, losses)
            if not self.allows_data_loss:
                _refuse(losses)
            attempts = Attempts(
                clusters,
                self.title,
                self.row,
                self.discover,
                self.plans_around_leader,
                self.follow_up,
            )
            if images is None or clusters.why_only_one:
                return self._run_all(tests, InTurn(attempts, layout, subject).run)
            images.copy_from(layout)
            with open_turns(admission.limit) as turns:
                on_first = partial(attempts.run_on_first_cluster, turns, layout, subject)
                on_fresh = partial(attempts.run_on_fresh_cluster, turns, images)
                parallel = InParallel(on_first, first_cluster.close, on_fresh, attempts, admission)
                return self._run_all(tests, parallel.run)

    @cached_property
    def passwords(self) -> Passwords:
        return Passwords(*self.sensitive, *self.commands)

    @cached_property
    def clusters(self) -> SuiteClusters:
        return SuiteClusters(self, self.needs, self.passwords)

    def _admission(self) -> Admission:
        is_upstream = bool(self.clusters.first_spec.upstream)
        limit = self.jobs or clusters_max(self.jobs_per_cpu, is_upstream=is_upstream)
        fitting = clusters_max(math.inf, is_upstream=is_upstream)
        # With --jobs 1, the pods may share something outside the cluster.
        has_spare = self.jobs != 1 and limit < fitting
        return Admission(limit, is_adaptive=not self.jobs, spare=int(has_spare))

    def _run_all(self, tests: Sequence[SuiteTest], run: RunTests) -> int:
        """Pass the tests that apply to `run`, and show the results even if it ends early."""
        rows = {t.name: self.row.not_run(t, Result.SKIPPED, t.skipped) for t in tests if t.skipped}
        names = [test.name for test in tests]
        why = "the tests were interrupted"
        is_interrupted = False
        progress = SuiteProgress(names, sys.stderr, is_verbose=self.is_verbose)
        try:
            for name in rows:
                progress.finish(name, Result.SKIPPED)
            run([test for test in tests if not test.skipped], rows, progress)
        except KeyboardInterrupt:
            is_interrupted = True
        except (NotReady, Invalid, *REQUEST_ERRORS) as error:
            why = self.passwords.hide_in_message(str(error))
        finally:
            progress.close()
        for test in tests:
            rows.setdefault(test.name, self.row.not_run(test, Result.INCONCLUSIVE, why))
        return self._show([rows[name] for name in names], is_interrupted)

    def _show(self, rows: Sequence[Row], is_interrupted: bool = False) -> int:
        setup = attrs.evolve(self.clusters.findings, expected=())
        command = self.command(self.kinds, self.passwords)
        facts = self.clusters.facts
        failed = {row.test.name: row.changes for row in rows if row.result is Result.FAIL}
        offer = offer_for(failed, self.clusters)
        results = Results(self.title, command, rows, is_interrupted, self.row, setup, facts, offer)
        return show_results(results, self.report, self.as_json)


def _refuse(losses: Mapping[str, Sequence[str]]) -> None:
    """Raise Invalid if any test can destroy data."""
    tests = [name for name, volumes in losses.items() if volumes]
    volumes = sorted({volume for name in tests for volume in losses[name]})
    refuse_loss(describe_loss(tests, volumes))
