"""The order in which pods are deleted: each row lists pods in the expected order."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.api.meta import Obj, format_time, name
from k8slite.controllers.workloads.deletion_order import deletion_order
from tests.k8slite.controllers.objects import pod

NOW = 1_700_000_000.0


def restarted(obj: Obj, count: int, *, sidecar: bool = False) -> Obj:
    field = "initContainerStatuses" if sidecar else "containerStatuses"
    obj["spec"]["initContainers"] = [{"name": "s", "restartPolicy": "Always"}]
    obj["status"][field] = [{"name": "s", "restartCount": count}]
    return obj


def aged(own: str, seconds: float, *, ready: float | None = None, **more: Any) -> Obj:
    found = pod(own, since=format_time(NOW - (seconds if ready is None else ready)), **more)
    found["metadata"]["creationTimestamp"] = format_time(NOW - seconds)
    return found


def costs(own: str, cost: str) -> Obj:
    return pod(own, annotations={"controller.kubernetes.io/pod-deletion-cost": cost})


@pytest.mark.parametrize(
    "pods",
    [
        [pod("unbound", node="", phase="Pending"), pod("pending", phase="Pending"), pod("runs")],
        [pod("unready", ready=False), pod("ready")],
        [costs("cheap", "-5"), costs("usual", "x"), costs("dear", "10")],
        [costs("cheap", "-5"), aged("crowded", 1), aged("alone", 1, node="other")],
        [aged("new", 50, ready=10), aged("old", 50, ready=40)],
        [restarted(pod("worse"), 5), restarted(pod("bad"), 2), pod("good")],
        [restarted(pod("worse"), 5, sidecar=True), restarted(pod("bad"), 2, sidecar=True)],
        [restarted(pod("main"), 1), restarted(pod("beside"), 9, sidecar=True)],
    ],
)
def test_who_goes_first(pods: list[Obj]) -> None:
    crowd = [*pods, pod("neighbour")]
    for mixed in (pods, pods[::-1]):
        assert deletion_order(mixed, crowd, NOW) == pods


def test_chance_decides_between_pods_of_about_one_age() -> None:
    """Strictly by age, a set could lose all pods of its newest zone. Jobs do delete by age."""
    pods = [aged("a", 1000), aged("b", 900), aged("c", 10)]
    assert [name(p) for p in deletion_order(pods, pods, NOW)] == ["c", "a", "b"]
    assert [name(p) for p in deletion_order(pods)] == ["c", "b", "a"]


def test_costs_and_crowds_are_the_business_of_sets() -> None:
    pods = [costs("dear", "10"), restarted(costs("cheap", "-5"), 0)]
    pods[0]["status"]["containerStatuses"] = [{"name": "c", "restartCount": 1}]
    assert [name(p) for p in deletion_order(pods, pods, NOW)] == ["cheap", "dear"]
    assert [name(p) for p in deletion_order(pods)] == ["dear", "cheap"]
