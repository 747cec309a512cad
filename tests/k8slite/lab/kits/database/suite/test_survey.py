"""The survey waits for all members, also if an operator creates them late and one at a time."""

import pytest
import trio
from attrs import evolve

from k8slite.api.custom_kinds import custom_kinds
from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, KIND, PODS
from k8slite.api.meta import owner_reference
from k8slite.grammar.fields import Invalid
from k8slite.lab.journal import JournalWriter, WorkloadState
from k8slite.lab.kits.database.suite.discovery import Server
from k8slite.lab.kits.database.suite.logins import Login
from k8slite.lab.kits.database.suite.managers import was_applied_by_user
from k8slite.lab.kits.database.suite.operators import custom_owners_of
from k8slite.lab.kits.database.suite.survey import (
    ABSENT_SECONDS,
    UNCHANGED_SECONDS,
    Hints,
    Survey,
)
from k8slite.lab.objects.client import ObjectClient
from k8slite.lab.runner.observers.application import ApplicationObserver
from k8slite.lab.runner.observers.pods import PodObserver
from k8slite.lab.suites.shared.waiting import Waiter
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.application.status import Status
from k8slite.lab.worlds.simulation.world import ClusterConfig, SimWorld, run_cluster
from raftkv.base.starvation import Times
from tests.k8slite.lab.suites.preflight.samples import administrator, deployment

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
            if pod.running and pod.name in ROLES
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


def test_a_server_that_answers_with_an_error_is_awaited_although_it_declares_no_port():
    class ElectingSurvey(SimulatedSurvey):
        async def _servers(self, world, client, pods):
            if self._has_lasted("election", 3 * ABSENT_SECONDS):
                self._errors.clear()
                return await super()._servers(world, client, pods)
            self._errors["db-0"] = "port 6379: there is no primary"
            return []

    async def main(cluster):
        world = SimWorld(cluster)
        async with world.open_api() as client:
            owner = await create_store(client)
            for name in ROLES:
                await create_member(client, name, owner)
        database = await ElectingSurvey(Hints(), "", Waiter()).find(world)
        return [member.pod.name for member in database.members]

    config = ClusterConfig.like_up(control_planes=1, nodes=1)
    assert run_cluster(0, main, config).result == list(ROLES)


async def create_store(client):
    """Create the custom resource, and return a reference to it as an owner."""
    (custom,) = custom_kinds(await client.create(CUSTOM_RESOURCE_DEFINITIONS, DEFINITION))
    await trio.sleep(5)
    metadata = {"namespace": "default", "name": "db"}
    store = await client.create(custom.kind, STORE | {"metadata": metadata})
    return owner_reference(custom.kind, store)


async def create_member(client, name, owner, **spec):
    metadata = {"namespace": "default", "name": name, "labels": {"store": "db"}}
    spec["containers"] = [{"name": "main", "image": "redis"}]
    await client.create(PODS, {"metadata": metadata | {"ownerReferences": [owner]}, "spec": spec})


def workload(name, replicas, **spec):
    labels = {"app": name}
    spec["containers"] = [{"name": "main", "image": name}]
    template = {"metadata": {"labels": labels}, "spec": spec}
    return {
        "metadata": {"namespace": "default", "name": name},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template},
    }


def in_simulation(work, nodes=1):
    async def main(cluster):
        world = SimWorld(cluster)
        async with world.open_api() as client:
            return await work(world, client, await create_store(client))

    return run_cluster(0, main, ClusterConfig.like_up(control_planes=1, nodes=nodes)).result


def test_the_count_of_members_comes_from_the_owner_above_a_statefulset():
    async def work(world, client, owner):
        stateful_set = workload("db", 1)
        stateful_set["metadata"]["ownerReferences"] = [owner]
        await client.create(KIND["statefulsets.apps"], stateful_set)
        with pytest.raises(NotReady) as refusal:
            await SimulatedSurvey(Hints(), "", Waiter(20), True).find(world)
        return str(refusal.value)

    assert "Store db asks for 3 members" in in_simulation(work)


def test_the_servers_are_asked_again_only_when_a_missing_member_may_have_come():
    asked = []

    class CountingSurvey(SimulatedSurvey):
        async def _servers(self, world, client, pods):
            asked.append(trio.current_time())
            return await super()._servers(world, client, pods)

    async def work(world, client, owner):
        await create_member(client, "db-0", owner)
        await create_member(client, "db-1", owner)
        await trio.sleep(10)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(CountingSurvey(Hints(), "", Waiter(), True).find, world)
            await trio.sleep(UNCHANGED_SECONDS / 2)
            while_missing = len(asked)
            await create_member(client, "db-2", owner)
        return while_missing

    assert in_simulation(work) == 1
    assert asked[1] < asked[0] + UNCHANGED_SECONDS, "the new pod was noticed at once"


