"""Disruption budgets: healthy pods, required pods, and allowed disruptions."""

from __future__ import annotations

import pytest
import trio

from k8slite.api.kinds import (
    CUSTOM_RESOURCE_DEFINITIONS,
    DEPLOYMENTS,
    POD_DISRUPTION_BUDGETS,
    PODS,
    REPLICATION_CONTROLLERS,
)
from k8slite.api.meta import Obj, get_condition, name
from k8slite.controllers.actions import Note, Update
from k8slite.controllers.workloads.disruption import plan
from tests.k8slite.controllers.objects import deployment, meta_of, pod
from tests.k8slite.controllers.test_custom_garbage import definition, kind_of
from tests.k8slite.controllers.world import open_cluster

NOW = 1_700_000_000.0


def budget(**spec: object) -> Obj:
    selector = {"matchLabels": {"app": "web"}}
    return {"metadata": meta_of("b", generation=1), "spec": {"selector": selector, **spec}}


@pytest.mark.parametrize(
    ("spec", "ready", "size", "expected"),
    [
        ({"minAvailable": 2}, 3, 3, (3, 2, 3, 1)),
        ({"minAvailable": 3}, 2, 3, (2, 3, 3, 0)),
        ({"minAvailable": "50%"}, 3, 5, (3, 3, 5, 0)),
        ({"maxUnavailable": 1}, 3, 3, (3, 2, 3, 1)),
        ({"maxUnavailable": 1}, 2, 3, (2, 2, 3, 0)),
        ({"maxUnavailable": "100%"}, 3, 3, (3, 0, 3, 3)),
        ({"minAvailable": 0}, 0, 0, (0, 0, 0, 0)),
        ({}, 3, 3, (3, 0, 0, 0)),
    ],
)
def test_the_arithmetic(
    spec: Obj, ready: int, size: int, expected: tuple[int, int, int, int]
) -> None:
    pods = [pod(f"p{i}", owner="rs", ready=i < ready) for i in range(min(size, 3))]
    actions, _ = plan(budget(**spec), pods, lambda _: ("u", size), NOW)
    action = actions[-1]
    assert isinstance(action, Update)
    status = action.obj["status"]
    fields = ("currentHealthy", "desiredHealthy", "expectedPods", "disruptionsAllowed")
    assert tuple(status[field] for field in fields) == expected


def test_a_noted_eviction_counts_until_its_pod_goes_or_two_minutes_have_passed() -> None:
    noted = budget(minAvailable=1)
    noted["status"] = {"disruptedPods": {"p0": "2023-11-14T22:13:20Z", "gone": "x"}}
    noted["status"]["disruptedPods"]["gone"] = "2023-11-14T22:13:20Z"
    pods = [pod("p0"), pod("p1"), pod("p2")]
    [action], again = plan(noted, pods, lambda _: ("u", 3), NOW + 20)
    assert isinstance(action, Update)
    assert action.obj["status"]["currentHealthy"] == 2
    assert [*action.obj["status"]["disruptedPods"]] == ["p0"]
    assert again == 100
    [note, action], _ = plan(noted, pods, lambda _: ("u", 3), NOW + 121)
    assert isinstance(note, Note)
    assert (note.obj["metadata"]["name"], note.reason) == ("p0", "NotDeleted")
    assert isinstance(action, Update)
    assert "disruptedPods" not in action.obj["status"]


async def test_it_follows_the_pods(autojump_clock: trio.testing.MockClock) -> None:
    names = ("deployment-controller", "replicaset-controller", "disruption-controller")
    async with open_cluster(*names) as cluster:
        api = cluster.api
        api.add(POD_DISRUPTION_BUDGETS, budget(maxUnavailable=1))
        api.add(DEPLOYMENTS, deployment(replicas=3))
        await trio.sleep(10)
        stored = api.read(POD_DISRUPTION_BUDGETS, "n/b")
        assert stored["status"]["disruptionsAllowed"] == 1
        condition = get_condition(stored, "DisruptionAllowed")
        assert condition is not None
        assert condition["reason"] == "SufficientPods"
        api.remove(PODS, "n/" + name(cluster.pods()[0]))
        await trio.sleep(0.5)
        assert api.read(POD_DISRUPTION_BUDGETS, "n/b")["status"]["disruptionsAllowed"] == 0
        await trio.sleep(10)
        assert api.read(POD_DISRUPTION_BUDGETS, "n/b")["status"]["disruptionsAllowed"] == 1


