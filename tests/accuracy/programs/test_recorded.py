"""Judges journals of third-party programs again, and compares the verdicts with their truth."""

import json
import lzma

import pytest

from tests.accuracy.programs.catalog import PROGRAMS
from tests.accuracy.programs.runs import RECORDED
from tests.accuracy.programs.scoring import judged_again, score
from tests.accuracy.programs.truth import Truth


@pytest.mark.parametrize("path", sorted(RECORDED.glob("*.json")), ids=lambda path: path.stem)
def test_the_verdict_agrees_with_the_programs_log_and_prints_the_tested_fix(path):
    known = json.loads(path.read_text())
    with lzma.open(path.with_suffix(".jsonl.xz")) as file:
        answer = judged_again(file)
    assert score(PROGRAMS[known["program"]], Truth(**known["truth"]), answer) == "right", answer


def test_giving_up_early_does_not_hide_work_before_a_slow_election():
    with lzma.open(RECORDED / "npm-slow-api-two-bugs.jsonl.xz") as file:
        assert judged_again(file).fixes.keys() == {"givesUpEarly", "workWithoutLease"}
