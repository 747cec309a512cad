"""The garbage collector deletes only objects whose owners are certainly gone."""

import pytest
import trio
import trio.testing

from k8slite.api.kinds import CONFIG_MAPS, NAMESPACES, NODES, PODS, SECRETS
from k8slite.api.meta import owner_reference
from k8slite.api.status import ApiError, service_unavailable
from k8slite.controllers.objects import namespaces
from k8slite.controllers.objects import ownership_graph as graph
from k8slite.controllers.objects.garbage_collector import COLLECTED_KINDS
from k8slite.controllers.objects.ownership_graph import FOREGROUND, ORPHAN, Decision, OwnerState
from tests.k8slite.controllers.objects import namespace_obj, pod
from tests.k8slite.controllers.test_garbage import GC, config_map
from tests.k8slite.controllers.world import open_cluster

GONE = {"apiVersion": "v1", "kind": "Secret", "name": "gone", "uid": "gone"}


@pytest.fixture
async def api():
    """A test must ask for `autojump_clock` itself: pytest-trio ignores the clock of a fixture."""
    assert isinstance(trio.lowlevel.current_clock(), trio.testing.MockClock)
    async with open_cluster(GC, pods=False) as cluster:
        await trio.sleep(1)
        yield cluster.api


async def survivors(api, kind=CONFIG_MAPS):
    await trio.sleep(3)
    return [each["metadata"]["name"] for each in api.all(kind)]


def unseen_owner(api):
    api.drop_events = lambda _, kind, __: kind is SECRETS
    return owner_reference(SECRETS, api.add(SECRETS, config_map("owner")))


async def test_an_owner_that_the_cache_lacks_is_looked_up_in_the_dependents_namespace(
    api, autojump_clock
):
    owner = unseen_owner(api)
    api.add(CONFIG_MAPS, {"metadata": {"name": "x", "namespace": "x", "ownerReferences": [owner]}})
    assert await survivors(api) == []
    api.add(CONFIG_MAPS, config_map("kept", owner))
    assert await survivors(api) == ["kept"]


async def test_a_failed_lookup_does_not_show_that_an_owner_is_gone(api, autojump_clock):
    api.fault = lambda _, kind, __: service_unavailable("down") if kind is SECRETS else None
    api.add(CONFIG_MAPS, config_map("kept", GONE))
    assert await survivors(api) == ["kept"]


async def test_a_reference_that_cannot_be_resolved_deletes_nothing(api, autojump_clock):
    api.add(CONFIG_MAPS, config_map("kept", GONE | {"kind": "Unknown"}))
    api.add(NODES, {"metadata": {"name": "kept", "ownerReferences": [GONE]}})
    assert await survivors(api) == await survivors(api, NODES) == ["kept"]


async def test_a_cluster_scoped_owner_keeps_its_dependents_while_it_terminates(api, autojump_clock):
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
async def test_an_object_that_is_adopted_at_the_last_moment_is_kept(api, autojump_clock, verb):
    adopt_before(api, verb, unseen_owner(api))
    api.add(CONFIG_MAPS, config_map("kept", GONE))
    assert await survivors(api) == ["kept"]


@pytest.mark.parametrize("policy", ["Orphan", "Background"])
async def test_removing_one_owner_keeps_the_others_even_if_they_are_new(
    api, autojump_clock, policy
):
    a, b, c = (owner_reference(SECRETS, api.add(SECRETS, config_map(name))) for name in "abc")
    api.add(CONFIG_MAPS, config_map("kept", a, b))
    await trio.sleep(1)
    adopt_before(api, "patch", c)
    await api.delete(SECRETS, "b", "n", propagation=policy)
    await trio.sleep(3)
    assert api.read(CONFIG_MAPS, "n/kept")["metadata"]["ownerReferences"] == [a, c]


@pytest.mark.parametrize("policy", ["Orphan", "Foreground"])
async def test_the_collector_removes_only_its_own_finalizer(api, autojump_clock, policy):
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


