"""A namespace is finalized only after everything in it is known to be gone."""

from unittest.mock import AsyncMock, Mock

import pytest

from k8slite.api.kinds import CONFIG_MAPS, NAMESPACES, PODS, SECRETS
from k8slite.api.status import ApiError
from k8slite.controllers.context import ControllerTimings
from k8slite.controllers.objects import namespaces
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.controllers.test_custom_garbage import definition, kind_of

DELETING = {"deletionTimestamp": "2030-01-01T00:00:00Z"}
ENDING = {"metadata": {"name": "n", **DELETING}, "spec": {"finalizers": ["kubernetes"], "a": "b"}}


@pytest.fixture
def api(monkeypatch):
    monkeypatch.setattr(namespaces, "CONTENT_KINDS", (CONFIG_MAPS, PODS, SECRETS))
    return FakeApi()


def add(api, kind, name, **metadata):
    api.add(kind, {"metadata": {"name": name, "namespace": "n", **metadata}})


async def reconcile(api, space=ENDING, definitions=(), cached_pods=()):
    """Reconcile the namespace "n" once. Return the delay until the next attempt, and the calls."""
    spaces, custom = (Mock(wait_synced=AsyncMock()) for _ in range(2))
    spaces.get.return_value = space and api.add(NAMESPACES, space)
    context = Mock(api=Mock(wraps=api), timings=ControllerTimings(), run_workers=AsyncMock())
    informers = {NAMESPACES: spaces, PODS: Mock(by_index=lambda index, value: cached_pods)}
    context.informer = lambda kind, **indexes: informers.get(kind, custom)
    context.host.now.return_value = 0
    await namespaces.run_namespace_controller(context)
    for informer in (
        spaces,
        custom,
    ):  # Otherwise the objects of unknown kinds would be left behind.
        informer.wait_synced.assert_awaited_once()
    for each in definitions:
        custom.add_handler.call_args.args[0](None, each)
    delay = await context.run_workers.call_args.args[2]("n")
    return delay, [verb for verb, *_ in context.api.mock_calls]


def troubles(api):
    conditions = api.read(NAMESPACES, "n")["status"]["conditions"]
    return [each["message"].partition(": ")[2] for each in conditions if each["status"] == "True"]


@pytest.mark.parametrize(
    "space",
    [
        None,
        ENDING | {"metadata": {"name": "n"}},
        ENDING | {"spec": {"finalizers": ["other"]}},
        ENDING | {"spec": {}},
        ENDING | {"spec": None},
    ],
)
async def test_only_a_terminating_namespace_with_our_finalizer_is_emptied(api, space):
    add(api, PODS, "kept")
    assert await reconcile(api, space) == (None, [])
    assert space is None or namespaces.plan(space, [], 0) == []


@pytest.mark.parametrize("scope", ["Namespaced", "Cluster"])
async def test_a_namespace_takes_its_custom_objects_with_it_but_no_cluster_scoped_ones(api, scope):
    crd = definition("v1")
    crd["spec"]["scope"] = scope
    for kind in (kind_of(crd), SECRETS):
        add(api, kind, "x")
    delay, _ = await reconcile(api, definitions=[crd])
    assert (delay, api.all(SECRETS), len(api.all(kind_of(crd)))) == (None, [], scope == "Cluster")
    assert api.all(NAMESPACES) == []


@pytest.mark.parametrize("code", [403, 404, 405, 406, 503])
async def test_a_failed_kind_holds_the_namespace_unless_it_is_not_served(api, code):
    add(api, SECRETS, "x")
    api.fault = lambda _, kind, __: ApiError(code, "", "no") if kind is CONFIG_MAPS else None
    delay, _ = await reconcile(api)
    is_held = code not in (404, 405)
    assert (delay, api.all(SECRETS)) == (1 if is_held else None, [])
    assert len(api.all(NAMESPACES)) == is_held


