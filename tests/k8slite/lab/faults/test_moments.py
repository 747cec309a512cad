"""The option `at` with a moment of the store."""

import pytest

from k8slite.lab.faults.effects import Killed
from k8slite.lab.faults.values import Platform
from k8slite.lab.faults.vocabulary import parse_step, write_step


def kill(at, target="raft-leader", kind="kill"):
    return parse_step({kind: {"target": target, "at": at}})


def test_all_spellings_give_the_same_fault():
    fault = kill("learner-catch-up")
    assert fault == kill({"moment": "learner-catch-up"}) == kill("moment=learner-catch-up")
    assert fault == parse_step(write_step(fault))
    assert (fault.label(), fault.effect) == ("kill raft-leader at learner-catch-up", Killed())


@pytest.mark.parametrize(
    ("at", "kind", "message"),
    [
        ("learner-catchup", "kill", "learner-catch-up"),
        ("snapshot", "kill", "snapshot-transfer"),
        ({"moment": "snapshot-transfer", "before": "sync"}, "kill", "only to a syscall"),
        ("snapshot-transfer", "io-error", "only to kill, pause and power-loss"),
    ],
)
def test_mistakes_are_explained(at, kind, message):
    with pytest.raises(ValueError, match=message):
        kill(at, kind=kind)


@pytest.mark.parametrize(
    ("kind", "target", "platform", "reason"),
    [
        ("kill", "raft-leader", Platform("simulation", 3), "without --simulate"),
        ("pause", "apiserver-1", Platform("processes", 0), "whose store is raftkv"),
        ("kill", "pod:default/a", Platform("processes", 3), "components or nodes"),
        ("power-loss", "raft-leader", Platform("processes", 3), "needs a simulated cluster"),
    ],
)
def test_a_cluster_that_cannot_hold_the_moment_refuses_it(kind, target, platform, reason):
    assert reason in kill("snapshot-transfer", target, kind).why_not(platform)
