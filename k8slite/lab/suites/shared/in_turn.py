"""Runs a suite's tests one after another, on one cluster."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import attrs

from k8slite.cluster.state.layout import Layout
from k8slite.lab.experiments.events import listening
from k8slite.lab.journal.verdict import Result
from k8slite.lab.suites.shared.attempts import Attempts
from k8slite.lab.suites.shared.contract import Subject
from k8slite.lab.suites.shared.plans import ROLLOUT, SuiteTest
from k8slite.lab.suites.shared.progress import SuiteProgress
from k8slite.lab.suites.shared.results import Row
from k8slite.lab.world import WorldError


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
