"""Verdicts about the real etcd and Kubernetes."""

import random
from types import SimpleNamespace

import pytest

from k8slite.cluster.upstream.etcd_status import revision_to_hash
from k8slite.cluster.upstream.monitors import HASHES_KEPT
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
        ([{}], "pass"),
        ([{}, {"digest": 6, "revision": 16}], "pass"),
        ([{"digest": 6}], "fail"),
        ([{"digest": 6, "compacted": 0}], "inconclusive"),
        ([{"digest": 6, "revision": 16}], "inconclusive"),
        ([{"revision": 8}], "inconclusive"),  # it is from before the end of the run
    ],
)
def test_hashes_of_etcd_are_compared_only_over_the_same_history(second, result):
    first = {"revision": 12, "compacted": 4, "digest": 7}
    hashes = {
        "raftkv-1": [first | {"revision": 8}, first],
        "raftkv-2": [first | each for each in second],
    }
    status = {"raft_applied": 1, "revision": 11}
    rows = {
        name: {"role": "raftkv", "state": "running", "status": status | {"hashes": hashed}}
        for name, hashed in hashes.items()
    }
    records = [j.Run(about={PROGRAMS: REAL}), *(j.Member(1, name, "follower") for name in rows)]
    records.append(j.Phase(10, "recovery"))
    observer = Components(SimpleNamespace(now=lambda: 11.0, write=records.append))
    assert observer.saw_checksums({"components": rows}) == (result != "inconclusive")
    assert Checksums().check(j.Journal(records)).result == result


@pytest.mark.parametrize("writes_per_look", [1, 5, 40, 5000])
def test_members_that_look_at_different_moments_hash_a_common_revision(writes_per_look):
    rng = random.Random(writes_per_look)

    def hashed_by_a_member():
        hashed = [1001]
        for look in range(1, HASHES_KEPT + 1):
            current = 1001 + look * writes_per_look + rng.randrange(writes_per_look)
            hashed.append(revision_to_hash(hashed[-1], current))
            assert hashed[-2] < hashed[-1] <= current
        return set(hashed[1:])

    for _ in range(100):
        assert set.intersection(*(hashed_by_a_member() for _ in range(5)))


def test_a_verdict_names_the_real_programs():
    verdict = judge(j.Journal([j.Run(about={PROGRAMS: REAL})]))
    assert verdict.name_of(Subject.CONTROL_PLANE) == REAL
    assert verdict.name_of(Subject.APPLICATION) == "the application"
