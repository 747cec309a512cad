"""The suite of `k8slite chaos service`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

import attrs

from k8slite.cluster.layout import Layout
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal.verdict import Result
from k8slite.lab.objects.routes import Route, bypass_warning
from k8slite.lab.tools.suites.preflight.findings import Findings
from k8slite.lab.tools.suites.service.request import provisional, read_load
from k8slite.lab.tools.suites.service.results import ServiceRow
from k8slite.lab.tools.suites.service.scenarios import Demands, plan_tests
from k8slite.lab.tools.suites.service.surroundings import with_surroundings
from k8slite.lab.tools.suites.service.survey import Survey
from k8slite.lab.tools.suites.shared.base import BaseSuite, Subject, in_world
from k8slite.lab.tools.suites.shared.plans import SuiteTest
from k8slite.lab.tools.suites.shared.results import Row


@attrs.frozen(kw_only=True)
class Suite(BaseSuite):
    """One `k8slite chaos service`."""

    row = ServiceRow

    service: str
    """The Service, as NAMESPACE/NAME."""
    load: Mapping[str, Any]
    """The options of the `http` load, as in a scenario."""
    dependencies: Sequence[str] = ()
    demands: Demands = attrs.Factory(Demands)
    _bypassed: list[Route] = attrs.field(factory=list, init=False)
    """The cluster's routes to the Service that the load does not take."""

    @property
    def title(self) -> str:
        return self.service

    @property
    def _sensitive(self) -> Sequence[Any]:
        return [self.load]

    @property
    def _services(self) -> Sequence[str]:
        port = self.load.get("service", "").partition(":")[2]
        return [f"{self.service}:{port}", *self.dependencies]

    @property
    def _proxy(self) -> str:
        load = read_load(self.load) if "via" in self.load else None
        return "{}/{}:{}".format(*load.entry) if load else ""

    @property
    def _findings(self) -> Findings:
        findings = super()._findings
        if not self._bypassed or findings.bypasses_routes:
            return findings
        return attrs.evolve(findings, warnings=[*findings.warnings, bypass_warning(self._bypassed)])

    @property
    def _loads(self) -> list[Any]:
        return [{"http": provisional(self.load)}]

    def _run_one(self, test: SuiteTest, layout: Layout, subject: Subject) -> Row:
        assert isinstance(subject, Survey)
        row = super()._run_one(test, layout, subject)
        if test.kind == "dependency" and row.result not in (Result.PASS, Result.SKIPPED):
            subject.has_damaged_pods = True
        return row

    def _plan(self, layout: Layout) -> tuple[Survey, list[SuiteTest]]:
        survey = Survey(
            self.load, self.dependencies, layout.read()[0].timings, waiter=self._waiter()
        )
        survey.awaits_services = bool(self._findings.expected)
        survey.keeps_data = bool(self.name)
        say(f"waiting until {self.service} serves")
        in_world(layout, survey.wait_until_serving)
        if survey.options != self.load:
            say(self.passwords.hide(f"the request is {survey.request}"))
        self._bypassed[:] = [] if survey.load.via else survey.routes
        deployed = in_world(layout, survey.read)
        deployed = attrs.evolve(deployed, workloads=survey.rollback.workloads)
        deployed = in_world(layout, partial(with_surroundings, deployed))
        shares_zone = len(set(deployed.zones.values())) < len(deployed.zones)
        # A saved scenario, or a test on its own cluster, may find the pods on other nodes.
        if self.save or (shares_zone and not self._why_one_cluster):
            deployed = attrs.evolve(deployed, lone_node="")
        return survey, list(plan_tests(deployed, survey.options, self.kinds, self.demands))
