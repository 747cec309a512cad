"""Pods refused by the kubelet, if they were bound to its node without the scheduler."""

from __future__ import annotations

from typing import Any

import pytest
from trio.testing import MockClock

from k8slite.api.kinds import NODES, PODS
from k8slite.kubelet.node.admission import admit
from tests.k8slite.kubelet.world import NODE, container, open_fake_node, pod

TAINTED = {
    "metadata": {"name": NODE, "labels": {"disk": "ssd"}},
    "spec": {"taints": [{"key": "k", "value": "v", "effect": "NoExecute"}]},
}
BEARING = {"tolerations": [{"operator": "Exists"}]}


def serving(**port: Any) -> Any:
    return container("web", ports=[{"containerPort": 80, **port}])


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        ({**BEARING}, ""),
        ({**BEARING, "nodeSelector": {"disk": "ssd"}}, ""),
        ({**BEARING, "nodeSelector": {"disk": "hdd"}}, "NodeAffinity"),
        ({}, "TaintToleration"),
        ({**BEARING, "os": {"name": "windows"}}, "PodOSNotSupported"),
        ({**BEARING, "containers": [serving(hostPort=80)]}, "NodePorts"),
        ({**BEARING, "containers": [serving(hostPort=80, hostIP="10.0.0.1")]}, "NodePorts"),
        ({**BEARING, "containers": [serving(hostPort=80, protocol="UDP")]}, ""),
        ({**BEARING, "containers": [serving()]}, ""),
        ({**BEARING, "securityContext": {"appArmorProfile": {"type": "Unconfined"}}}, ""),
        (
            {**BEARING, "securityContext": {"appArmorProfile": {"type": "RuntimeDefault"}}},
            "AppArmor",
        ),
    ],
)
def test_who_is_refused(spec: Any, reason: str) -> None:
    other = pod("other", containers=[serving(hostPort=80)])
    room = {"cpu": "2", "memory": "1Gi", "pods": "3"}
    found = admit(
        pod(**spec), [other], allocatable=room, conditions=(), node=TAINTED, apparmor=False
    )
    assert (found.reason if found else "") == reason


async def test_a_label_that_the_kubelet_has_not_seen_yet(autojump_clock: MockClock) -> None:
    async with open_fake_node() as (node, _):
        node.api.change(NODES, NODE, lambda o: o["metadata"]["labels"].update(disk="ssd"))
        node.api.add(PODS, pod("fits", nodeSelector={"disk": "ssd"}))
        node.api.add(PODS, pod("not", nodeSelector={"disk": "hdd"}))
        await node.until(lambda: node.status("default/fits").get("phase") == "Running")
        await node.until(lambda: node.status("default/not").get("phase") == "Failed")
        told = node.status("default/not")
        assert (told["reason"], "containerStatuses" in told) == ("NodeAffinity", False)
        assert told["message"] == (
            "Pod was rejected: Predicate NodeAffinity failed: "
            "node(s) didn't match Pod's node affinity/selector"
        )
