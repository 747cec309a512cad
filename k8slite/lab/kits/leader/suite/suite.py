"""The suite of `k8slite chaos leader`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import attrs

from k8slite.api import meta
from k8slite.cluster.state.layout import Layout
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal.verdict import seconds
from k8slite.lab.kits.leader.suite.results import LeaderRow
from k8slite.lab.kits.leader.suite.scenarios import Options, plan_tests
from k8slite.lab.kits.leader.suite.survey import SUBJECT, Survey, try_work
from k8slite.lab.objects.templates import templates_in
from k8slite.lab.suites.shared.base import BaseSuite
from k8slite.lab.suites.shared.contract import Discovery, Needs
from k8slite.lab.suites.shared.deployment import from_directory


@attrs.frozen(kw_only=True)
class LeaderSuite(BaseSuite):
    """One `k8slite chaos leader`."""

    row = LeaderRow

    lease: str
    """The Lease, as NAMESPACE/NAME, or "" to discover it."""
    options: Options
    _discovered: list[str] = attrs.field(factory=list, init=False)

    @property
    def title(self) -> str:
        return self.lease or next(iter(self._discovered), SUBJECT)

    @property
    def sensitive(self) -> Sequence[str]:
        return [self.options.work]

    @property
    def needs(self) -> Needs:
        return Needs(
            command_flag="--work" if self.options.work and not self.save else "",
            audits_pods=True,
            awaits_pods=False,  # some standbys are never ready
        )

    def discover(self, layout: Layout) -> Discovery:
        deployment = self.clusters.deployment
        objects = deployment.manifests.objects if deployment else ()
        deployed = {
            f"{template.namespace or 'default'}/{meta.name(template.owner)}"
            for template in templates_in(objects)
        }
        waiter = self.clusters.waiter()
        survey = Survey(self.lease, layout.read()[0], waiter, deployed, self.namespace)
        say(f"waiting until a pod holds {self.lease or 'a Lease'}")
        controller = self.clusters.in_world(layout, survey.find)
        self._discovered.append(controller.lease)
        if controller.other_leases or not self.lease:
            held = ", ".join([controller.lease, *controller.other_leases])
            first = "; the faults hit the holder of the first" if controller.other_leases else ""
            say(f"the pods of {controller.replicas.workload} hold {held}{first}")
        replicas = controller.replicas
        self.clusters.facts[f"Replicas of {replicas.workload}"] = str(len(replicas.pods))
        duration = seconds(controller.lease_seconds)
        if not controller.has_duration:
            duration = f"not stated at the start, so the tests were planned for {duration}"
        self.clusters.facts["Lease duration"] = duration
        options = attrs.evolve(self.options, may_delete_pods=not (self.name or self.save))
        if self.save and options.work:
            options = attrs.evolve(options, work=from_directory(self.save, options.work))
        elif options.work:
            self.clusters.in_world(layout, partial(try_work, options.work))
        return Discovery(survey, list(plan_tests(controller, options, self.kinds)))
