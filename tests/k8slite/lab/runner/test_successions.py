"""`wait: {until: {failover: raft}}` waits for a successor of the leader that was hit last."""

import pytest

from k8slite.lab.journal import FaultStarted, LeaseHeld, Phase, RoleChanged
from k8slite.lab.runner.observers.successions import Successions


def leads(t, number, term):
    return RoleChanged(t, f"raftkv-{number}", "leader", term)


def kill(t, name):
    return FaultStarted(t, 1, "kill", "", [name])


def holds(t, number, transitions):
    name = f"scheduler-{number}"
    return LeaseHeld(t, "kube-system/kube-scheduler", name, 1, name, transitions)


START = [leads(0, 2, 1), leads(0.5, 1, 2), holds(0, 1, 0), Phase(1, "steps")]


@pytest.mark.parametrize(
    ("role", "records", "is_over"),
    [
        ("raft", [], False),
        ("raft", [kill(2, "raftkv-1")], False),
        ("raft", [kill(2, "raftkv-1"), leads(3, 1, 2)], False),
        ("raft", [kill(2, "raftkv-1"), leads(3, 2, 3)], True),
        ("raft", [leads(3, 2, 3), kill(2, "raftkv-1")], True),
        ("raft", [kill(2, "raftkv-1"), leads(3, 1, 3)], True),
        ("raft", [kill(2, "raftkv-1"), leads(3, 2, 3), kill(4, "raftkv-3")], True),
        ("raft", [kill(2, "raftkv-1"), leads(3, 2, 3), kill(4, "raftkv-2")], False),
        ("scheduler", [kill(2, "scheduler-1"), leads(3, 2, 3)], False),
        ("scheduler", [kill(2, "scheduler-1"), holds(8, 2, 1)], True),
        ("controller-manager", [holds(8, 2, 1)], False),
    ],
)
def test_only_a_term_after_the_last_hit_on_a_leader_counts(role, records, is_over):
    successions = Successions()
    for record in (*START, *records):
        successions.saw_record(record)
    assert successions.has_failed_over(role)[0] == is_over
