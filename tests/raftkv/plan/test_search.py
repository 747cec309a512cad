"""The recommendation is the best there is, more sites never worsen it, and it keeps a leader."""

import itertools
import json
import math
import random

import pytest

from raftkv.bench.sites.formulas import Conditions
from raftkv.bench.sites.placement import place
from raftkv.bench.sites.round_trips import BUILT_IN, RoundTrips
from raftkv.plan import search
from raftkv.plan.assessment import assess, rank, recommend, spreads
from raftkv.plan.search import Offer, best_spreads
from raftkv.plan.simulation import simulate
from tests.raftkv.cli.support import raftkv

pytestmark = pytest.mark.simulated


class Map:
    """Random sites with detours between them, and random wishes of a user."""

    def __init__(self, seed, count):
        rng = random.Random(seed)
        scale = rng.choice([0.003, 0.05, 0.2])
        at = {f"s{n}": (rng.random(), rng.random()) for n in range(count)}
        self.sites = list(at)
        self.trips = RoundTrips(
            {
                frozenset((a, b)): 0.0005 + scale * math.dist(at[a], at[b]) * rng.uniform(1, 1.5)
                for a, b in itertools.combinations(at, 2)
            }
        )
        self.conditions = Conditions(
            clients=rng.sample(self.sites, rng.choice([0, 1, 2])),
            election_seconds=rng.choice([None, None, max(0.05, scale)]),
            member_availability=rng.choice([0.9, 0.999]),
        )
        self.leader = rng.choice(["", "", "s0"])
        self.slow = rng.choice([{}, {rng.choice(self.sites): 0.02}])
        self.sizes = rng.choice([[3], [5], [3, 5], [3, 4], [7]])

    def recommended(self, count):
        everywhere = place(dict.fromkeys(self.sites[:count], 3), {}, self.slow, self.trips)
        offer = Offer(everywhere, self.conditions, self.leader, self.slow)
        return recommend([each for size in self.sizes for each in best_spreads(size, offer)])


@pytest.mark.long
@pytest.mark.sampled(4)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_more_sites_never_worsen_the_recommendation(seed):
    world = Map(seed, 30)
    found = [world.recommended(count) for count in (3, 4, 6, 12, 30)]
    for fewer, more in itertools.pairwise(found):
        assert more.fatal_sites == [] or fewer.leaderless
        assert fewer.leaderless or rank(more)[:4] <= rank(fewer)[:4]


@pytest.mark.mostly_long(3)
@pytest.mark.parametrize("seed", range(100, 112))
def test_the_search_finds_what_trying_every_spread_finds(seed, monkeypatch):
    world = Map(seed, 6)
    everything = [
        assess(place(voters, {}, world.slow, world.trips), world.conditions, world.leader)
        for size in world.sizes
        for count in range(3, size + 1)
        for chosen in itertools.combinations(world.sites, count)
        for voters in spreads(size, chosen)
        if world.leader in ("", *voters)
    ]
    best = recommend([each for each in everything if not each.fatal_sites])
    if best.leaderless:
        assert world.recommended(6).leaderless
        return
    assert rank(world.recommended(6)) == pytest.approx(rank(best))
    monkeypatch.setattr(search, "EFFORT", 0)
    assert rank(world.recommended(6))[:4] == rank(best)[:4]


@pytest.mark.long
@pytest.mark.slow
def test_thirty_equidistant_sites_take_a_bounded_number_of_assessments(monkeypatch):
    sites, seen = [f"s{n}" for n in range(30)], []
    trips = RoundTrips({frozenset(pair): 0.002 for pair in itertools.combinations(sites, 2)})
    monkeypatch.setattr(search, "assess", lambda *given: seen.append(1) or assess(*given))
    (found,) = best_spreads(5, Offer(place(dict.fromkeys(sites, 2), {}, {}, trips), Conditions()))
    assert (len(found.placement.sites), len(seen) < 2500) == (5, True)


@pytest.mark.long
@pytest.mark.slow
def test_distant_sites_are_left_unused():
    flags = "--sites london,frankfurt,washington,tokyo,sydney --client-sites london -o json"
    plan = json.loads(raftkv("plan", *flags.split()).stdout)
    assert plan["recommended"] == "london=2,frankfurt=2,washington=1"
    assert "takes 14.7 ms" in plan["recommendation"]


@pytest.mark.parametrize(
    ("sites", "cause"),
    [("london,tokyo,sydney", "in tokyo: use"), ("london,frankfurt,sydney", "after the loss of")],
)
def test_a_placement_that_cannot_keep_a_leader_is_not_recommended(sites, cause, tmp_path):
    flags = ["--sizes", "3", "--election-timeout", "100ms", "--report", str(tmp_path / "p")]
    plan = json.loads(raftkv("plan", "--sites", sites, *flags, "-o", "json").stdout)
    assert plan["recommended"] is None
    assert cause in plan["recommendation"]
    assert "--election-timeout 2.7s" in plan["recommendation"]
    assert ">recommended<" not in (tmp_path / "p").read_text()


@pytest.mark.long
def test_the_shortest_timeout_that_is_accepted_keeps_a_simulated_leader():
    placement = place(dict.fromkeys(("london", "tokyo", "sydney"), 1), {}, {}, BUILT_IN)
    assert assess(placement, Conditions(election_seconds=0.52)).leaderless
    conditions = Conditions(election_seconds=0.53)
    found = assess(placement, conditions)
    pair = (found.leader, found.leader)
    simulated = simulate(placement, conditions, [pair], placement.leader_in(found.leader))
    assert not found.leaderless
    assert simulated.latencies[pair].commit == pytest.approx(found.commit, rel=0.05)
    assert len(simulated.outages) == 12