def test_the_operator_is_found_by_its_permissions_and_leaves_the_primarys_node():
    async def work(world, client, owner):
        metadata = {"namespace": "default", "name": "op"}
        role = {"rules": [{"apiGroups": ["example.com"], "resources": ["*"], "verbs": ["patch"]}]}
        binding = {
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "op"},
            "subjects": [{"kind": "ServiceAccount", **metadata}],
        }
        await client.create(KIND["serviceaccounts"], {"metadata": metadata})
        for plural, obj in ("roles", role), ("rolebindings", binding):
            kind = KIND[f"{plural}.rbac.authorization.k8s.io"]
            await client.create(kind, obj | {"metadata": metadata})
        await client.create(KIND["deployments.apps"], workload("a", 1))
        await client.create(KIND["deployments.apps"], workload("op", 1, serviceAccountName="op"))
        await trio.sleep(10)
        (before,) = (await client.list(PODS, "default", labels="app=op")).items
        for name in ROLES:
            await create_member(client, name, owner, nodeName=before["spec"]["nodeName"])
        survey = SimulatedSurvey(Hints(), "", Waiter(), True, moves_operator=True)
        await survey.wait_until_serving(world)
        return await survey.find(world)

    database = in_simulation(work, nodes=2)
    assert database.operator.selection == "default/app=op"
    (pod,) = database.operator.pods
    assert pod.node != database.primary.pod.node


def state_after_healing(replacement, seconds, times=None):
    """Replace a member by a pod with this spec, whose only thread has these `times`."""

    async def work(world, client, owner):
        if times:
            world.thread_times = lambda pods: {1: times} if pods else {}
        journal = JournalWriter(None, trio.current_time)
        records = []
        journal.listeners.append(records.append)
        pods = PodObserver(world, client, journal)

        async def look():
            await trio.sleep(10)
            pods.pods.clear()
            for pod in (await client.list(PODS, "default")).items:
                pods.saw_pod(pod, pod, False)

        for name in ROLES:
            await create_member(client, name, owner)
        await look()
        observer = ApplicationObserver(client, journal, pods, [])
        await observer.begin([], world.host.now() + 60)
        pods.hit["default/db-0"] = None
        await client.delete(PODS, "db-0", "default", grace_period_seconds=0)
        if replacement is not None:
            await create_member(client, "db-3", owner, **replacement)
        await look()
        observer.healed()
        healed = journal.now()
        await observer.wait_for_workloads(seconds)
        last = [record for record in records if isinstance(record, WorkloadState)][-1]
        return last, journal.now() - healed

    return in_simulation(work)


NEVER_READY = {"readinessGates": [{"conditionType": "example.com/never"}]}


@pytest.mark.parametrize(
    ("replacement", "problem"),
    [({}, ""), (NEVER_READY, "its pod db-3 is not ready"), (None, "it has only 2 of its 3 pods")],
)
def test_the_pods_of_a_custom_resource_must_be_ready_after_healing(replacement, problem):
    state, _ = state_after_healing(replacement, 5)
    assert (state.state, state.problem) == ("unready" if problem else "ready", problem)


@pytest.mark.parametrize(
    ("times", "virtual_seconds"),
    [(Times(1, 15), 35), (Times(1, 900), 40), (Times(0.1, 2), 20), (Times(10, 10), 20)],
    ids=["starved", "always starved", "idle", "busy"],
)
def test_an_unready_pod_gets_back_the_time_that_it_waited_for_a_cpu(times, virtual_seconds):
    state, waited = state_after_healing(NEVER_READY, 20, times)
    assert (state.state, waited) == ("unready", pytest.approx(virtual_seconds, abs=2))


def test_an_operator_without_owner_references_is_found_unless_the_user_made_the_workload():
    async def work(world, client, owner):
        await ObjectClient(client).apply([*administrator(), deployment("own-db", 1)])
        await client.create(KIND["statefulsets.apps"], workload("pg-db", 1))
        await trio.sleep(10)
        pods = PodInfo.of((await client.list(PODS, "default")).items)
        return {
            pod.labels["app"]: [found.name for found in await custom_owners_of(pod, client)]
            for pod in pods
        }

    assert in_simulation(work) == {"operator": [], "own-db": [], "pg-db": ["Store db"]}


def test_a_resource_that_owns_another_workload_is_not_taken_for_the_owner():
    async def work(world, client, owner):
        await ObjectClient(client).apply(administrator())
        owned = workload("pg-db", 0)
        owned["metadata"]["ownerReferences"] = [owner]
        for obj in (owned, workload("broker", 1)):
            await client.create(KIND["statefulsets.apps"], obj)
        await trio.sleep(10)
        pod = await client.get(PODS, "broker-0", "default")
        return await custom_owners_of(PodInfo.all_of([pod])[0], client)

    assert in_simulation(work) == []


@pytest.mark.parametrize(
    ("entry", "is_users"),
    [
        ({"manager": "kubectl-client-side-apply"}, True),
        ({"manager": "kubectl"}, True),
        ({"manager": "argocd-controller"}, True),
        ({"manager": "kubectl", "subresource": "scale"}, False),
        ({"manager": "kubectl-rollout"}, False),
    ],
)
def test_only_a_tool_that_deploys_a_workload_makes_it_the_users(entry, is_users):
    assert was_applied_by_user({"metadata": {"managedFields": [entry]}}) == is_users


def test_settings_are_read_again_after_the_managers_next_round():
    class LateSurvey(SimulatedSurvey):
        first = None

        async def _servers(self, world, client, pods):
            self.first = self.first or trio.current_time()
            settings = {"late": str(trio.current_time() > self.first + 10)}
            servers = await super()._servers(world, client, pods)
            return [evolve(s, status=evolve(s.status, settings=settings)) for s in servers]

    async def work(world, client, owner):
        for name in ROLES:
            await create_member(client, name, owner)
        await trio.sleep(10)
        return await LateSurvey(Hints(), "", Waiter(), True).find(world)

    assert in_simulation(work).primary.status.settings == {"late": "True"}
