"""Judges journals of real servers again. Each file in `recorded` is named after its bug."""

import lzma
from pathlib import Path

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import read_journal
from tests.accuracy.services.cases import BUGS, fixed, mistakes_of
from tests.accuracy.services.manifests import Service

RECORDED = sorted(Path(__file__).with_name("recorded").glob("*.jsonl.xz"))
UNTRACED = {"missedSigterm": "ignoredSigterm"}
"""These journals are of a kubelet that did not observe whether a server got SIGTERM."""


@pytest.mark.parametrize("path", RECORDED, ids=lambda path: path.name)
def test_the_verdict_names_the_bug_and_a_fix_that_changes_the_service(path):
    bug = BUGS[path.name.partition(".")[0]]
    with lzma.open(path) as file:
        verdict = judge(read_journal(file))
    (diagnosis,) = verdict.decisive.violation.diagnoses
    assert (verdict.result, diagnosis.cause) == ("fail", UNTRACED.get(bug.cause, bug.cause))
    broken = Service(**bug.settings)
    assert fixed(broken, [diagnosis.fix]) != broken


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