async def test_an_owner_that_the_cache_lacks_must_have_the_referenced_uid(api, autojump_clock):
    owner = unseen_owner(api)
    for uid in ("0", "z"):
        api.add(CONFIG_MAPS, config_map(f"stale-{uid}", owner | {"uid": uid}))
    await trio.sleep(1)
    api.add(CONFIG_MAPS, config_map("kept", owner))
    assert await survivors(api) == ["kept"]


async def test_a_cluster_scoped_owner_that_the_cache_lacks_is_found(api, autojump_clock):
    api.drop_events = lambda _, kind, __: kind is NODES
    owner = api.add(NODES, {"metadata": {"name": "owner"}})
    api.add(CONFIG_MAPS, config_map("kept", owner_reference(NODES, owner)))
    assert await survivors(api) == ["kept"]


@pytest.mark.parametrize("verb", ["get", "delete"])
async def test_an_object_that_is_recreated_at_the_last_moment_is_kept(api, autojump_clock, verb):
    def recreate(asked, kind, key):
        if (asked, kind) == (verb, CONFIG_MAPS):
            api.fault, api.drop_events = None, lambda *_: True
            api.remove(kind, key)
            again = config_map("kept", GONE)
            again["metadata"]["uid"] = "another"
            api.add(kind, again)

    api.fault = recreate
    api.add(CONFIG_MAPS, config_map("kept", GONE))
    assert await survivors(api) == ["kept"]


async def test_an_owner_stays_until_all_its_dependents_are_orphaned(api, autojump_clock):
    owner = owner_reference(SECRETS, api.add(SECRETS, config_map("owner")))
    for name in "ab":
        api.add(CONFIG_MAPS, config_map(name, owner))
    await trio.sleep(1)
    api.fault = lambda _, __, key: service_unavailable("down") if key == "n/b" else None
    await api.delete(SECRETS, "owner", "n", propagation="Orphan")
    assert await survivors(api, SECRETS) == ["owner"]
    api.fault = None
    await trio.sleep(30)
    assert (await survivors(api, SECRETS), await survivors(api)) == ([], ["a", "b"])


async def test_a_dependent_is_deleted_with_its_own_policy_by_the_collector(api, autojump_clock):
    middle = config_map("middle", GONE)
    middle["metadata"]["finalizers"] = [ORPHAN]
    api.add(CONFIG_MAPS, config_map("kept", owner_reference(SECRETS, api.add(SECRETS, middle))))
    assert (await survivors(api, SECRETS), await survivors(api)) == ([], ["kept"])


@pytest.mark.parametrize("finalizer", [FOREGROUND, ORPHAN])
def test_a_finalizer_has_no_effect_before_the_deletion(finalizer):
    owner, dependent = node("o", finalizers=(finalizer,)), node("x", {"uid": "o"})
    assert graph.decide(owner, [dependent], None) == Decision()


def test_an_object_that_is_being_deleted_is_not_deleted_with_another_policy():
    dependent = node("x", GONE, deleting=True, finalizers=("a/b",))
    assert graph.decide(dependent, [], lambda _: OwnerState.ABSENT) == Decision()


@pytest.mark.parametrize("other", [OwnerState.ABSENT, OwnerState.WAITING])
def test_one_remaining_owner_keeps_an_object(other):
    states = {"a": other, "b": OwnerState.SOLID}
    decision = graph.decide(node("x", {"uid": "a"}, {"uid": "b"}), [], lambda r: states[r["uid"]])
    assert decision == Decision(keep_owners=[{"uid": "b"}])


@pytest.mark.parametrize("blocks", [False, True])
@pytest.mark.parametrize("waits", [False, True])
def test_foreground_deletion_cascades_and_unblocks_only_a_possible_cycle(blocks, waits):
    middle = node("x", {"uid": "o", "blockOwnerDeletion": blocks})
    below = [node("y", {"uid": "x"}, deleting=waits, finalizers=(FOREGROUND,))]
    unblock = Decision(keep_owners=[{"uid": "o", "blockOwnerDeletion": False}])
    expected = unblock if blocks and waits else Decision(delete="Foreground")
    assert graph.decide(middle, below, lambda _: OwnerState.WAITING) == expected
    assert graph.decide(middle, [], lambda _: OwnerState.WAITING) == Decision(delete="Background")


