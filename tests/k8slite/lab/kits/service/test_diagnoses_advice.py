"""Advice fits the evidence, and causes are ranked by the requests that they explain."""

import pytest

from k8slite.lab.journal import Step
from k8slite.lab.journal.service_records import DrainBlocked, Unschedulable
from tests.k8slite.lab.journals import judged
from tests.k8slite.lab.kits.service import test_diagnoses_runs as runs
from tests.k8slite.lab.kits.service.test_diagnoses import (
    A,
    B,
    causes,
    diagnoses,
    endpoints,
    evicted,
    fault,
    gap,
    pod,
    two,
)


@pytest.mark.parametrize("budgets", [[], ["b"]])
def test_a_single_evicted_replica_needs_more_than_a_budget(budgets):
    last = [*gap(), evicted(30, A, budgets=budgets)]
    (single,) = diagnoses(last, (30, 40))
    for others in ([*two(), evicted(29, B)], [*two(), endpoints(25, A)]):
        (replicated,) = diagnoses([*last, *others], (30, 40))
        assert single.fix != replicated.fix
        assert single.fix.endswith(replicated.fix)


@pytest.mark.parametrize(
    ("stop", "expected"),
    [
        (50, [("noBudget", 9), ("singleReplica", 1)]),
        (51, [("noBudget", 9), ("singleReplica", 3)]),
        (56, [("singleReplica", 13), ("noBudget", 9)]),
    ],
)
def test_each_request_counts_once_and_the_most_frequent_cause_comes_first(stop, expected):
    first = [*gap(30, 34), evicted(30, A), pod(34, A)]
    second = [*gap(50, 56), *fault("kill", "node-1", start=49.9, stop=56)]
    found = diagnoses([*first, *second], (30, 34), (50, stop))
    assert [(diagnosis.cause, diagnosis.requests) for diagnosis in found] == expected


def test_an_outage_that_never_ends_explains_the_last_requests():
    records = [endpoints(60), evicted(60, A), pod(60, A, "gone")]
    assert causes(diagnoses(records, (70, 80))) == "noBudget"


def failed_drain(*records):
    return judged(Step(5, 9, "drain", "stuck"), *records).check("run").violation


def test_the_advice_on_a_blocked_drain_depends_on_the_other_replicas():
    healthy, unrelated, broken = (
        failed_drain(DrainBlocked(9, runs.A, "b"), *records).diagnoses[0].fix
        for records in ([], [pod(5, "n/db-0", "unready")], [pod(5, runs.B, "unready")])
    )
    assert healthy == unrelated != broken
    assert "budget" in healthy


def test_other_troubles_are_mentioned_only_if_no_cause_is_known():
    pending = [pod(5, "n/db-0", "unready", ""), Unschedulable(5, "n/db-0", "full")]
    assert len(failed_drain(*pending).details) == 1
    assert not failed_drain(*pending, DrainBlocked(9, runs.A, "b")).details


def test_an_outage_is_explained_by_all_pods_that_left_and_not_only_by_the_last():
    (found,) = diagnoses([*two(), endpoints(29.5, A), *gap()], (30, 40))
    assert ("web-1" in found.text, "web-2" in found.text) == (True, True)
