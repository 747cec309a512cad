"""A fault counts as part of an upgrade only if different versions were running when it began."""

import pytest

from k8slite.lab.journal import Readiness
from k8slite.lab.journal.component_records import ProgramSeen
from k8slite.lab.journal.verdict import Result
from tests.k8slite.lab.checkers.test_overlap import SAMPLE_FAULTS, kill
from tests.k8slite.lab.journals import judged


def runs(t, number, version):
    name = f"raftkv-{number}"
    return [Readiness(t, "component", name, "ready"), ProgramSeen(t, name, "etcd", version)]


OLD = [*runs(0, 1, "3.6.1"), *runs(0, 2, "3.6.1")]
SERVER = ProgramSeen(0, "apiserver-1", "kube-apiserver", "1.34.3")
DOWN = Readiness(4, "component", "raftkv-2", "unready", "crashed")


def verdict_of(*records):
    return judged(
        *OLD,
        SERVER,
        *records,
        drop=lambda record: isinstance(record, SAMPLE_FAULTS),
        expect=[{"mixedVersions": {}}],
    )


@pytest.mark.parametrize(
    ("records", "result"),
    [
        ([*runs(3, 1, "3.7.1"), *kill(5, 6)], Result.PASS),
        ([*kill(2, 6), *runs(3, 1, "3.7.1")], Result.INCONCLUSIVE),
        ([*runs(3, 1, "3.7.1"), *runs(4, 2, "3.7.1"), *kill(5, 6)], Result.INCONCLUSIVE),
        ([*runs(3, 1, "3.7.1"), DOWN, *kill(5, 6)], Result.INCONCLUSIVE),
        (runs(3, 1, "3.7.1"), Result.INCONCLUSIVE),
    ],
    ids=["between", "too early", "too late", "the old member is down", "no fault"],
)
def test_only_a_fault_between_two_running_versions_passes(records, result):
    verdict = verdict_of(*records)
    (check,) = (check for check in verdict.checks if check.name == "mixedVersions")
    assert check.result is result
    assert verdict.programs == "Kubernetes 1.34.3 with etcd 3.6.1 and 3.7.1"
