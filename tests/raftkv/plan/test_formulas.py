"""The formulas against known figures, against enumeration, and against the simulated members."""

import itertools
import math
import random

import pytest

from raftkv.bench.sites import formulas
from raftkv.bench.sites.formulas import YEAR, Conditions
from raftkv.bench.sites.placement import place
from raftkv.bench.sites.round_trips import BUILT_IN
from raftkv.plan.assessment import assess, recommend
from raftkv.plan.simulation import simulate

IDEAL = Conditions(sync_seconds=0, work_seconds=0, site_availability=1, failovers=0)
REGIONS = ["washington", "toronto", "dallas", "london", "frankfurt", "tokyo"]


def placed(slow=None, **voters):
    return place(voters, {}, slow or {}, BUILT_IN)


def test_a_commit_takes_the_round_trip_to_the_last_of_the_quickest_majority():
    found = assess(placed(**dict.fromkeys(REGIONS[:5], 1)), IDEAL, "washington")
    assert found.commit == pytest.approx(0.031, abs=2e-4)
    assert found.losses["toronto"] == ("washington", pytest.approx(0.075, abs=2e-4))
    assert assess(found.placement, IDEAL, "frankfurt").commit == pytest.approx(0.091, abs=2e-4)


@pytest.mark.parametrize("voters", [{"london": 3}, {"london": 2, "tokyo": 2, "dallas": 1}])
def test_downtime_is_the_sum_over_all_states_without_a_quorum(voters):
    placement, chance = placed(**voters), 0.0
    for sites in itertools.product((True, False), repeat=len(voters)):
        for members in itertools.product((True, False), repeat=len(placement.voters)):
            up = dict(zip(voters, sites, strict=True))
            alive = sum(up[v.site] and ok for v, ok in zip(placement.voters, members, strict=True))
            if alive < placement.quorum:
                shares = [0.99 if ok else 0.01 for ok in sites] + [
                    0.9 if ok else 0.1 for ok in members
                ]
                chance += math.prod(shares)
    conditions = Conditions(member_availability=0.9, site_availability=0.99, failovers=0)
    found = formulas.downtime(placement, conditions, placement.voters[0])
    assert found == pytest.approx(chance * YEAR)


def test_even_sizes_and_two_sites_are_warned_of_and_not_recommended():
    two, three = (
        assess(p, Conditions())
        for p in (placed(london=2, frankfurt=2), placed(london=1, frankfurt=1, tokyo=1))
    )
    assert [warning.split(":")[0] for warning in two.warnings] == [
        "An even size",
        "Two sites are not enough",
    ]
    assert (three.warnings, recommend([two, three])) == ([], three)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
def test_the_simulated_members_agree_with_the_formulas(seed):
    rng = random.Random(seed)
    voters = {site: rng.choice([1, 1, 2]) for site in rng.sample(REGIONS, 3)}
    placement = placed({rng.choice([*voters]): 0.02}, **voters)
    conditions = Conditions(clients=[rng.choice(REGIONS)])
    found = assess(placement, conditions)
    pairs = [(route.leader, route.client) for route in found.routes]
    simulated = simulate(placement, conditions, pairs, placement.leader_in(found.leader))
    for route in found.routes:
        timed = simulated.latencies[route.leader, route.client]
        assert timed.commit == pytest.approx(route.formula.commit, rel=0.05)
        assert timed.read == pytest.approx(route.formula.read, rel=0.05)
    assert simulated.outage == pytest.approx(found.outage, rel=0.35)


@pytest.mark.parametrize(
    ("placement", "seconds"),
    [
        (placed(washington=1, london=2), 0.075),
        (placed(washington=1, london=4), 0.0),
        (placed({"london-3": 0.02}, london=3), 0.02),
    ],
)
def test_the_worst_member_down_sets_the_degraded_latency(placement, seconds):
    found = assess(placement, IDEAL)
    assert (found.commit, found.member_down.commit) == pytest.approx((0, seconds), abs=3e-4)


def test_two_members_have_no_latency_with_one_down():
    assert assess(placed(london=2), IDEAL).member_down is None
