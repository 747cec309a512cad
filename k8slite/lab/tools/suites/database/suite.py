"""The suite of `k8slite chaos database`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import attrs

from k8slite.api.kinds import by_gvk
from k8slite.cluster.layout import Layout
from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.progress import say
from k8slite.lab.objects.older_volumes import FLAG
from k8slite.lab.tools.suites.database.discovery import Database
from k8slite.lab.tools.suites.database.results import DatabaseRow
from k8slite.lab.tools.suites.database.scenarios import Options, plan_tests
from k8slite.lab.tools.suites.database.survey import SUBJECT, Hints, Survey
from k8slite.lab.tools.suites.shared.base import BaseSuite
from k8slite.lab.tools.suites.shared.contract import Discovery
from k8slite.lab.tools.suites.shared.plans import SuiteTest


@attrs.frozen(kw_only=True)
class DatabaseSuite(BaseSuite):
    """One `k8slite chaos database`."""

    row = DatabaseRow

    hints: Hints
    options: Options
    _discovered: list[str] = attrs.field(factory=list, init=False)

    @property
    def title(self) -> str:
        return next(iter(self._discovered), self.hints.workload or SUBJECT)

    @property
    def sensitive(self) -> Sequence[Any]:
        return [{"password": self.hints.login.password}, dict(self.hints.env)]

    def losses(self, layout: Layout, tests: Sequence[SuiteTest]) -> dict[str, list[str]]:
        """Even a crash can wipe a database, so every test counts."""
        return {test.name: [f"the database {self.title}"] for test in tests}

    def discover(self, layout: Layout) -> Discovery:
        spec = layout.read()[0]
        if spec.runtime == "fake":
            raise Invalid("this cluster's pods are fake, so no database can run in them")
        deployment = self.clusters.deployment
        objects = deployment.manifests.objects if deployment else ()
        has_operator = any(not by_gvk(obj["apiVersion"], obj["kind"]) for obj in objects)
        namespace = self.hints.workload.rpartition("/")[0] or self.namespace
        survey = Survey(self.hints, namespace, self.clusters.waiter(), has_operator)
        say("asking the pods for their database")
        database = self.clusters.in_world(layout, survey.find)
        if not self._discovered:
            self._discovered.append(database.primary.workload)
            for line in database.summary():
                say(self.passwords.hide(line))
        if self.name and not (self.allows_data_loss or self.save):
            raise Invalid(_refusal(database))
        tests = plan_tests(
            database, self.options, self.kinds, nodes=spec.nodes, runtime=spec.runtime
        )
        return Discovery(survey, list(tests))


def _refusal(database: Database) -> str:
    claims = f" in the claims {', '.join(database.claims)}" if database.claims else ""
    return (
        f"these tests can destroy all data of {database.primary.workload}{claims}, since even a "
        f"crash can wipe a database: pass {FLAG} if you do not need it, or test a copy with -f"
    )
