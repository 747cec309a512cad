"""What the garbage collector asks and writes when its cache lags behind the API server."""

from unittest.mock import AsyncMock, Mock, call

import pytest
import trio

from k8slite.api.kinds import CONFIG_MAPS, KINDS, NODES, SECRETS
from k8slite.api.meta import key, owner_reference
from k8slite.api.status import not_found
from k8slite.controllers.context import ControllerTimings
from k8slite.controllers.objects import garbage_collector
from k8slite.controllers.objects import ownership_graph as graph
from k8slite.controllers.objects.ownership_graph import FOREGROUND, ORPHAN
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.controllers.test_custom_garbage import definition, kind_of
from tests.safety.test_garbage import GONE, node, seen

DELETING = {"deletionTimestamp": "2030-01-01T00:00:00Z"}


class Collector:
    """A garbage collector whose events and reconciliations are chosen by the test."""

    def __init__(self):
        self.store, self.informer = (
            FakeApi(),
            Mock(wait_synced=AsyncMock(), add_handler_stepwise=AsyncMock()),
        )
        self.api = Mock(wraps=self.store)
        self.context = Mock(api=self.api, timings=ControllerTimings(), run_workers=AsyncMock())
        self.context.informers.of = lambda *_, **__: self.informer

    async def start(self):
        await garbage_collector.run_garbage_collector(self.context)
        _, self.queue, self._reconcile = self.context.run_workers.call_args.args
        (self.tell,) = self.informer.add_handler_stepwise.call_args.args

    def add(self, kind, name, *owners, is_seen=True, **metadata):
        metadata |= {"name": name, "ownerReferences": [*owners]}
        obj = self.store.add(
            kind, {"metadata": metadata | ({"namespace": "n"} if kind.namespaced else {})}
        )
        if is_seen:
            self.tell(None, obj)
        return obj

    async def reconcile(self, obj):
        """Return the verb and the name of each request."""
        self.api.reset_mock()
        self.queue.reset_mock()
        await self._reconcile(obj["metadata"]["uid"])
        return [f"{verb} {args[1]}" for verb, args, _ in self.api.mock_calls]


@pytest.fixture
async def collector(monkeypatch):
    monkeypatch.setattr(garbage_collector, "WorkQueue", Mock)
    collector = Collector()
    await collector.start()
    return collector


async def test_the_collector_starts_only_after_its_delay_and_with_complete_caches(autojump_clock):
    collector = Collector()
    collector.context.timings = ControllerTimings(collector_delay=7)
    await collector.start()
    assert trio.current_time() == 7
    assert collector.informer.wait_synced.await_count == len(garbage_collector.COLLECTED_KINDS)


def test_every_resource_that_can_be_watched_and_deleted_is_collected_once_except_events(
    monkeypatch,
):
    def kind(plural, verbs, group=""):
        return Mock(group=group, plural=plural, verbs=verbs)

    needed = {"get", "list", "watch", "delete"}
    wanted = [kind("a", needed), kind("a", needed, "g"), kind("b", {*needed, "patch"})]
    others = [kind("a", needed), kind("events", needed), *(kind(v, needed - {v}) for v in needed)]
    collected = {each for each in KINDS if needed <= {*each.verbs} and each.plural != "events"}
    assert {k.resource for k in garbage_collector.COLLECTED_KINDS} == {
        k.resource for k in collected
    }
    monkeypatch.setattr(garbage_collector, "KINDS", wanted + others)
    assert garbage_collector._collected_kinds() == tuple(wanted)


@pytest.mark.parametrize("kind", [SECRETS, NODES])
@pytest.mark.parametrize("successor", [None, "0", "z"])
async def test_an_owner_is_gone_once_its_deletion_or_its_replacement_is_seen(
    collector, kind, successor
):
    owner = collector.add(kind, "owner")
    dependent = collector.add(CONFIG_MAPS, "x", owner_reference(kind, owner))
    collector.tell(owner, owner)
    collector.queue.add.assert_not_called()
    assert await collector.reconcile(dependent) == []
    collector.tell(
        owner, successor and owner | {"metadata": owner["metadata"] | {"uid": successor}}
    )
    collector.queue.add.assert_called_once_with(dependent["metadata"]["uid"])
    assert await collector.reconcile(dependent) == ["get x", "delete x"]
    collector.context.recorder().event.assert_not_called()


