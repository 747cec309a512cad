"""The survey waits for all members, also if an operator creates them late and one at a time."""

import pytest
import trio

from k8slite.api.custom_kinds import custom_kinds
from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, PODS
from k8slite.api.meta import owner_reference
from k8slite.grammar.fields import Invalid
from k8slite.lab.tools.suites.database.discovery import Server
from k8slite.lab.tools.suites.database.logins import Login
from k8slite.lab.tools.suites.database.survey import ABSENT_SECONDS, Hints, Survey
from k8slite.lab.tools.suites.shared.waiting import Waiter
from k8slite.lab.workloads.application.status import Status
from k8slite.lab.worlds.simulation.world import ClusterConfig, SimWorld, run_cluster

pytestmark = [pytest.mark.slow, pytest.mark.long]
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
DEFINITION = {
    "metadata": {"name": "stores.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "stores", "kind": "Store"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}
STORE = {"apiVersion": "example.com/v1", "kind": "Store", "spec": {"instances": 3}}
ROLES = {"db-0": "primary", "db-1": "replica", "db-2": "replica"}


class SimulatedSurvey(Survey):
    """Simulated pods run no servers, so their answers come from `ROLES`."""

    async def _servers(self, world, client, pods):
        return [
            Server(pod, "default/db", "redis", 6379, Login(), Status(ROLES[pod.name]))
            for pod in pods
            if pod.running
        ]


async def run_slow_operator(world):
    async with world.open_api() as client:
        (custom,) = custom_kinds(await client.create(CUSTOM_RESOURCE_DEFINITIONS, DEFINITION))
        await trio.sleep(ABSENT_SECONDS + 5)
        metadata = {"namespace": "default", "name": "db"}
        store = await client.create(custom.kind, STORE | {"metadata": metadata})
        metadata["labels"] = {"store": "db"}
        metadata["ownerReferences"] = [owner_reference(custom.kind, store)]
        spec = {"containers": [{"name": "main", "image": "redis"}]}
        for name in ROLES:
            await client.create(PODS, {"metadata": metadata | {"name": name}, "spec": spec})
            await trio.sleep(5)


def survey_result(*, has_operator):
    """Return the names of the members, or why the survey has given up."""

    async def main(cluster):
        world = SimWorld(cluster)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_slow_operator, world)
            try:
                database = await SimulatedSurvey(Hints(), "", Waiter(), has_operator).find(world)
            except Invalid as error:
                return str(error)
            return [member.pod.name for member in database.members]

    return run_cluster(0, main, ClusterConfig.like_up(control_planes=1, nodes=1)).result


def test_all_members_that_a_custom_resource_asks_for_are_awaited():
    assert survey_result(has_operator=True) == list(ROLES)


def test_without_an_operator_a_missing_database_is_reported_early():
    assert "no pod answers as Redis" in survey_result(has_operator=False)