async def test_the_status_counts_the_remaining_objects_and_their_finalizers(api):
    for name, finalizers in {"a": ["x"], "b": ["x", "y"], "c": ["x"], "d": None}.items():
        add(api, SECRETS, name, finalizers=finalizers, **DELETING)
    assert await reconcile(api) == (1, ["list"] * 4 + ["update"])
    assert troubles(api) == [
        "secrets. has 4 resource instances",
        "x in 3 resource instances, y in 1 resource instances",
    ]


@pytest.mark.parametrize("verb", ["delete", "deletecollection"])
async def test_objects_are_deleted_one_by_one_only_without_deletecollection(api, monkeypatch, verb):
    kind = Mock(verbs=["list", verb], plural="things", api_version="v1", kind="Thing")
    monkeypatch.setattr(namespaces, "CONTENT_KINDS", (kind,))
    add(api, kind, "ending", **DELETING)
    add(api, kind, "living")
    _, calls = await reconcile(api)
    expected = ["delete"] * 2 if verb == "delete" else ["delete_collection"]
    assert ([each for each in calls if "delete" in each], api.all(kind)) == (expected, [])


async def test_pods_that_are_stopping_hold_the_namespace_without_being_listed(api):
    stopping = {"metadata": {"name": "a", "namespace": "n", "finalizers": ["x"], **DELETING}}
    delay, calls = await reconcile(api, cached_pods=[stopping])
    assert delay
    assert "list" not in calls
    assert troubles(api) == ["pods. has 1 resource instances", "x in 1 resource instances"]


@pytest.mark.parametrize("cached_pods", [[], [{"metadata": DELETING}, {"metadata": {}}]])
async def test_pods_are_deleted_unless_the_cache_shows_that_all_are_stopping(api, cached_pods):
    add(api, PODS, "a")
    _, calls = await reconcile(api, cached_pods=cached_pods)
    assert "delete_collection" in calls


@pytest.mark.parametrize(
    ("old", "new", "is_news"),
    [
        (None, ENDING, True),
        (ENDING | {"metadata": {"name": "n"}}, ENDING, True),
        (ENDING | {"spec": {}}, ENDING, True),
        (ENDING, ENDING | {"metadata": {"name": "n", "uid": "another", **DELETING}}, True),
        (ENDING, ENDING | {"status": {"phase": "Terminating"}}, False),
    ],
)
async def test_its_own_status_update_does_not_start_the_next_pass(monkeypatch, old, new, is_news):
    queue = Mock()
    monkeypatch.setattr(namespaces, "WorkQueue", lambda: queue)
    spaces = Mock(wait_synced=AsyncMock())
    context = Mock(run_workers=AsyncMock(), informer=lambda kind, **indexes: spaces)
    await namespaces.run_namespace_controller(context)
    spaces.add_handler.call_args.args[0](old, new)
    assert queue.add.called == is_news


def test_finalizing_keeps_the_rest_of_the_spec():
    (update,) = namespaces.plan(ENDING, [], 0)
    assert update.obj == ENDING | {"spec": {"finalizers": [], "a": "b"}}


def test_the_status_is_written_only_if_a_condition_changes():
    space, remaining = ENDING | {"status": {"a": "b"}}, [namespaces.Remaining(PODS, 1, {})]
    (update,) = namespaces.plan(space, remaining, 0)
    status = update.obj["status"]
    assert (update.subresource, status["phase"], status["a"]) == ("status", "Terminating", "b")
    assert space["status"] == {"a": "b"}
    assert namespaces.plan(update.obj, remaining, 1) == []
    assert namespaces.plan(update.obj, remaining, 1, ["down"])


def test_every_namespaced_resource_that_can_be_deleted_is_emptied_once(monkeypatch):
    def kind(plural, group="", verbs=("list", "delete"), namespaced=True):
        return Mock(group=group, plural=plural, verbs=verbs, namespaced=namespaced)

    wanted = [kind("a"), kind("a", "g"), kind("events", verbs=("list", "delete", "get"))]
    others = [kind("a"), kind("events", "events.k8s.io"), kind("b", namespaced=False)]
    others += [kind(verb, verbs=[verb]) for verb in ("list", "delete")]
    monkeypatch.setattr(namespaces, "KINDS", wanted + others)
    assert namespaces._content_kinds() == tuple(wanted)
