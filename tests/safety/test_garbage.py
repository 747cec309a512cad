"""The garbage collector deletes only objects whose owners are certainly gone."""

import pytest
import trio

from k8slite.api.kinds import CONFIG_MAPS, NODES, SECRETS
from k8slite.api.meta import owner_reference
from k8slite.api.status import service_unavailable
from k8slite.controllers.objects import ownership_graph as graph
from k8slite.controllers.objects.ownership_graph import FOREGROUND, ORPHAN, Decision, OwnerState
from tests.k8slite.controllers.test_garbage import GC, config_map
from tests.k8slite.controllers.world import open_cluster

GONE = {"apiVersion": "v1", "kind": "Secret", "name": "gone", "uid": "gone"}


@pytest.fixture
async def api(autojump_clock):
    async with open_cluster(GC, pods=False) as cluster:
        await trio.sleep(1)
        yield cluster.api


async def survivors(api, kind=CONFIG_MAPS):
    await trio.sleep(3)
    return [each["metadata"]["name"] for each in api.all(kind)]


def unseen_owner(api):
    api.drop_events = lambda _, kind, __: kind is SECRETS
    return owner_reference(SECRETS, api.add(SECRETS, config_map("owner")))


async def test_an_owner_that_the_cache_lacks_is_looked_up_in_the_dependents_namespace(api):
    owner = unseen_owner(api)
    api.add(CONFIG_MAPS, {"metadata": {"name": "x", "namespace": "x", "ownerReferences": [owner]}})
    assert await survivors(api) == []
    api.add(CONFIG_MAPS, config_map("kept", owner))
    assert await survivors(api) == ["kept"]


async def test_a_failed_lookup_does_not_show_that_an_owner_is_gone(api):
    api.fault = lambda _, kind, __: service_unavailable("down") if kind is SECRETS else None
    api.add(CONFIG_MAPS, config_map("kept", GONE))
    assert await survivors(api) == ["kept"]


async def test_a_reference_that_cannot_be_resolved_deletes_nothing(api):
    api.add(CONFIG_MAPS, config_map("kept", GONE | {"kind": "Unknown"}))
    api.add(NODES, {"metadata": {"name": "kept", "ownerReferences": [GONE]}})
    assert await survivors(api) == await survivors(api, NODES) == ["kept"]


async def test_a_cluster_scoped_owner_keeps_its_dependents_while_it_terminates(api):
    owner = api.add(NODES, {"metadata": {"name": "owner", "finalizers": ["a/b"]}})
    await api.delete(NODES, "owner", None)
    api.add(CONFIG_MAPS, config_map("kept", owner_reference(NODES, owner), GONE))
    assert await survivors(api) == ["kept"]


def adopt_before(api, verb, owner):
    def adopt(asked, kind, key):
        if (asked, kind) == (verb, CONFIG_MAPS):
            api.fault = None
            api.change(kind, key, lambda obj: obj["metadata"]["ownerReferences"].append(owner))

    api.fault = adopt


@pytest.mark.parametrize("verb", ["get", "delete"])
async def test_an_object_that_is_adopted_at_the_last_moment_is_kept(api, verb):
    adopt_before(api, verb, unseen_owner(api))
    api.add(CONFIG_MAPS, config_map("kept", GONE))
    assert await survivors(api) == ["kept"]


@pytest.mark.parametrize("policy", ["Orphan", "Background"])
async def test_removing_one_owner_keeps_the_others_even_if_they_are_new(api, policy):
    a, b, c = (owner_reference(SECRETS, api.add(SECRETS, config_map(name))) for name in "abc")
    api.add(CONFIG_MAPS, config_map("kept", a, b))
    await trio.sleep(1)
    adopt_before(api, "patch", c)
    await api.delete(SECRETS, "b", "n", propagation=policy)
    await trio.sleep(3)
    assert api.read(CONFIG_MAPS, "n/kept")["metadata"]["ownerReferences"] == [a, c]


@pytest.mark.parametrize("policy", ["Orphan", "Foreground"])
async def test_the_collector_removes_only_its_own_finalizer(api, policy):
    api.add(SECRETS, {"metadata": {"name": "x", "namespace": "n", "finalizers": ["a/b", "z/z"]}})
    await api.delete(SECRETS, "x", "n", propagation=policy)
    await trio.sleep(3)
    assert api.read(SECRETS, "n/x")["metadata"]["finalizers"] == ["a/b", "z/z"]


def node(uid, *owners, deleting=False, finalizers=()):
    return graph.Node(graph.Identity("v1", "Pod", "n", uid, uid), owners, deleting, finalizers, "1")


@pytest.mark.parametrize("blocked", "abc")
@pytest.mark.parametrize("deleting", [False, True])
def test_foreground_deletion_waits_until_its_blocking_dependents_are_gone(blocked, deleting):
    references = [{"uid": uid, "blockOwnerDeletion": uid == blocked} for uid in "abc"]
    owner = node("b", deleting=True, finalizers=(FOREGROUND,))
    decision = graph.decide(owner, [node("x", *references, deleting=deleting)], None)
    assert bool(decision.drop_finalizer) == (blocked != "b")


@pytest.mark.parametrize(
    ("finalizer", "policy"), [(ORPHAN, "Orphan"), (FOREGROUND, "Foreground"), ("a/b", "Background")]
)
def test_a_dependent_is_deleted_with_the_policy_of_its_finalizer(finalizer, policy):
    dependent, below = node("x", GONE, finalizers=(finalizer,)), [node("y", {"uid": "x"})]
    assert graph.decide(dependent, below, lambda _: OwnerState.ABSENT) == Decision(delete=policy)
    assert graph.decide(dependent, below, lambda _: OwnerState.SOLID) == Decision()


def test_an_object_without_owners_is_never_collected():
    assert graph.decide(node("x"), [], None) == Decision()
