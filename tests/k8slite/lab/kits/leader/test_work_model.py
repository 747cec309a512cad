"""Random controllers whose behavior is known get the verdict that they deserve."""

import random
from collections import Counter

import pytest

from k8slite.lab.journal import AppState, End, FaultEnded, FaultStarted, Health, Journal, Phase
from k8slite.lab.journal.leadership.work import work_of
from k8slite.lab.journal.traits import FaultTraits, Trait
from k8slite.lab.journal.work_records import PodProcess, WorkWatched
from k8slite.lab.kits.leader.work import LeaderWork, why_unsettled
from tests.k8slite.lab.kits.leader.test_late_work import (
    PODS,
    A,
    B,
    C,
    fault,
    holding,
    leading,
    work,
)

DURATION = 10
BUGS = ("none", "stopsLate", "earlyTakeover", "releasesOthersLease", "idleLeader")


def stall(number, pod, start, end):
    started = FaultStarted(start, number, "stall-leases", "stall", [pod])
    return [started, FaultTraits.of(start, number, Trait.STALLS_LEASES), FaultEnded(end, number)]


def journal_of(records, end, busy=False):
    first = [WorkWatched(0, "ctl", "x/lock", DURATION, busy), Phase(0, "steps")]
    first += [PodProcess(0, pod, "started") for pod in PODS]
    return Journal([*first, *records, End(end)])


def outcome(records, end, busy=False):
    (check,) = LeaderWork().check(journal_of(records, end, busy))
    causes = [found.cause for found in check.violation.diagnoses] if check.violation else []
    return causes or check.result.value


def handovers(rng, bug):
    """Each leader's renewals stall in turn. The bug strikes at one of the handovers."""
    pods, records, start = rng.sample(PODS, 3), [], 0
    unlucky = rng.randrange(2)
    for number, pod in enumerate(pods[:2]):
        renewed = start + rng.randint(20, 25)
        has = bug if number == unlucky else "none"
        expiry = renewed + DURATION
        takeover = expiry + (-rng.randint(2, 5) if has == "earlyTakeover" else rng.randint(0, 6))
        stop = (
            expiry + rng.randint(3, 8) if has == "stopsLate" else rng.randint(renewed, renewed + 4)
        )
        records += [*leading(pod, start, renewed), *work(pod, renewed, stop)]
        records += stall(10 + number, pod, renewed + 0.1, takeover + 1)
        start = takeover
    end = start + 40
    if bug == "idleLeader":
        return [
            *records,
            AppState(start, "ctl", PODS, [pods[2]]),
            *holding(pods[2], start, end),
        ], end
    if bug == "releasesOthersLease":
        records += [
            *leading(pods[2], start, start + 5),
            *holding(pods[1], start + 6, start + 6, holder=""),
        ]
        return [*records, *leading(pods[0], start + 7, end)], end
    return [*records, *leading(pods[2], start, end)], end


def test_a_bug_at_any_handover_is_named_and_a_correct_controller_passes():
    seen = Counter()
    for seed in range(60):
        rng = random.Random(seed)
        bug = rng.choice(BUGS)
        assert outcome(*handovers(rng, bug)) == ("pass" if bug == "none" else [bug]), seed
        seen[bug] += 1
    assert seen.keys() == set(BUGS)


@pytest.mark.parametrize("pod", [A, B, C])
@pytest.mark.parametrize(("start", "end"), [(1, 7), (1, 9), (12, 13), (15, 30), (16, 30)])
def test_a_skew_excuses_an_early_takeover_only_between_the_renewal_and_the_takeover(
    pod, start, end
):
    records = [*leading(A, 0, 10), *leading(B, 15, 60), *fault("skew", pod, start, end)]
    is_excused = pod != C and start <= 15 and end >= 8
    assert outcome(records, 60) == ("pass" if is_excused else ["earlyTakeover"])


def idle_successor(end):
    records = [*leading(A, 0, 20), *stall(1, A, 20.1, 31), AppState(30, "ctl", PODS, [B])]
    return [*records, *holding(B, 30, end)]


@pytest.mark.parametrize(
    ("end", "health", "expected"),
    [
        (36, [], "inconclusive"),
        (70, [], ["idleLeader"]),
        (70, [Health(25, ["down"]), Health(35)], ["idleLeader"]),
        (70, [Health(25, ["down"]), Health(65)], "inconclusive"),
    ],
)
def test_an_idle_leader_fails_only_after_enough_time_in_a_healthy_cluster(end, health, expected):
    records = [*idle_successor(end), *health]
    assert outcome(records, end) == expected
    assert "has not resumed" in why_unsettled(work_of(journal_of(records, end))["ctl"])


def test_an_idle_leader_is_not_blamed_while_the_cluster_is_down():
    assert outcome([*idle_successor(70), Health(25, ["down"])], 70) != ["idleLeader"]


@pytest.mark.parametrize("status", [200, 409])
def test_writes_that_conflict_do_not_show_that_a_leader_has_resumed(status):
    writes = [write._replace(status=status) for write in work(B, 30, 70)]
    assert outcome([*idle_successor(70), *writes], 70) == (
        "pass" if status == 200 else ["idleLeader"]
    )


@pytest.mark.parametrize("busy", [False, True])
def test_a_leader_that_resumes_and_then_stops_fails_only_if_it_has_work(busy):
    records = [*idle_successor(70), *work(B, 30, 45)]
    assert outcome(records, 70, busy) == (["idleLeader"] if busy else "pass")