async def test_an_object_that_has_left_the_cache_is_left_alone(collector):
    assert await collector.reconcile(collector.add(CONFIG_MAPS, "x", GONE, is_seen=False)) == []


async def test_only_the_latest_500_missing_owners_are_remembered(collector):
    for number in range(501):
        collector.tell(seen(f"{number}"), None)
    for number, (uid, is_asked) in enumerate([("1", False), ("0", True), ("0", False)]):
        dependent = collector.add(CONFIG_MAPS, f"x{number}", GONE | {"uid": uid})
        assert ("get gone" in await collector.reconcile(dependent)) == is_asked


async def test_an_owner_in_another_namespace_keeps_nothing_and_causes_a_warning(collector):
    owner = collector.store.add(SECRETS, {"metadata": {"name": "owner", "namespace": "other"}})
    collector.tell(None, owner)
    dependent = collector.add(CONFIG_MAPS, "x", owner_reference(SECRETS, owner))
    assert await collector.reconcile(dependent) == ["get owner", "get x", "delete x"]
    assert "OwnerRefInvalidNamespace" in collector.context.recorder().event.call_args.args


@pytest.mark.parametrize("kind", [CONFIG_MAPS, NODES])
async def test_a_deletion_names_the_uid_and_the_live_version(collector, kind):
    dependent = collector.add(kind, "x", GONE | {"kind": "Node"})
    live = collector.store.change(kind, key(dependent), lambda _: None)["metadata"]
    assert await collector.reconcile(dependent) == ["get gone", "get x", "delete x"]
    conditions = {"uid": live["uid"], "resource_version": live["resourceVersion"]}
    assert collector.api.delete.call_args == call(
        kind, "x", live.get("namespace"), **conditions, propagation="Background"
    )


@pytest.mark.parametrize("uid", [None, "0", "z"])
async def test_a_decision_about_a_deleted_object_does_not_reach_its_successor(collector, uid):
    dependent = collector.add(CONFIG_MAPS, "x", GONE)
    collector.store.remove(CONFIG_MAPS, "n/x")
    if uid:
        collector.add(CONFIG_MAPS, "x", GONE, is_seen=False)["metadata"]["uid"] = uid
    assert await collector.reconcile(dependent) == ["get gone", "get x"]


@pytest.mark.parametrize("owners", [[], [GONE, GONE | {"uid": "new"}]])
async def test_a_decision_about_outdated_owners_is_made_again_soon(collector, owners):
    dependent = collector.add(CONFIG_MAPS, "x", GONE)
    collector.store.change(
        CONFIG_MAPS, "n/x", lambda o: o["metadata"].update(ownerReferences=owners)
    )
    assert await collector.reconcile(dependent) == ["get gone", "get x"]
    uid, seconds = collector.queue.add_after.call_args.args
    assert (uid, 0 < seconds < 1) == (dependent["metadata"]["uid"], True)


@pytest.mark.parametrize("is_seen", [False, True])
async def test_an_owner_in_foreground_deletion_does_not_keep_its_dependents(collector, is_seen):
    owner = collector.add(SECRETS, "owner", is_seen=is_seen, finalizers=[FOREGROUND], **DELETING)
    dependent = collector.add(CONFIG_MAPS, "x", owner_reference(SECRETS, owner))
    assert (await collector.reconcile(dependent))[-1] == "delete x"


async def test_foreground_deletion_queues_the_blocking_dependents_that_still_live(collector):
    owner = collector.add(SECRETS, "owner", finalizers=[FOREGROUND], **DELETING)
    blocking = owner_reference(SECRETS, owner) | {"blockOwnerDeletion": True}
    living = collector.add(CONFIG_MAPS, "living", blocking)
    collector.add(CONFIG_MAPS, "ending", blocking, **DELETING)
    assert await collector.reconcile(owner) == []
    collector.queue.add.assert_called_once_with(living["metadata"]["uid"])


def patch_of(obj, **fields):
    metadata = obj["metadata"]
    conditions = {field: metadata[field] for field in ("uid", "resourceVersion")}
    return metadata["name"], metadata.get("namespace"), {"metadata": conditions | fields}


