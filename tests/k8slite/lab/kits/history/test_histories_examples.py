"""The example of an anomaly is a short cycle that the history really has."""

import math
import random
from itertools import pairwise, permutations, product

import pytest

from k8slite.lab.journal import End, Journal, LoadEnded, LoadStarted, Run
from k8slite.lab.kits.history.transactions import graph
from k8slite.lab.kits.history.transactions.appends import AppendHistory
from tests.k8slite.lab.kits.history.test_histories_transactions import RING, history


def marked(text, level="serializable", **options):
    """The text of each marked transaction."""
    calls = history(text)
    parts = map(str.strip, text.replace(";", "|").split("|"))
    texts = dict(zip((call.invoked for call in calls), parts, strict=True))
    check = AppendHistory(isolation=level, **options).check_calls(calls)
    return sorted(texts[mark.invoked] for mark in check.marks)


def ring(keys, seen):
    return [f"{read}={seen} {written}+1" for read, written in pairwise(keys + keys[0])]


@pytest.mark.parametrize("seen", ["", "1"])
@pytest.mark.parametrize("length", [2, 3, 4])
def test_the_shortest_cycle_is_the_example(seen, length):
    short = ring("abcd"[:length], seen)
    long = ring("vwxyz"[: length + 1], seen)
    for parts in (short + long, long + short):
        assert marked("|".join(parts)) == sorted(short)


@pytest.mark.parametrize(
    "text",
    [
        "x+1 y+1 | x+2 y=1 z+1 | z=1 y=",
        "x+1 y+1 | x=1 y=",
        "x= x+1 | x= x+2",
        "x= y+1 z+1 | y= x+1 z+2",
        "fail: x+1 | x=1",
        "x+1 x+2 | x=1",
        "x+1 x+2 | x=21",
        "x+1 | x=11",
        "x=1 x+1",
        "x+1 x=",
    ],
)
def test_an_example_has_all_who_took_part_and_no_bystander(text):
    parts = text.split(" | ")
    for order in permutations(parts):
        crowd = "|".join(["p+1", "p=1", *order, "q+1"])
        assert marked(crowd, "snapshot-isolation") == sorted(parts)


def test_a_conflict_of_unread_appends_is_found_behind_a_harmless_write_skew():
    parts = f"{RING} b+2".split(" | ")
    harmless = ["k= l+1 n+1", "l= m+1 n+2", "m= k+1"]
    for order in permutations(parts):
        found = marked("|".join([*harmless, *order]), "snapshot-isolation")
        assert len(found) > 1
        assert set(found) <= set(parts)


def test_the_earliest_flaw_is_the_example_whichever_key_has_it():
    for first, second in permutations("xy"):
        assert marked(f"x= y=; {first}=1; {second}=1") == [f"{first}=1"]


def test_a_stale_read_is_shown_with_the_append_that_it_missed():
    assert marked("p+1; x+1; p=1 y+1; q= | y=1 x=", "strict-serializable") == ["x+1", "y=1 x="]


def test_lost_appends_are_marked_in_preference_to_those_that_one_replica_lacks():
    assert marked("x+1; x+2; x=12 | x=", final_from=0) == ["x+1", "x+2"]
    assert marked("x+1; x+2; x=1 | x=", final_from=0) == ["x+2"]


def test_the_order_of_the_records_does_not_hide_a_loss():
    load = [LoadStarted(0, "append", "append", app="db"), LoadEnded(3, "append")]
    for calls in permutations(call._replace(t=5, end=5) for call in history("x+1; x=1; x=")):
        (check,) = AppendHistory().check(Journal([Run(), *load, *calls, End(99)]))
        assert check.cause == "lost"


def test_the_measurements_count_only_acknowledged_transactions_as_committed():
    check = AppendHistory().check_calls(history("x+1; fail: x+2; info: y+1; x=1; z="))
    counts = {measured.name: measured.value for measured in check.measurements}
    assert (counts["transactions"], counts["committed"]) == (5, 3)


def test_components_and_paths_agree_with_floyd_and_warshall():
    rng = random.Random(0)
    nodes = range(6)
    for _ in range(30):
        edges = {node: [] for node in nodes}
        distance = {(a, b): 0 if a == b else math.inf for a, b in product(nodes, nodes)}
        for a, b in rng.sample([*permutations(nodes, 2)], 9):
            kind = rng.choice([graph.WW, graph.RW, graph.SUPPOSED_WW, graph.LINK, graph.RW_LINK])
            edges[a].append(b << graph.KIND_BITS | kind)
            distance[a, b] = int(kind not in (graph.LINK, graph.RW_LINK))
        for via, a, b in product(nodes, repeat=3):
            distance[a, b] = min(distance[a, b], distance[a, via] + distance[via, b])
        parts = {
            frozenset(b for b in nodes if distance[a, b] + distance[b, a] < math.inf) for a in nodes
        }
        assert set(map(frozenset, graph.components(edges))) == {p for p in parts if len(p) > 1}
        for (pair, length), limit in product(distance.items(), (1, 9)):
            path = graph.Paths().shortest(edges, *pair, limit)
            assert (None if path is None else len(path)) == (length if length <= limit else None)