def owned(name: str, kind: str, version: str) -> Obj:
    obj = pod(name, owner="top")
    obj["metadata"]["ownerReferences"][0].update(kind=kind, apiVersion=version)
    return obj


@pytest.mark.parametrize(
    ("kind", "version", "reason", "message", "allowed"),
    [
        ("ReplicationController", "v1", "SufficientPods", "", 1),
        ("Gadget", "example.com/v1", "SufficientPods", "", 1),
        (
            "DaemonSet",
            "apps/v1",
            "SyncFailed",
            "daemonsets.apps does not implement the scale subresource",
            0,
        ),
        (
            "Other",
            "example.com/v1",
            "SyncFailed",
            'no matches for kind "Other" in version "example.com/v1"',
            0,
        ),
        ("ReplicaSet", "apps/v1", "SyncFailed", 'found no controllers for pod "p"', 0),
    ],
)
async def test_who_says_how_many_there_should_be(
    autojump_clock: trio.testing.MockClock,
    kind: str,
    version: str,
    reason: str,
    message: str,
    allowed: int,
) -> None:
    async with open_cluster("disruption-controller", pods=False) as cluster:
        api = cluster.api
        gadgets = definition("v1")
        paths = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
        gadgets["spec"]["versions"][0]["subresources"] = {"scale": paths}
        api.add(CUSTOM_RESOURCE_DEFINITIONS, gadgets)
        top = {"metadata": meta_of("top"), "spec": {"replicas": 1}}
        api.add(REPLICATION_CONTROLLERS, top)
        api.add(kind_of(gadgets), top)
        api.add(POD_DISRUPTION_BUDGETS, budget(maxUnavailable=1))
        api.add(PODS, owned("p", kind, version))
        await trio.sleep(5)
        stored = api.read(POD_DISRUPTION_BUDGETS, "n/b")
        assert stored["status"]["disruptionsAllowed"] == allowed
        condition = get_condition(stored, "DisruptionAllowed")
        assert condition is not None
        assert (condition["reason"], condition["message"]) == (reason, message)


@pytest.mark.parametrize(
    ("reason", "seconds", "left"),
    [
        ("EvictionByEvictionAPI", 100, "True"),
        ("EvictionByEvictionAPI", 130, "False"),
        ("TerminationByKubelet", 500, "True"),
    ],
)
async def test_a_disruption_that_never_came_is_forgotten(
    reason: str, seconds: int, left: str, autojump_clock: trio.testing.MockClock
) -> None:
    async with open_cluster("disruption-controller", pods=False) as cluster:
        cluster.api.add(PODS, pod("p"))
        mark = {"type": "DisruptionTarget", "status": "True", "reason": reason, "message": "so"}
        since = {"lastTransitionTime": cluster.api.now()}
        cluster.api.set_status(PODS, "n/p", phase="Running", conditions=[{**mark, **since}])
        await trio.sleep(seconds)
        found = get_condition(cluster.api.read(PODS, "n/p"), "DisruptionTarget")
        assert found is not None
        assert (found["status"], "reason" in found) == (left, left == "True")


def test_pods_that_nobody_controls_are_told() -> None:
    [note, _], _ = plan(budget(maxUnavailable=1), [pod("p")], lambda _: ("u", 1), NOW)
    assert isinstance(note, Note)
    assert note.reason == "UnmanagedPods"
    [note, _], _ = plan(budget(minAvailable=1), [], lambda _: ("u", 1), NOW)
    assert isinstance(note, Note)
    assert note.reason == "NoPods"
