"""Queueing hints: which events may make a rejected pod schedulable."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.api.meta import Obj
from k8slite.scheduler import hints
from k8slite.scheduler.cache.pod_info import pod_info
from k8slite.scheduler.config import default_profile
from k8slite.scheduler.hints import (
    Change,
    assigned_change,
    node_change,
    object_change,
    pod_change,
)
from tests.k8slite.scheduler.objects import node, pod

WEB, DB = {"app": "web"}, {"app": "db"}
TAINT = [{"key": "k", "effect": "NoSchedule"}]
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


def near(*apps: str, key: str = "zone", side: str = "podAffinity") -> Obj:
    terms = [{"topologyKey": key, "labelSelector": {"matchLabels": {a: "y"}}} for a in apps]
    return {side: {REQUIRED: terms}}


def spread(*keys: str, **more: Any) -> list[Obj]:
    rule = {"maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    selector = {"labelSelector": {"matchLabels": WEB}}
    return [{**rule, **selector, "topologyKey": key, **more} for key in keys]


def there(labels: dict[str, str] | None = None, **spec: Any) -> Obj:
    return pod("other", on="n", labels=labels, **spec)


def at(taints: list[Obj] | None = None, *, cordoned: bool = False, **labels: str) -> Obj:
    return node("n", labels=labels, taints=taints, unschedulable=cordoned)


def csi(count: int | None) -> Obj:
    allocatable = {} if count is None else {"allocatable": {"count": count}}
    return {"metadata": {"name": "n"}, "spec": {"drivers": [{"name": "d", **allocatable}]}}


def claimed(own: str = "data") -> list[Obj]:
    return [{"name": "v", "persistentVolumeClaim": {"claimName": own}}]


def claim(own: str) -> Obj:
    return {"metadata": {"name": own, "namespace": "n"}, "spec": {}}


def volume(**labels: str) -> Obj:
    named = {f"topology.kubernetes.io/{key}": value for key, value in labels.items()}
    return {"metadata": {"name": "v", "labels": named}, "spec": {}}


def capacity(size: str) -> Obj:
    return {"metadata": {"name": "c", "namespace": "n"}, "capacity": size}


def disk(*monitors: str) -> list[Obj]:
    return [{"name": "d", "rbd": {"image": "i", "pool": "p", "monitors": [*monitors]}}]


WAITING: dict[str, tuple[str, Obj]] = {
    "tolerates nothing": ("TaintToleration", pod("p")),
    "not on closed nodes": ("NodeUnschedulable", pod("p")),
    "needs an SSD": ("NodeAffinity", pod("p", nodeSelector={"disk": "ssd"})),
    "spread": ("PodTopologySpread", pod("p", topologySpreadConstraints=spread("zone", "rack"))),
    "spread where tolerated": (
        "PodTopologySpread",
        pod("p", topologySpreadConstraints=spread("zone", nodeTaintsPolicy="Honor")),
    ),
    "wants a and b": ("InterPodAffinity", pod("p", affinity=near("a", "b"))),
    "wants its like": ("InterPodAffinity", pod("p", labels={"a": "y"}, affinity=near("a"))),
    "avoids a and b": (
        "InterPodAffinity",
        pod("p", affinity=near("a", "b", side="podAntiAffinity")),
    ),
    "is avoided": ("InterPodAffinity", pod("p", labels={"a": "y"})),
    "has a claim": ("VolumeBinding", pod("p", volumes=claimed())),
    "one volume too many": ("NodeVolumeLimits", pod("p", volumes=claimed())),
    "has a volume elsewhere": ("VolumeZone", pod("p", volumes=claimed())),
    "has a disk": ("VolumeRestrictions", pod("p", volumes=disk("m1", "m2"))),
}

CASES: list[tuple[str, Change | None, bool]] = [
    ("tolerates nothing", node_change(None, at()), True),
    ("tolerates nothing", node_change(at(TAINT), at()), True),
    ("tolerates nothing", node_change(at(cordoned=True), at()), False),
    ("tolerates nothing", node_change(at(), at(TAINT)), False),
    ("not on closed nodes", node_change(at(cordoned=True), at()), True),
    ("not on closed nodes", node_change(at(TAINT), at()), False),
    ("not on closed nodes", pod_change(pod("p"), pod("p", tolerations=[{"key": "k"}])), False),
    ("needs an SSD", node_change(at(), at(disk="ssd")), True),
    ("needs an SSD", node_change(at(disk="ssd"), at(disk="ssd", more="x")), False),
    # No effect: a pod is counted as before, or the node does not take part.
    ("spread", assigned_change(None, there(WEB)), True),
    ("spread", assigned_change(there(DB), None), False),
    ("spread", assigned_change(there(WEB), there(DB)), True),
    ("spread", assigned_change(there(WEB), there({**WEB, "more": "x"})), False),
    ("spread", node_change(None, at(zone="a")), False),
    ("spread", node_change(None, at(zone="a", rack="1")), True),
    ("spread", node_change(at(zone="a", rack="1"), at(zone="a", rack="2")), True),
    ("spread", node_change(at(zone="a", rack="1"), at(zone="a", rack="1", more="x")), False),
    ("spread", node_change(at(zone="a", rack="1"), at(zone="a")), True),
    ("spread", node_change(at(zone="a", rack="1"), at(TAINT, zone="a", rack="1")), True),
    ("spread", pod_change(pod("p"), pod("p", labels=WEB)), True),
    ("spread", pod_change(pod("p"), pod("p", labels=DB)), False),
    ("spread", pod_change(pod("p"), pod("p", tolerations=TAINT)), False),
    ("spread where tolerated", pod_change(pod("p"), pod("p", tolerations=TAINT)), True),
    # Affinity needs a pod that matches all terms; anti-affinity applies if one term matches.
    ("wants a and b", assigned_change(None, there({"a": "y"})), False),
    ("wants a and b", assigned_change(there({"a": "y"}), there({"a": "y", "b": "y"})), True),
    ("wants a and b", assigned_change(there({"a": "y", "b": "y"}), None), False),
    ("wants a and b", node_change(None, at()), False),
    ("wants a and b", node_change(None, at(zone="a")), True),
    ("wants a and b", node_change(at(zone="a"), at()), False),
    ("wants its like", assigned_change(there({"a": "y"}), None), True),
    ("avoids a and b", assigned_change(there({"a": "y"}), None), True),
    ("avoids a and b", assigned_change(there({"a": "y"}), there({"b": "y"})), False),
    ("avoids a and b", assigned_change(there({"a": "y"}), there()), True),
    ("avoids a and b", node_change(None, at()), True),
    ("avoids a and b", node_change(at(), at(zone="a")), False),
    ("avoids a and b", node_change(at(zone="a"), at()), True),
    ("is avoided", node_change(None, at()), True),
    ("is avoided", assigned_change(there(affinity=near("a", side="podAntiAffinity")), None), True),
    ("is avoided", assigned_change(there(affinity=near("b", side="podAntiAffinity")), None), False),
    ("has a claim", object_change(hints.CLAIM, None, claim("data")), True),
    ("has a claim", object_change(hints.CLAIM, None, claim("other")), False),
    ("has a claim", object_change(hints.CAPACITY, capacity("1Gi"), capacity("2Gi")), True),
    ("has a claim", object_change(hints.CAPACITY, capacity("2Gi"), capacity("1Gi")), False),
    ("has a claim", object_change(hints.ATTACHMENT, {}, None), False),
    ("one volume too many", object_change(hints.ATTACHMENT, {}, None), True),
    ("one volume too many", object_change(hints.ATTACHMENT, None, {}), False),
    ("one volume too many", object_change(hints.CSI_NODE, csi(1), csi(2)), True),
    ("one volume too many", object_change(hints.CSI_NODE, csi(2), csi(2)), False),
    ("one volume too many", object_change(hints.CSI_NODE, csi(2), csi(None)), True),
    ("one volume too many", assigned_change(there(volumes=claimed("x")), None), True),
    ("one volume too many", assigned_change(there(), None), False),
    ("has a volume elsewhere", object_change(hints.VOLUME, volume(zone="a"), volume()), True),
    ("has a volume elsewhere", object_change(hints.VOLUME, volume(), volume(more="x")), False),
    ("has a disk", assigned_change(there(volumes=disk("m2", "m3")), None), True),
    ("has a disk", assigned_change(there(volumes=disk("m3")), None), False),
]


@pytest.mark.parametrize(("who", "change", "helps"), CASES)
def test_only_what_may_help_wakes_a_pod(who: str, change: Change | None, helps: bool) -> None:
    plugin, waiting = WAITING[who]
    assert change is not None
    wakes = default_profile().wakes[plugin]
    assert wakes is not None
    assert any(each.matches(pod_info(waiting), change) for each in wakes) == helps
