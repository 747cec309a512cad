"""What the schedules of a search reach, and that each is an ordinary scenario."""

import functools
import itertools
import random
from collections import Counter

import attrs
import pytest

from k8slite.lab.faults.vocabulary import parse_fault
from k8slite.lab.scenario import steps as s
from k8slite.lab.scenario.format import mapping_of, scenario_from
from k8slite.lab.tools.search.fault_kinds import FAIR, KINDS
from k8slite.lab.tools.search.generator import generate
from k8slite.lab.tools.search.planned_fault import PlannedFault, Seen
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.space import Group, Space
from k8slite.lab.tools.search.trial_stats import TrialStats
from tests.k8slite.lab.runner.test_leaders import APP, scenario
from tests.k8slite.lab.tools.search.models import DB, in_order, trial, trials

pytestmark = pytest.mark.simulated

CRASH, SILENCE = ("kill", "restart", "power-loss"), ("pause", "partition")


@functools.cache
def searches():
    return [trials(seed, 12) for seed in range(12)]


def all_schedules():
    return [each.schedule for search in searches() for each in search]


@pytest.mark.long
def test_a_seed_decides_the_schedules():
    assert trials(0, 12) == searches()[0] != searches()[1]


@pytest.mark.long
def test_short_schedules_come_first():
    for search in searches():
        assert [len(each.schedule.faults) for each in search[:3]] == [1, 2, 4]


@pytest.mark.long
def test_each_trial_has_a_subset_of_the_kinds_and_all_are_used():
    used = [frozenset(fault.kind for fault in each.faults) for each in all_schedules()]
    assert frozenset().union(*used) == set(FAIR)
    assert sum(len(kinds) < len(FAIR) for kinds in used) > 0.9 * len(used)


@pytest.mark.long
def test_faults_overlap_follow_a_healing_and_aim_by_every_role():
    faults = [fault for schedule in all_schedules() for fault in schedule.faults]
    assert {fault.link for fault in faults} == {"overlap", "return", "rest"}
    roles = {"leader", "follower", "followers", "majority", "all", "same", "bridge"}
    assert {fault.aim for fault in faults} == roles
    five = trials(0, 40, Space((Group("db", FAIR, 5),)))
    others = {fault.aim for each in five for fault in each.schedule.faults}
    assert others >= {"any", "minority", "halves", "ring"}
    assert "leader" not in others


def follows(first, link, second):
    def is_in(schedule):
        return any(
            a.kind in first[0] and a.aim in first[1] and a.link in link
            for a, b in itertools.pairwise(schedule.faults)
            if b.kind in second[0] and b.aim in second[1]
        )

    return is_in


BUGS = {
    "the new leader dies": follows((CRASH + SILENCE, ["leader"]), ["overlap"], (CRASH, ["leader"])),
    "a lagging pod meets an election": lambda schedule: in_order(
        schedule, (CRASH + SILENCE, ["follower"]), (["kill"], ["leader"])
    ),
    "a crash in recovery": follows((CRASH, ["leader", "follower"]), ["return"], (CRASH, ["same"])),
    "three in order": lambda schedule: in_order(
        schedule, (SILENCE, ["leader"]), (CRASH, ["follower", "followers"]), (CRASH, ["leader"])
    ),
}


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_most_searches_of_twelve_trials_reach(bug):
    assert sum(any(BUGS[bug](each.schedule) for each in search) for search in searches()) >= 6


@pytest.mark.long
def test_later_trials_prefer_what_was_not_tried():
    def pairs(schedules):
        faults = (itertools.pairwise(each.faults) for each in schedules)
        families = {kind: each.family for kind, each in KINDS.items()}
        return {
            (families[a.kind], a.aim, a.link, families[b.kind], b.aim)
            for a, b in itertools.chain.from_iterable(faults)
        }

    guided = sum(len(pairs(each.schedule for each in search[4:])) for search in searches())
    blind = TrialStats(trials=9, failovers={"db": [2.0]})
    unguided = sum(
        len(pairs(generate(DB, blind, random.Random(f"{seed} {n}")) for n in range(5, 13)))
        for seed in range(len(searches()))
    )
    assert guided > unguided


@pytest.mark.long
def test_a_fault_that_has_led_to_new_states_is_drawn_more_often():
    fault = PlannedFault(id=1, kind="pause", group="db", role="all")

    def drawn_after(new_states):
        stats = TrialStats(trials=9)
        for _ in range(10):
            seen = (Seen(0, 1, True, new_states=new_states),)
            stats.learn(attrs.evolve(trial(Schedule(1, (fault,))), seen=seen))
        schedules = (generate(DB, stats, random.Random(n)) for n in range(30))
        return Counter((f.kind, f.aim) for each in schedules for f in each.faults)

    assert drawn_after(3)["pause", "all"] > drawn_after(0)["pause", "all"]


