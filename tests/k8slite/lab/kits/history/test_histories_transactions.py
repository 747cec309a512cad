"""A history of transactions fails from the weakest level that forbids its anomaly."""

from itertools import permutations

import pytest

from k8slite.lab.journal import End, HistoryDoubted, Journal, LoadEnded, LoadStarted, Phase, Run
from k8slite.lab.kits.history.transactions import unread
from k8slite.lab.kits.history.transactions.appends import Analysis, AppendHistory
from tests.k8slite.lab.kits.history.transactions.histories import calls_of, lines_of

LEVELS = [
    "read-uncommitted",
    "read-committed",
    "snapshot-isolation",
    "serializable",
    "strong-session-serializable",
    "strict-serializable",
]


def history(text):
    """Groups of transactions follow one another (;). Within a group, they overlap (|)."""
    lines = [
        line for group in text.split(";") for line in lines_of(*map(str.strip, group.split("|")))
    ]
    return [call._replace(t=call.invoked, end=call.completed) for call in calls_of(lines)]


WEAKEST_BROKEN = {
    None: [
        "x+1 x=1 x+2 x=12; x=12 x+3 x=123",
        "info: x+1; x=; x=1",
        "fail: x+1; x+1; x=1",
        "x+1 | x= | x=1",
        "x= y+1 | info: y= x+1",
        "x+1 | x+2; x=21",
    ],
    "read-uncommitted": ["x+1 y+1 | x+2 y+2; x=12 y=21", "x+1; x=11", "x+1; x=12"],
    "read-committed": [
        "x+1 x+2; x=21",
        "x=1 x+1",
        "x+1 | x+2 | x=1 | x=2",
        "fail: x+1 | x=1",
        "x+1 x+2 | x=1",
        "x+1 y=1 | y+1 x=1",
    ],
    "snapshot-isolation": [
        "x= x+1 | x= x+2",
        "x+1 y+1 | x=1 y=",
        "info: x+1 y+1 | x=1 y=",
        "x+1 | y+1 | x=1 y= | x= y=1",
        "x= y+1 z+1 | y= x+1 z+2",
        "x+1 x=",
    ],
    "serializable": ["x= y+1 | y= x+1", "x= y+1 | y= x+1; x=1 y=1"],
    "strong-session-serializable": [
        "x+1; x=",
        "x+1; info: y+1; x= y=1",
        "x+1; fail: y+1; x+2; x=21",
    ],
    "strict-serializable": ["x+1; y= | x=", "y= | x+1; y=; y=; x="],
}


@pytest.mark.parametrize("level", WEAKEST_BROKEN)
def test_an_anomaly_breaks_its_level_and_all_stronger_ones(level):
    for text in WEAKEST_BROKEN[level]:
        calls = history(text)
        broken = [
            name for name in LEVELS if AppendHistory(isolation=name).check_calls(calls).violation
        ]
        assert broken == (LEVELS[LEVELS.index(level) :] if level else []), text


@pytest.mark.parametrize(
    ("text", "records", "cause"),
    [
        ("x+1; x=", [], "lost"),
        ("x+1; x=1; x=", [], "lost"),
        ("x+1; x=; x=1", [], None),
        ("x+1; x=1 | x=", [], "diverged"),
        ("x+1; x= | x=1", [], "diverged"),
        ("x+1; x= | x=1", [Phase(4, "recovery")], None),
        ("x+1; x+2 | x=1", [], None),
        ("x+1; info: x+2; x+3; x=1", [], "lost"),
        ("x+1; info: x+2; x=1", [], None),
        ("info: x+1; x=1; x=", [], "lost"),
        ("info: x+1; x=1 | x=", [], None),
        ("info: x+1; x=1; x=1 | x=", [], "diverged"),
        ("x+1; x=", [Phase(3.5, "recovery")], None),
        ("x+1; x=", [HistoryDoubted(1, "append", "why")], None),
        ("x+1; x=", [HistoryDoubted(1, "b", "why"), LoadEnded(9, "a"), LoadEnded(9, "b")], "lost"),
    ],
)
def test_only_a_read_that_began_after_the_load_and_the_faults_shows_a_loss(text, records, cause):
    load = [LoadStarted(0, "append", "append", app="db"), LoadEnded(3, "append")]
    (check,) = AppendHistory().check(Journal([Run(), *load, *history(text), *records, End(99)]))
    assert (check.violation and check.cause) == cause


def test_the_lists_of_calls_with_different_keys_are_independent():
    calls = [
        call._replace(key=key)
        for call, key in zip(history("x+1; x=; x+1; x=1"), "abbb", strict=True)
    ]
    checker = AppendHistory(isolation="strict-serializable")
    assert (checker.misfit(calls), checker.check_calls(calls).result) == ("", "pass")


