"""The best node of a large cluster is found without comparing all nodes."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from k8slite.scheduler.cache.pod_info import pod_info
from k8slite.scheduler.cache.ranking import Ranking
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.config import default_profile
from k8slite.scheduler.cycle.decide import decide
from k8slite.scheduler.framework import Handle
from tests.k8slite.scheduler.objects import node, pod
from tests.k8slite.scheduler.twin import ZONE, Twin

pytestmark = pytest.mark.slow

SIZE = 8


@given(st.lists(st.tuples(st.integers(0, SIZE - 1), st.none() | st.integers(0, 3)), max_size=60))
def test_a_ranking_equals_its_twin(changes: list[tuple[int, int | None]]) -> None:
    """The model is a dictionary that is sorted for each query."""
    ranking, twin = Ranking(SIZE), dict[int, int]()
    rng = random.Random(0)
    for number, total in changes:
        if number in twin:
            ranking.remove(number, twin.pop(number))
        if total is not None:
            ranking.add(number, total)
            twin[number] = total
        told = [*ranking.best_first(rng)]
        assert sorted(told) == sorted(twin)
        assert [twin[i] for i in told] == sorted(twin.values(), reverse=True)


@pytest.mark.long
def test_the_best_of_a_large_cluster_is_found() -> None:
    """Until the scores of all nodes are known, as many are compared as in kube-scheduler."""
    snapshot, twin, rng = Snapshot(), Twin(), random.Random(5)
    profile = default_profile(Handle(snapshot))
    for number in range(250):
        one = node(f"node-{number}", rng.choice(["4", "8", "16"]), "16Gi")
        snapshot.put_node(one)
        twin.nodes[f"node-{number}"] = one
    start = 0
    for number in range(60):
        new = pod(f"p{number}", rng.choice(["1", "2"]))
        decision = decide(pod_info(new), snapshot, start, rng, profile)
        scores = twin.scores(new)
        assert decision.node in scores
        if number >= 20:
            assert scores[decision.node] == max(scores.values())
            assert not decision.looked_at
        start = (start + decision.looked_at) % 250
        snapshot.assume(pod_info(new), decision.node)
        twin.bound.append((new, decision.node))


def test_nodes_that_follow_one_another_are_in_many_zones() -> None:
    """So the compared nodes are in many zones, too."""
    snapshot = Snapshot()
    for number in range(6):
        snapshot.put_node(node(f"node-{number}", labels={ZONE: "a" if number < 4 else "b"}))
    told = [one.labels[ZONE] for one in snapshot.nodes]
    assert told == ["a", "b", "a", "b", "a", "a"]
    snapshot.put_node(node("node-0", labels={ZONE: "b"}))
    assert [one.labels[ZONE] for one in snapshot.nodes] == ["b", "a", "b", "a", "b", "a"]
