"""The suite of `k8slite chaos service`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import attrs

from k8slite.cluster.layout import Layout
from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal.hiding import Passwords
from k8slite.lab.scenario.steps import Manifests
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.service_tests.base import BaseSuite, in_world, scenario_of
from k8slite.lab.service_tests.scenarios import Demands, ServiceTest, plan_tests
from k8slite.lab.service_tests.surroundings import with_surroundings
from k8slite.lab.service_tests.survey import Survey
from k8slite.lab.workloads.table import LOAD


@attrs.frozen(kw_only=True)
class Suite(BaseSuite):
    """One `k8slite chaos service`."""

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
    def passwords(self) -> Passwords:
        return Passwords(self.load, *self.commands)

    def _deployment(self) -> Scenario:
        base = scenario_of("setup", {**self._setup(Path()), "load": [{"http": self.load}]})
        self._check_services(base)
        return base

    def _plan(self, layout: Layout) -> tuple[Survey, list[ServiceTest]]:
        survey = Survey(LOAD.read({"http": self.load}), self.dependencies, layout.read()[0].timings)
        say(f"waiting until {self.service} serves")
        in_world(layout, survey.wait_until_serving)
        deployed = in_world(layout, survey.read)
        deployed = attrs.evolve(deployed, workloads=survey.rollback.workloads)
        deployed = in_world(layout, partial(with_surroundings, deployed))
        if self.save:  # a saved scenario may find the pods on other nodes
            deployed = attrs.evolve(deployed, lone_node="")
        return survey, list(plan_tests(deployed, self.load, self.kinds, self.demands))

    def _check_services(self, base: Scenario) -> None:
        """Refuse a misspelt Service before a cluster starts, if only manifests can create it."""
        objects = [
            obj for each in base.setup if isinstance(each, Manifests) for obj in each.objects
        ]
        if (
            self.name
            or self.commands
            or any(e["kind"] == "CustomResourceDefinition" for e in objects)
        ):
            return
        services = (each["metadata"] for each in objects if each["kind"] == "Service")
        known = [f"{each.get('namespace') or 'default'}/{each.get('name')}" for each in services]
        for key in (self.service, *self.dependencies):
            if key not in known:
                raise Invalid(
                    unknown("Service", key, known) + ("" if known else " The files have none.")
                )
