"""Checks the yardstick itself: the truth in a log, and the score of a verdict."""

import pytest

from tests.accuracy.programs.catalog import PROGRAMS
from tests.accuracy.programs.logs import Event
from tests.accuracy.programs.scoring import Answer, score
from tests.accuracy.programs.truth import Truth, truth_of

PASSING = Truth("pass", {})
LATE = Truth("fail", {"stopsLate": 3})
TESTED_FIXES = dict(PROGRAMS["python"].advice)


def truth_after(log, test):
    """Judge a log in which pod `a` renewed a 9-second Lease at 1 s, and then worked."""
    lines = [line.split() for line in f"0 a started, 1 a renewed, 2 a working, {log}".split(",")]
    events = [Event(float(t), pod, kind) for t, pod, kind in lines]
    return truth_of(events, test, 9, events[-1].t)


@pytest.mark.parametrize(
    ("test", "log", "result", "causes"),
    [
        ("renewal", "9 a working, 12 b renewed, 13 b working", "pass", {}),
        ("renewal", "13 a working", "fail", {"stopsLate": 3}),
        ("renewal", "10.2 a working", "unknown", {"stopsLate": 0.2}),
        ("rollout", "3 a released, 5 a working", "fail", {"releasesEarly": 2}),
        ("partition", "12 b renewed, 13 a released", "fail", {"releasesOthersLease": 8}),
        ("crash", "3 b started, 5 b working", "fail", {"workWithoutLease": 2}),
        ("crash", "25 b renewed", "fail", {"standbyIdle": 5}),
        ("crash", "3 b asked, 25 c renewed", "fail", {"standbyIdle": 5, "standbyQuit": 3}),
        ("crash", "3 b asked, 24 b asked, 25 b renewed", "fail", {"standbyIdle": 5}),
        ("crash", "3 b asked, 12 c renewed, 25 c renewed", "pass", {}),
        ("control-plane", "25 b renewed", "pass", {}),
        ("freeze", "12 b renewed, 13 a working, 21 a working", "pass", {}),
        ("freeze", "12 b renewed, 13 a working, 24 a working", "fail", {"keepsWorking": 2}),
    ],
)
def test_the_truth_names_each_broken_rule(test, log, result, causes):
    assert truth_after(log, test) == Truth(result, causes)


@pytest.mark.parametrize(
    ("program", "truth", "answer", "outcome"),
    [
        ("python", LATE, Answer("fail", TESTED_FIXES), "right"),
        ("python", LATE, Answer("pass", {}), "wrong PASS"),
        ("python", PASSING, Answer("fail", TESTED_FIXES), "wrong FAIL"),
        ("python", LATE, Answer("fail", {}), "wrong cause"),
        ("python", LATE, Answer("fail", {**TESTED_FIXES, "earlyTakeover": ""}), "wrong cause"),
        ("python", PASSING, Answer("inconclusive", {"standbyIdle": ""}), "wrong cause"),
        ("python", PASSING, Answer("inconclusive", {}), "inconclusive"),
        ("python", LATE, Answer("fail", {"stopsLate": "try harder"}), "untested advice"),
        ("python-fixed", LATE, Answer("fail", TESTED_FIXES), "fix failed"),
    ],
)
def test_each_kind_of_disagreement_has_its_score(program, truth, answer, outcome):
    assert score(PROGRAMS[program], truth, answer) == outcome
