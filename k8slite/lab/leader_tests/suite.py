"""The suite of `k8slite chaos leader`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import attrs

from k8slite.cluster.layout import Layout
from k8slite.lab.experiments.progress import say
from k8slite.lab.leader_tests.results import LeaderRow
from k8slite.lab.leader_tests.scenarios import Options, plan_tests
from k8slite.lab.leader_tests.survey import Survey, try_work
from k8slite.lab.service_tests.base import BaseSuite, in_world
from k8slite.lab.service_tests.deployment import from_directory
from k8slite.lab.service_tests.scenarios import ServiceTest


@attrs.frozen(kw_only=True)
class LeaderSuite(BaseSuite):
    """One `k8slite chaos leader`."""

    row = LeaderRow
    audits_pods = True
    awaits_pods = False  # some standbys are never ready

    lease: str
    """The Lease, as NAMESPACE/NAME."""
    options: Options

    @property
    def title(self) -> str:
        return self.lease

    @property
    def _sensitive(self) -> Sequence[str]:
        return [self.options.work]

    def _plan(self, layout: Layout) -> tuple[Survey, list[ServiceTest]]:
        survey = Survey(self.lease, layout.read()[0], self._waiter())
        say(f"waiting until a pod holds {self.lease}")
        controller = in_world(layout, survey.find)
        options = self.options
        if self.save and options.work:
            options = attrs.evolve(options, work=from_directory(self.save, options.work))
        elif options.work:
            in_world(layout, partial(try_work, options.work))
        return survey, list(plan_tests(controller, options, self.kinds))
