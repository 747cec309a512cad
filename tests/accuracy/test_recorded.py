"""Judges journals of `make accuracy` again, and compares the verdicts with the recorded truth.

To add a run, copy its truth.json to recorded/NAME.json, and its journal to NAME.jsonl.xz.
"""

import json
import lzma
from pathlib import Path

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import read_journal
from tests.accuracy.cases import Case
from tests.accuracy.scoring import score
from tests.accuracy.truth import Truth

RECORDED = sorted(Path(__file__).with_name("recorded").glob("*.json"))


def read(path):
    known = json.loads(path.read_text())
    with lzma.open(path.with_suffix(".jsonl.xz")) as file:
        return Case(*known["case"]), Truth(*known["truth"]), judge(read_journal(file))


@pytest.mark.parametrize("path", RECORDED, ids=lambda path: path.stem)
def test_the_verdict_agrees_with_the_programs_own_record(path):
    assert score(*read(path)).mistakes == []


def test_each_kind_of_disagreement_is_counted():
    case, truth, verdict = read(next(path for path in RECORDED if "keeps-working" in path.stem))
    other = truth._replace(result="pass", overlap=truth.overlap + 2)
    mistakes = score(case._replace(cause="idleLeader"), other, verdict).mistakes
    assert mistakes == ["wrong FAIL", "wrong cause", "wrong duration"]
