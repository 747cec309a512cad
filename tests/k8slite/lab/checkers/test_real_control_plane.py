"""Verdicts about the real etcd and Kubernetes."""

from types import SimpleNamespace

import pytest

from k8slite.lab import journal as j
from k8slite.lab.checkers import judge
from k8slite.lab.checkers.control_plane.checksums import Checksums
from k8slite.lab.checkers.control_plane.programs import PROGRAMS
from k8slite.lab.journal.verdict import Subject
from k8slite.lab.runner.observers.components import Components

REAL = "Kubernetes 1.34.3 with etcd 3.7.1"


@pytest.mark.parametrize(
    ("second", "result"),
    [
        ({}, "pass"),
        ({"digest": 6}, "fail"),
        ({"digest": 6, "compacted": 0}, "inconclusive"),
        ({"digest": 6, "revision": 12}, "inconclusive"),
        ({"next": 11}, "inconclusive"),  # it is from before the end of the run
    ],
)
def test_hashes_of_etcd_are_compared_only_over_the_same_history(second, result):
    first = {"revision": 8, "compacted": 4, "digest": 7, "next": 12}
    status = {"raft_applied": 1, "revision": 11}
    rows = {
        name: {"role": "raftkv", "state": "running", "status": status | {"hash": hashed}}
        for name, hashed in (("raftkv-1", first), ("raftkv-2", first | second))
    }
    records = [j.Run(about={PROGRAMS: REAL}), *(j.Member(1, name, "follower") for name in rows)]
    records.append(j.Phase(10, "recovery"))
    observer = Components(SimpleNamespace(now=lambda: 11.0, write=records.append))
    assert observer.saw_checksums({"components": rows}) == (result != "inconclusive")
    assert Checksums().check(j.Journal(records)).result == result


def test_a_verdict_names_the_real_programs():
    verdict = judge(j.Journal([j.Run(about={PROGRAMS: REAL})]))
    assert verdict.name_of(Subject.CONTROL_PLANE) == REAL
    assert verdict.name_of(Subject.APPLICATION) == "the application"
