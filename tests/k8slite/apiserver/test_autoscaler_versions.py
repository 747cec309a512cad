"""Autoscalers in v1 and v2: a read and write in v1 loses no fields of v2."""

from __future__ import annotations

from typing import Any

import orjson

from tests.k8slite.apiserver.support import Session

PATH = "/apis/autoscaling/{}/namespaces/default/horizontalpodautoscalers"
MERGE = "application/merge-patch+json"
PREFIX = "autoscaling.alpha.kubernetes.io/"


def resource(name: str, **target: Any) -> dict[str, Any]:
    return {"type": "Resource", "resource": {"name": name, "target": target}}


METRICS = [
    resource("cpu", type="Utilization", averageUtilization=50),
    resource("memory", type="AverageValue", averageValue="1Gi"),
    {
        "type": "Pods",
        "pods": {
            "metric": {"name": "hits", "selector": {"matchLabels": {"a": "b"}}},
            "target": {"type": "AverageValue", "averageValue": "10"},
        },
    },
    {
        "type": "Object",
        "object": {
            "describedObject": {"kind": "Service", "name": "s", "apiVersion": "v1"},
            "metric": {"name": "hits"},
            "target": {"type": "Value", "value": "5"},
        },
    },
    {
        "type": "External",
        "external": {"metric": {"name": "queue"}, "target": {"type": "Value", "value": "7"}},
    },
]


async def test_a_change_in_v1_keeps_what_only_v2_knows(session: Session) -> None:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}
    behavior = {"scaleDown": {"stabilizationWindowSeconds": 60, "selectPolicy": "Min"}}
    spec = {"maxReplicas": 3, "scaleTargetRef": target, "metrics": METRICS, "behavior": behavior}
    body = {"metadata": {"name": "s", "annotations": {"mine": "x"}}, "spec": spec}
    status, made = await session.call("POST", PATH.format("v2"), body)
    assert status == 201, made
    condition = {"type": "AbleToScale", "status": "True", "reason": "x", "message": "y"}
    current = {"averageUtilization": 12, "averageValue": "100m"}
    told = {
        "conditions": [condition],
        "currentMetrics": [
            {"type": "Resource", "resource": {"name": "cpu", "current": current}},
        ],
        "currentReplicas": 2,
        "desiredReplicas": 2,
    }
    new, old = (f"{PATH.format(version)}/s" for version in ("v2", "v1"))
    status, made = await session.call(
        "PATCH", f"{new}/status", {"status": told}, content_type=MERGE
    )
    assert status == 200, made

    _, seen = await session.call("GET", old)
    assert seen["spec"]["targetCPUUtilizationPercentage"] == 50
    assert seen["status"]["currentCPUUtilizationPercentage"] == 12
    annotations = seen["metadata"]["annotations"]
    others = orjson.loads(annotations[f"{PREFIX}metrics"])
    assert others[0] == {
        "type": "Resource",
        "resource": {"name": "memory", "targetAverageValue": "1Gi"},
    }
    assert others[2]["object"]["target"]["name"] == "s"
    said = orjson.loads(annotations[f"{PREFIX}behavior"])
    assert said["ScaleDown"]["StabilizationWindowSeconds"] == 60

    seen["spec"]["maxReplicas"] = 9
    status, written = await session.call("PUT", old, seen)
    assert (status, written["spec"]["maxReplicas"]) == (200, 9)
    _, again = await session.call("GET", new)
    assert again["spec"] == {**made["spec"], "maxReplicas": 9}
    assert again["status"] == made["status"]
    assert again["metadata"]["annotations"] == {"mine": "x"}