def test_a_kind_that_never_takes_effect_is_given_up():
    stats, fault = (
        TrialStats(trials=9),
        PlannedFault(id=1, kind="kill", group="db", role="all"),
    )
    for _ in range(3):
        idle = (Seen(0, 0, False, "it has no volume"),)
        stats.learn(attrs.evolve(trial(Schedule(1, (fault,))), seen=idle))
    assert stats.futile() == {("kill", "db"): "it has no volume"}
    schedules = [generate(DB, stats, random.Random(n)) for n in range(20)]
    assert not any(fault.kind == "kill" for each in schedules for fault in each.faults)


@pytest.mark.parametrize(("size", "is_limited"), [(1, True), (3, False)])
def test_a_single_pod_with_little_traffic_is_cut_off_once_in_a_schedule(size, is_limited):
    space, stats = Space((Group("db", FAIR, size),)), TrialStats(trials=9)
    cut = Schedule(1, (PlannedFault(id=1, kind="partition", group="db", role="all"),))
    for met_packets in (True, False):
        seen = (Seen(0, 0, met_packets),)
        stats.learn(attrs.evolve(trial(cut), seen=seen, pods=(("db", size),)))
    schedules = [generate(space, stats, random.Random(n)) for n in range(20)]
    most = max(sum(fault.kind == "partition" for fault in each.faults) for each in schedules)
    assert most == 1 if is_limited else most > 5
    assert all(len(each.faults) > 5 for each in schedules)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("size", [1, 2, 3, 5])
def test_unfair_faults_spare_a_majority_unless_told_otherwise(size):
    def damage(spares):
        space = Space((Group("db", tuple(KINDS), size, has_leader=True),), spares)
        schedules = (each.schedule for each in trials(size, 25, space))
        return [[f for f in each.faults if not KINDS[f.kind].is_fair] for each in schedules]

    for faults in filter(None, damage(True)):
        assert size >= 3
        assert faults[0].aim in ("leader", "follower", "minority")
        assert {fault.same_as for fault in faults[1:]} <= {faults[0].id}
    assert any(fault.aim == "all" for faults in damage(False) for fault in faults)


@pytest.mark.long
def test_each_schedule_and_what_is_left_of_it_is_a_scenario_that_heals_all_faults():
    base, rng = scenario_from(scenario(apps=[APP])), random.Random(0)
    for whole in all_schedules()[:48]:
        for schedule in (whole, whole.without([f.id for f in whole.faults if rng.random() < 0.4])):
            steps = schedule.steps()
            assert scenario_from(mapping_of(attrs.evolve(base, steps=steps))).steps == steps
            endless = [e.name for e in steps if isinstance(e, s.Inject) and e.fault.seconds > 1e9]
            assert sorted(endless) == sorted(e.which for e in steps if isinstance(e, s.Heal))


def test_a_schedule_says_what_it_does():
    pause = PlannedFault(id=1, kind="pause", group="db", role="follower", hold=5, gap=1)
    kill = PlannedFault(id=2, kind="kill", group="db", role="leader", hold=1, gap=3)
    again = PlannedFault(id=3, kind="partition", group="db", role="leader", same_as=2)
    assert Schedule(1, (pause, kill, again)).words() == (
        "a follower is paused, meanwhile the leader is killed, and then that pod is cut off"
    )


@pytest.mark.long
def test_the_first_trials_leave_out_no_kind():
    for seed in range(30):
        kinds = [{each.kind for each in trial.schedule.faults} for trial in trials(seed, 6)]
        assert set().union(*kinds[:3]) >= {"kill", "pause", "partition", "power-loss"}
        assert set().union(*kinds) == set(FAIR)


def test_the_order_of_fault_kinds_is_stable_so_that_seeds_keep_their_schedules():
    released = "kill restart pause partition delay power-loss slow-disk skew corrupt lose-disk"
    assert " ".join(KINDS).startswith(released)
    assert len({profile.order for profile in KINDS.values()}) == len(KINDS)


@pytest.mark.parametrize("kind", KINDS)
def test_a_fault_accepts_the_options_that_its_search_profile_draws(kind):
    for seed in range(20):
        options = KINDS[kind].draw_options(random.Random(seed))
        assert parse_fault(kind, {"target": "pod:default/db-0", **options}).kind == kind
