"""The suite of `k8slite chaos leader`."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import attrs

from k8slite.cluster.layout import Layout
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal.hiding import Passwords
from k8slite.lab.leader_tests.results import LeaderRow
from k8slite.lab.leader_tests.scenarios import Options, plan_tests
from k8slite.lab.leader_tests.survey import Survey, try_work
from k8slite.lab.scenario.steps import Apply, Manifests
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.service_tests.base import BaseSuite, from_directory, in_world, scenario_of
from k8slite.lab.service_tests.scenarios import ServiceTest


@attrs.frozen(kw_only=True)
class LeaderSuite(BaseSuite):
    """One `k8slite chaos leader`."""

    row = LeaderRow
    audits_pods = True

    lease: str
    """The Lease, as NAMESPACE/NAME."""
    options: Options

    @property
    def title(self) -> str:
        return self.lease

    @property
    def passwords(self) -> Passwords:
        return Passwords(self.options.work, *self.commands)

    def _deployment(self) -> Scenario:
        # A setup would wait until all pods are ready, but some standbys never are.
        base = scenario_of("setup", self._setup(Path()))
        commands = tuple(entry for entry in base.setup if not isinstance(entry, Manifests))
        steps = tuple(Apply(entry) for entry in base.setup if isinstance(entry, Manifests))
        return attrs.evolve(base, setup=commands, steps=steps)

    def _plan(self, layout: Layout) -> tuple[Survey, list[ServiceTest]]:
        survey = Survey(self.lease, layout.read()[0])
        say(f"waiting until a pod holds {self.lease}")
        controller = in_world(layout, survey.find)
        options = self.options
        if self.save and options.work:
            options = attrs.evolve(options, work=from_directory(self.save, options.work))
        elif options.work:
            in_world(layout, partial(try_work, options.work))
        return survey, list(plan_tests(controller, options, self.kinds))
