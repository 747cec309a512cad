"""The suite of `k8slite chaos database`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import attrs

from k8slite.cluster.state.layout import Layout
from k8slite.grammar.fields import Invalid, duration_text
from k8slite.lab.experiments.progress import say, warn
from k8slite.lab.kits.database.suite import power
from k8slite.lab.kits.database.suite.discovery import Database, refuse_unsupported
from k8slite.lab.kits.database.suite.results import DatabaseRow
from k8slite.lab.kits.database.suite.scenarios import NODE_TESTS, POWER_TESTS, Options, plan_tests
from k8slite.lab.kits.database.suite.survey import MEMBER_SECONDS, SUBJECT, Hints, Survey
from k8slite.lab.objects.older_volumes import FLAG, Harm, Hazard
from k8slite.lab.suites.shared.base import BaseSuite
from k8slite.lab.suites.shared.contract import Discovery, Needs, SuiteTest, scenario_of
from k8slite.lab.targets.pods import parse_pods
from k8slite.lab.worlds.processes.data_guard import endangered, read_volume_users


@attrs.frozen(kw_only=True)
class DatabaseSuite(BaseSuite):
    """One `k8slite chaos database`."""

    row = DatabaseRow
    plans_around_leader = True

    hints: Hints
    options: Options
    _discovered: list[str] = attrs.field(factory=list, init=False)

    @property
    def title(self) -> str:
        return next(iter(self._discovered), self.hints.workload or SUBJECT)

    @property
    def jobs_per_cpu(self) -> float:
        """A cluster is nearly idle while its operator starts, but needs half a CPU under the load.

        Without some reserve, probes with short timeouts fail, and healthy members are restarted.
        """
        return 1.5 if self._has_operator else 2.0

    @property
    def _has_operator(self) -> bool:
        deployment = self.clusters.deployment
        return bool(deployment and deployment.custom_resources)

    @property
    def sensitive(self) -> Sequence[Any]:
        return [{"password": self.hints.login.password}, dict(self.hints.env)]

    @property
    def needs(self) -> Needs:
        has_dead_node = not set(POWER_TESTS).isdisjoint(self.kinds)
        return Needs(operator_seconds=3 * MEMBER_SECONDS, disks=has_dead_node)

    def run(self) -> int:
        """Name an engine without a client before any cluster starts."""
        deployment = self.clusters.deployment
        if deployment and not (self.commands or self.hints.locates_server):
            refuse_unsupported(deployment.manifests.objects)
        return super().run()

    def losses(self, layout: Layout, tests: Sequence[SuiteTest]) -> dict[str, list[str]]:
        """Even a crash can wipe a database, so every test counts."""
        losses = super().losses(layout, tests)
        return {name: [f"the database {self.title}", *losses[name]] for name in losses}

    def discover(self, layout: Layout) -> Discovery:
        spec = layout.read()[0]
        if spec.runtime == "fake":
            raise Invalid("this cluster's pods are fake, so no database can run in them")
        namespace = self.hints.workload.rpartition("/")[0] or self.namespace
        survey = Survey(
            self.hints,
            namespace,
            self.clusters.waiter(),
            self._has_operator,
            moves_operator=spec.nodes > 1 and not set(NODE_TESTS).isdisjoint(self.kinds),
            before_test=(lambda: None) if self.name else partial(power.sync_volumes, layout),
        )
        say("asking the pods for their database")
        database = self.clusters.in_world(layout, survey.find)
        if not self._discovered:
            self._discovered.append(database.primary.workload)
            self._announce(database)
        options = self._options_for(layout)
        tests = list(
            plan_tests(database, options, self.kinds, nodes=spec.nodes, runtime=spec.runtime)
        )
        if self.name and not (self.allows_data_loss or self.save):
            raise Invalid(_refusal(database, _other_volumes(layout, database, tests)))
        return Discovery(survey, tests)

    def _options_for(self, layout: Layout) -> Options:
        if self.name:
            reason = "a power loss could damage the other volumes of your cluster"
        else:
            reason = self.clusters.in_world(layout, partial(power.why_no_power_loss, layout))
        return attrs.evolve(
            self.options, why_no_power_loss=reason, is_users_cluster=bool(self.name)
        )

    def _announce(self, database: Database) -> None:
        """Print what was found, and keep it for the reports."""
        facts = database.facts()
        # An operator's Secret may repeat the name of a Service, which is no password.
        self.passwords.learn([{"host": e.host.partition(".")[0]} for e in database.endpoints])
        if len(database.members) > 1:
            manager = self.options.failover_manager(database)
            within = f"within {duration_text(self.options.failover_seconds(database))}"
            facts["failover"] = f"required of {manager}, {within}" if manager else "not required"
        for heading, text in facts.items():
            shown = self.clusters.facts[heading[0].upper() + heading[1:]] = (
                self.passwords.hide_in_message(text)
            )
            say(f"{heading + ':':<12}{shown}")
        for warning in database.warnings():
            warn(warning)
            self.clusters.warnings.append(warning)


def _other_volumes(layout: Layout, database: Database, tests: Sequence[SuiteTest]) -> list[str]:
    """Name the volumes besides the database's claims whose data the tests can destroy."""
    users = read_volume_users(layout)
    found: set[str] = set()
    for test in (test for test in tests if not test.skipped):
        scenario = scenario_of(test.name, test.spec)
        found.update(endangered(users, scenario, scenario.steps)[1])
        if database.operator and test.kind in NODE_TESTS:  # it may be evicted from the node first
            operator = parse_pods(f"pods:{database.operator.selection}")
            found.update(users.endangered_by(Hazard(test.name, Harm.REPLACES_PODS, [operator])))
    namespace = database.primary.pod.namespace
    return sorted(found - {f"claim {namespace}/{claim}" for claim in database.claims})


def _refusal(database: Database, other_volumes: Sequence[str]) -> str:
    claims = f" in the claims {', '.join(database.claims)}" if database.claims else ""
    others = f", and also the data in {', '.join(other_volumes)}" if other_volumes else ""
    return (
        f"these tests can destroy all data of {database.primary.workload}{claims}, since even a "
        f"crash can wipe a database{others}: pass {FLAG} if you do not need it, or test a copy "
        "with -f"
    )