@pytest.mark.parametrize("kind", [CONFIG_MAPS, NODES])
async def test_orphaning_patches_each_dependent_conditionally_and_the_owner_last(collector, kind):
    owner = collector.add(NODES, "owner", finalizers=[ORPHAN], **DELETING)
    reference, others = owner_reference(NODES, owner), [GONE | {"uid": uid} for uid in "0z"]
    undefined = seen("undefined", reference["uid"]) | {"kind": "Unknown"}
    collector.tell(None, undefined)
    only, shared = collector.add(kind, "a", reference), collector.add(kind, "b", reference, *others)
    await collector.reconcile(owner)
    assert [each.args[1:] for each in collector.api.patch.call_args_list] == [
        patch_of(only, ownerReferences=None),
        patch_of(shared, ownerReferences=others),
        patch_of(owner, finalizers=None),
    ]


@pytest.mark.parametrize("left", [None, ["a/b"]])
async def test_a_finalizer_that_is_already_gone_is_not_removed_again(collector, left):
    owner = collector.add(SECRETS, "owner", finalizers=[ORPHAN], **DELETING)
    collector.store.change(SECRETS, "n/owner", lambda o: o["metadata"].update(finalizers=left))
    assert await collector.reconcile(owner) == ["get owner"]


async def test_an_object_whose_definition_is_gone_is_left_alone(collector):
    obj = seen("x", waits=True) | {"kind": "Unknown"}
    collector.tell(None, obj)
    assert await collector.reconcile(obj) == []


@pytest.mark.parametrize("verb", ["patch", "delete"])
async def test_an_object_that_vanishes_before_the_write_is_no_error(collector, verb):
    kept = [owner_reference(SECRETS, collector.add(SECRETS, "owner"))] * (verb == "patch")
    dependent = collector.add(CONFIG_MAPS, "x", GONE, *kept)
    collector.store.fault = lambda asked, *_: not_found(CONFIG_MAPS, "x") if asked == verb else None
    assert (await collector.reconcile(dependent))[-1] == f"{verb} x"


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_custom_owners_are_gone_with_their_definition_but_not_with_their_version(
    collector, monkeypatch, is_deleted
):
    informer, scope, first = Mock(), Mock(), definition("v1")
    monkeypatch.setattr(garbage_collector, "follow", lambda *_: (informer, scope))
    (on_definition,) = collector.context.informer().add_handler.call_args.args
    on_definition(None, first)
    owner = collector.add(kind_of(first), "owner", is_seen=False)
    informer.list.return_value = [owner]
    informer.add_handler.call_args.args[0](None, owner)
    dependent = collector.add(CONFIG_MAPS, "x", owner_reference(kind_of(first), owner))
    on_definition(first, None if is_deleted else definition("v2"))
    scope.cancel.assert_called_once_with()
    assert await collector.reconcile(dependent) == ["get x", "delete x"] * is_deleted


def test_the_graph_forgets_an_object_and_keeps_the_other_dependents_of_its_owner():
    objects = graph.OwnershipGraph()
    for obj in (seen("o"), seen("x", "o", "o", "lost"), seen("y", "o")):
        objects.put(obj)
    assert (objects.remove("x"), len(objects), objects.get("x")) == ([], 2, None)
    assert objects.dependents("o") == [objects.get("y")]
    objects.put(seen("z", "twice", "twice"))
    objects.remove("z")
    assert objects._dependents == {"o": {"y": None}}


def test_an_owner_that_arrives_late_or_begins_to_orphan_is_checked_only_if_necessary():
    objects, orphaning = graph.OwnershipGraph(), seen("o")
    orphaning["metadata"] |= {"finalizers": [ORPHAN], **DELETING}
    changes = seen("x", "o"), seen("x", "o"), seen("o"), orphaning, seen("x")
    assert [objects.put(each) for each in changes] == [["x"], [], [], ["o"], []]


def test_an_owner_without_dependents_loses_its_orphan_finalizer_at_once():
    owner, dependents = node("o", deleting=True, finalizers=(ORPHAN,)), [node("x", {"uid": "o"})]
    assert graph.decide(owner, [], None) == graph.Decision(drop_finalizer=ORPHAN)
    assert graph.decide(owner, dependents, None) == graph.Decision(orphan=dependents)