def test_an_answer_must_repeat_its_transaction():
    (call,) = history("x+1 y=")
    append, read = call.result
    answers = [None, [append], [append, read, read], [read, append], [["r", "x", 1], read]]
    answers += [
        [["append", *wrong], read] for wrong in (("x", 0), ("x", 2), ("w", 1), ("y", 1), ("x",))
    ]
    answers += [[append, ["r", "y", wrong]] for wrong in (1, "1", [True])]
    bad = [call._replace(result=answer) for answer in answers]
    requests = [
        None,
        [1],
        [["r", None, None]],
        [["w", "x", 1]],
        [["append", "x", None]],
        [[*read, 1]],
    ]
    bad += [call._replace(value=request, outcome="info") for request in requests]
    assert all(AppendHistory().misfit([wrong]) for wrong in bad)
    assert not AppendHistory().misfit([call._replace(result=[append, ["r", "y", None]])])


RING = "x= y+1 a+1 | y= z+1 a+2 b+1 | z= x+1"
KINDS = {
    "x+1 y+1 | x+2 y+2 | x=12 y=21": ["G0"],
    "x+1 y+1 z=1 | x+2 y+2 z+1 w=1 | w+1 v+1 | x=12 y=21": ["G0", "G1c"],
    "x+1 y+1 | x+2 z+1 u=1 | z+2 y+2 u+1 | x=12 z=12 y=21": ["G0", "G1c"],
    "info: x+1 y+1 | x+2 y+2 | x=12 y=21": ["G1c"],
    "fail: x+1 | x=1": ["G1a"],
    "x+1 y=1 | y+1 z=1 | z+1 x=1": ["G1c"],
    "x+1 y+1 | x=1 y=": ["G-single"],
    "x+1 y+1 z+1 | x=1 y= z+2": ["G-single"],
    "x+1 | y+1 | x=1 y= | x= y=1": ["G-nonadjacent"],
    "x= x+1 | x= x+2 | x=12": ["lost-update", "G-single"],
    RING: ["G2-item"],
    f"{RING} b+2": ["G-SI", "G2-item"],
    "x= y+1 a+1 | y= z+1 b+1 | z= w+1 a+2 | w= x+1 b+2": ["G2-item"],
    "x= y+1 a+1 | y= z+1 | z= w+1 a+2 | w= x+1": ["G2-item"],
}


@pytest.mark.parametrize(("text", "kinds"), KINDS.items())
def test_the_anomalies_of_overlapping_transactions_do_not_depend_on_their_order(text, kinds):
    orders = [*permutations(text.split("|"))]
    for order in orders[:: len(orders) // 6 + 1]:
        assert [kind.term for kind in Analysis(history("|".join(order))).kinds] == kinds


@pytest.mark.parametrize("limit", ["EFFORT_MAX", "PAIRS_MAX"])
def test_a_search_that_gives_up_leaves_only_snapshot_isolation_undecided(monkeypatch, limit):
    monkeypatch.setattr(unread, limit, 1)
    calls = history(f"{RING} b+2")
    results = [AppendHistory(isolation=level).check_calls(calls).result for level in LEVELS[1:4]]
    assert results == ["pass", "inconclusive", "fail"]


def test_only_appends_that_were_acknowledged_before_the_last_read_are_missing():
    calls = history("x=; x+1; x+2; info: x+3; x+4 | x=1")
    assert Analysis(calls).lists.missing == [2]


@pytest.mark.parametrize(
    ("text", "result"),
    [
        ("x+1; x=1", "pass"),
        ("x+1; y=", "inconclusive"),
        ("x+1; x=1" + "; fail: y=" * 17, "pass"),
        ("x+1; x=1" + "; fail: y=" * 18, "inconclusive"),
        ("x+1; x+2; x+3; x=123" + "; y=" * 20, "inconclusive"),
        ("x+1; x+2; x+3; x+4; x=1234" + "; y=" * 20, "pass"),
        ("x+1; x=" + "; y=" * 20, "pass"),
    ],
)
def test_a_history_passes_only_if_enough_transactions_commit_and_conflict(text, result):
    assert AppendHistory().check_calls(history(text)).result == result


def test_every_lost_append_is_marked():
    check = AppendHistory(final_from=0).check_calls(history("x+1; x+2; x+3; x=1"))
    assert [(mark.invoked, mark.label) for mark in check.marks] == [(3, "lost"), (5, "lost")]


def test_reads_that_contradict_each_other_imply_no_order_of_writes():
    calls = history("x+1 y+1 | x+2 y+2 | x=1 | x=2 | y=21")
    assert not AppendHistory(isolation="read-uncommitted").check_calls(calls).violation
