"""Cached counts for affinity and spreading, compared with a model that recomputes them.

The clusters are random and change between decisions.
"""

from __future__ import annotations

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from k8slite.api.meta import Obj, name, uid
from k8slite.scheduler.cache.change_log import LOG_MAX
from k8slite.scheduler.cache.pod_info import PodInfo, pod_info
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.cache.terms import PREFERRED, REQUIRED
from k8slite.scheduler.config import default_profile
from k8slite.scheduler.cycle.decide import decide
from k8slite.scheduler.framework import Handle
from k8slite.scheduler.plugins.pod_affinity import PodAffinity
from tests.k8slite.scheduler.objects import node, pod
from tests.k8slite.scheduler.twin import HOST, MIB, SOFT, SPACES, SPREAD, ZONE, Twin

pytestmark = pytest.mark.slow

APPS = ("x", "y")


def term(app: str, key: str, where: Obj) -> Obj:
    return {"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}, **where}


TERMS = st.builds(
    term,
    st.sampled_from(APPS),
    st.sampled_from([ZONE, HOST]),
    st.sampled_from(
        [
            {},
            {"namespaces": ["m"]},
            {"namespaceSelector": {}},
            {"namespaceSelector": {"matchLabels": {"team": "b"}}},
        ]
    ),
)
SIDES = st.sampled_from(["podAffinity", "podAntiAffinity"])


VERSIONS = st.sampled_from(["1", "2"])
TAINT = {"key": "k", "value": "v", "effect": "NoSchedule"}
SOFT_TAINT = {"key": "s", "value": "v", "effect": "PreferNoSchedule"}
REQUESTS = st.sampled_from([{}, {"cpu": "1"}, {"memory": "3Gi"}, {"cpu": "500m", "memory": "1Gi"}])


@st.composite
def rules(draw: st.DrawFn, app: str, key: str) -> Obj:
    """A topology spread constraint with some of its fields."""
    rule: Obj = {
        "maxSkew": draw(st.integers(1, 2)),
        "topologyKey": key,
        "whenUnsatisfiable": draw(st.sampled_from(["DoNotSchedule", SOFT])),
        "labelSelector": {"matchLabels": {"app": app}},
    }
    if rule["whenUnsatisfiable"] != SOFT and draw(st.booleans()):
        rule["minDomains"] = draw(st.integers(1, 3))
    for policy in ("nodeAffinityPolicy", "nodeTaintsPolicy"):
        if draw(st.booleans()):
            rule[policy] = draw(st.sampled_from(["Honor", "Ignore"]))
    if draw(st.booleans()):
        rule["matchLabelKeys"] = ["version"]
    return rule


@st.composite
def some_pods(draw: st.DrawFn) -> list[Obj]:
    pods = []
    for i in range(draw(st.integers(1, 12))):
        app = draw(st.sampled_from(APPS))
        spec: Obj = {}
        kind = draw(st.integers(0, 5))
        if kind == 1:
            terms = draw(st.lists(TERMS, min_size=1, max_size=2))
            spec["affinity"] = {draw(SIDES): {REQUIRED: terms}}
        elif kind == 2:
            weighted = {"weight": draw(st.integers(1, 100)), "podAffinityTerm": draw(TERMS)}
            spec["affinity"] = {draw(SIDES): {PREFERRED: [weighted]}}
        elif kind == 3:
            keys = draw(st.lists(st.sampled_from([ZONE, HOST]), min_size=1, unique=True))
            spec[SPREAD] = [draw(rules(app, key)) for key in keys]
            if draw(st.booleans()):
                spec["nodeSelector"] = {"disk": "ssd"}
        elif kind == 4:
            wanted = {"key": "disk", "operator": "In", "values": ["ssd"]}
            liked = {
                "weight": draw(st.integers(1, 9)),
                "preference": {"matchExpressions": [wanted]},
            }
            spec["affinity"] = {"nodeAffinity": {PREFERRED: [liked]}}
        own = {"app": app, "version": draw(VERSIONS)}
        owner = app if kind == 5 else ""
        one = pod(f"p{i}", labels=own, owner=owner, requests=draw(REQUESTS), **spec)
        if draw(st.integers(0, 5)) == 0:
            one["metadata"]["deletionTimestamp"] = "2023-01-01T00:00:00Z"
        one["metadata"]["namespace"] = draw(st.sampled_from(sorted(SPACES)))
        pods.append(one)
    return pods


def liking(info: PodInfo, snapshot: Snapshot, where: str) -> int:
    plugin = PodAffinity({}, Handle(snapshot))
    state: Any = plugin.pre_score(info, snapshot, snapshot.nodes)
    found = snapshot.node(where)
    assert found is not None
    return plugin.score(state, info, found) if isinstance(state, list) else 0


@pytest.mark.long
@settings(max_examples=150)
@given(some_pods(), st.integers(0, 10_000))
def test_what_is_remembered_never_shows(pods: list[Obj], seed: int) -> None:
    rng = random.Random(seed)
    snapshot, twin = Snapshot(), Twin()
    profile = default_profile(Handle(snapshot))
    for space, own in SPACES.items():
        snapshot.counters.set_space(space, own)

    def put_node(number: int) -> None:
        own = {**rng.choice([{}, {ZONE: "a"}, {ZONE: "b"}]), **rng.choice([{}, {"disk": "ssd"}])}
        taints = rng.choice([[], [], [], [], [TAINT], [SOFT_TAINT]])
        obj = node(f"node-{number}", rng.choice(["2", "64"]), "8Gi", labels=own, taints=taints)
        if rng.random() < 0.3:
            obj["status"]["images"] = [{"names": ["i:latest"], "sizeBytes": 900 * MIB}]
        snapshot.put_node(obj)
        twin.nodes[name(obj)] = obj

    for number in range(rng.randrange(1, 5)):
        put_node(number)
    for one in pods:
        info = pod_info(one)
        decision = decide(info, snapshot, rng.randrange(9), rng, profile)
        fitting = [n for n in twin.nodes if twin.fits(one, n)]
        for where in twin.nodes:
            assert liking(info, snapshot, where) == twin.liking(one, where)
        if decision.node:
            scores = twin.scores(one)
            assert [*scores] == fitting
            assert scores[decision.node] == max(scores.values())
            snapshot.assume(info, decision.node)
            twin.bound.append((one, decision.node))
        else:
            assert fitting == []
        dice = rng.random()
        if dice < 0.2 and twin.bound:
            gone, _ = twin.bound.pop(rng.randrange(len(twin.bound)))
            snapshot.remove_pod(uid(gone))
        elif dice < 0.3:
            put_node(rng.randrange(5))
        elif dice < 0.4 and len(twin.nodes) > 1:
            away = rng.choice(sorted(twin.nodes))
            snapshot.remove_node(away)
            del twin.nodes[away]


def test_equal_pods_share_a_shape() -> None:
    one, same = pod_info(pod("a", "1")), pod_info(pod("b", "1", labels={"app": "x"}))
    assert one.shape == same.shape
    assert one.shape != pod_info(pod("c", "2")).shape
    assert one.shape != pod_info(pod("d", "1", nodeSelector={"disk": "ssd"})).shape


def test_a_memo_that_is_far_behind_is_made_anew() -> None:
    """The cache agrees with a new computation, however much has changed meanwhile."""
    snapshot = Snapshot()
    for number in range(3):
        snapshot.put_node(node(f"node-{number}", "4"))
    profile = default_profile(Handle(snapshot))
    info = pod_info(pod("p", "3"))
    rng = random.Random(0)
    assert decide(info, snapshot, 0, rng, profile).node
    big = pod_info(pod("big", "2"))
    for _ in range(LOG_MAX):
        snapshot.assume(big, "node-1")
        snapshot.forget(big)
    for number in range(3):
        snapshot.assume(pod_info(pod(f"q{number}", "2")), f"node-{number}")
    refused = decide(info, snapshot, 0, rng, profile)
    assert refused.message == "0/3 nodes are available: 3 Insufficient cpu."
    snapshot.remove_pod("uid-of-q2")
    assert decide(info, snapshot, 1, rng, profile).node == "node-2"
    snapshot.remove_node("node-2")
    snapshot.put_node(node("node-3", "4"))
    assert decide(info, snapshot, 2, rng, profile).node == "node-3"
