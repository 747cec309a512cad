"""Judges journals of real servers again. Each file in `recorded` is named after its bug."""

import lzma
from pathlib import Path

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import read_journal
from tests.accuracy.services.cases import BUGS, mistakes_of

RECORDED = sorted(Path(__file__).with_name("recorded").glob("*.jsonl.xz"))
UNTRACED = {"missedSigterm": "ignoredSigterm"}
"""These journals are of a kubelet that did not observe whether a server got SIGTERM."""
ADVICE = {
    "containerExitedFirst": "make backend a sidecar",
    "droppedRequests": "finish open requests",
    "gracePeriod": "raise terminationGracePeriodSeconds",
    "missedSigterm": "`exec`",
    "multiAttach": "with shared storage",
    "noReconnect": "look up its name and connect again",
    "notListening": "add a readiness probe",
    "staleUpstream": "a Service with a cluster IP",
    "terminatingPod": "add a preStop sleep of 5s",
}


@pytest.mark.parametrize("path", RECORDED, ids=lambda path: path.name)
def test_the_verdict_names_the_bug_and_its_fix(path):
    bug = BUGS[path.name.partition(".")[0]]
    with lzma.open(path) as file:
        verdict = judge(read_journal(file))
    (diagnosis,) = verdict.decisive.violation.diagnoses
    assert (verdict.result, diagnosis.cause) == ("fail", UNTRACED.get(bug.cause, bug.cause))
    assert ADVICE[bug.cause] in diagnosis.fix
    # These journals record no workload, and a fix must not guess its target.
    assert not diagnosis.changes


@pytest.mark.parametrize(
    ("cause", "result", "causes", "mistakes"),
    [
        ("a", "fail", ["a"], []),
        ("a", "pass", [], ["wrong PASS"]),
        ("", "fail", ["a"], ["wrong FAIL"]),
        ("a", "fail", ["a", "b"], ["wrong cause"]),
        ("a", "fail", [], ["no cause"]),
        ("", "error", [], ["inconclusive"]),
    ],
)
def test_each_kind_of_disagreement_is_counted(cause, result, causes, mistakes):
    assert mistakes_of(cause, result, causes) == mistakes