def seen(uid, *owners, namespace="n", waits=False):
    metadata = {"name": uid, "uid": uid, "namespace": namespace}
    metadata["ownerReferences"] = [{"uid": each} for each in owners]
    if waits:
        metadata |= {"deletionTimestamp": "2030-01-01T00:00:00Z", "finalizers": [FOREGROUND]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}


def test_the_graph_names_each_object_that_a_change_may_have_made_collectable():
    objects = graph.OwnershipGraph()
    for obj, to_check in [
        (seen("solid"), []),
        (seen("waiting", waits=True), ["waiting"]),
        (seen("x", "solid"), []),
        (seen("x", "waiting"), ["x"]),
        (seen("x", "waiting"), ["waiting"]),
        (seen("x", "solid"), ["waiting"]),
        (seen("x", "late"), ["x"]),
        (seen("late", namespace="other"), ["x"]),
        (seen("late", namespace="other"), []),
        (seen("y", "late"), ["y"]),
        (seen("z", "solid", "waiting"), ["z"]),
    ]:
        assert objects.put(obj) == to_check, obj
    assert [each.identity.uid for each in objects.dependents("solid")] == ["z"]
    assert [objects.remove(uid) for uid in ("z", "z", "late")] == [["waiting"], [], ["x", "y"]]
    assert objects.dependents("solid") == objects.dependents("waiting") == []


def test_a_namespace_loses_only_its_own_finalizer_and_only_when_it_is_known_to_be_empty():
    def finalizers_left(space, remaining=(), failures=()):
        updates = namespaces.plan(space, remaining, 0, failures)
        return [u.obj["spec"]["finalizers"] for u in updates if u.subresource == "finalize"]

    space = {"metadata": {"name": "n"}, "spec": {"finalizers": ["a", "kubernetes", "z"]}}
    assert finalizers_left(space) == []
    space["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z"
    assert finalizers_left(space) == [["a", "z"]]
    assert finalizers_left(space, [namespaces.Remaining(PODS, 1, {})]) == []
    assert finalizers_left(space, failures=["down"]) == []
    assert finalizers_left(space | {"spec": {"finalizers": ["a"]}}) == []


@pytest.mark.parametrize("code", [None, 403, 500])
async def test_a_terminating_namespace_keeps_its_objects_until_its_pods_are_gone(
    autojump_clock, code
):
    async with open_cluster("namespace-controller", pods=False) as cluster:
        api = cluster.api
        for name in ("n", "other"):
            api.add(NAMESPACES, namespace_obj(name))
            api.add(CONFIG_MAPS, {"metadata": {"name": name, "namespace": name}})
        api.add(PODS, pod("slow"))
        api.change(PODS, "n/slow", lambda obj: obj["metadata"].update(finalizers=["a/b"]))
        api.fault = lambda _, kind, __: ApiError(code, "", "") if code and kind is PODS else None
        await api.delete(NAMESPACES, "n", None)
        assert await survivors(api) == ["n", "other"]
        conditions = str(api.read(NAMESPACES, "n")["status"]["conditions"])
        assert ("ContentDeletionFailed" if code else "a/b in 1 resource instances") in conditions
        api.fault = None
        api.remove(PODS, "n/slow")
        await trio.sleep(30)
        assert await survivors(api) == await survivors(api, NAMESPACES) == ["other"]


def test_emptying_a_namespace_touches_only_namespaced_kinds():
    assert all(kind.namespaced for kind in namespaces.CONTENT_KINDS)
    assert {PODS, SECRETS} <= {*namespaces.CONTENT_KINDS}


def test_the_collector_watches_only_kinds_that_it_can_list_and_delete():
    assert all({"list", "watch", "delete"} <= {*kind.verbs} for kind in COLLECTED_KINDS)
    assert {PODS, NODES} <= {*COLLECTED_KINDS}


def test_an_owner_must_be_cluster_scoped_or_in_exactly_the_same_namespace():
    dependent = graph.node_of(seen("x", namespace="ab"))
    owners = [graph.node_of(seen("o", namespace=each)) for each in ("", "ab", "a", "abc")]
    assert [graph.is_elsewhere(each, dependent) for each in owners] == [False, False, True, True]
