"""The suite of `k8slite chaos service`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import attrs

from k8slite.cluster.state.layout import Layout
from k8slite.lab.experiments.experiment import Outcome
from k8slite.lab.experiments.progress import say
from k8slite.lab.kits.service.suite.request import provisional, read_load
from k8slite.lab.kits.service.suite.results import ServiceRow
from k8slite.lab.kits.service.suite.scenarios import Demands, plan_tests, selected
from k8slite.lab.kits.service.suite.survey import Survey, with_surroundings
from k8slite.lab.kits.service.suite.tracing import with_traced_signals
from k8slite.lab.objects.routes import bypass_warning
from k8slite.lab.suites.shared.attempts import Repeat
from k8slite.lab.suites.shared.base import BaseSuite
from k8slite.lab.suites.shared.contract import Discovery, Needs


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

    @property
    def title(self) -> str:
        return self.service

    @property
    def sensitive(self) -> Sequence[Any]:
        return [self.load]

    @property
    def needs(self) -> Needs:
        port = self.load.get("service", "").partition(":")[2]
        return Needs(
            services=[f"{self.service}:{port}", *self.dependencies],
            proxy="{}/{}:{}".format(*read_load(self.load).entry) if "via" in self.load else "",
            loads=[{"http": provisional(self.load)}],
        )

    def follow_up(
        self, first: Outcome, layout: Layout, report: Path | None, repeat: Repeat
    ) -> Outcome:
        return with_traced_signals(first, layout, report, repeat)

    def discover(self, layout: Layout) -> Discovery:
        clusters = self.clusters
        timings = layout.read()[0].timings
        survey = Survey(self.load, self.dependencies, timings, waiter=clusters.waiter())
        survey.awaits_services = bool(clusters.findings.expected)
        survey.keeps_data = bool(self.name)
        say(f"waiting until {self.service} serves")
        self.clusters.in_world(layout, survey.wait_until_serving)
        if survey.options != self.load:
            say(self.passwords.hide(f"the request is {survey.request}"))
        if survey.routes and not survey.load.via and not clusters.findings.bypasses_routes:
            clusters.warnings.append(bypass_warning(survey.routes))
        deployed = self.clusters.in_world(layout, survey.read)
        deployed = attrs.evolve(deployed, workloads=survey.rollback.workloads)
        deployed = attrs.evolve(deployed, skipped=[each.obj for each in clusters.findings.skipped])
        deployed = attrs.evolve(deployed, is_upstream=bool(layout.read()[0].upstream))
        deployed = attrs.evolve(deployed, has_pod_network=layout.read()[0].runtime != "process")
        deployed = self.clusters.in_world(layout, partial(with_surroundings, deployed))
        shares_zone = len(set(deployed.zones.values())) < len(deployed.zones)
        # A saved scenario, or a test on its own cluster, may find the pods on other nodes.
        if self.save or (shares_zone and not clusters.why_only_one):
            deployed = attrs.evolve(deployed, lone_node="")
        kinds = [self.row.kind_of(word) for word in self.kinds]
        tests = list(plan_tests(deployed, survey.options, kinds, self.demands))
        clusters.facts["Request"] = self.passwords.hide(survey.request)
        clusters.facts["Requests per second"] = f"{survey.load.rate:g}"
        clusters.facts["Proxy"] = survey.load.via or "none"
        for backends in (deployed.own, *deployed.dependencies):
            clusters.facts[f"Replicas of {backends.service}"] = str(len(backends.pods))
        return Discovery(survey, selected(tests, self.kinds))
