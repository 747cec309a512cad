"""The check of a history of transactions: its result, its cause and its explanation."""

import pytest

from k8slite.lab import journal as r
from k8slite.lab.checkers import judge
from k8slite.lab.kits.history.transactions import unread
from k8slite.lab.kits.history.transactions.appends import AppendHistory
from k8slite.lab.kits.history.transactions.levels import LEVELS
from tests.k8slite.lab.kits.history.transactions.histories import calls_of, lines_of

RU, RC, SI, SESSION_SI, STRONG_SI, SERIALIZABLE, _, STRICT = LEVELS


def check(level, *transactions, in_turn=False):
    calls, checker = (
        calls_of(lines_of(*transactions, in_turn=in_turn)),
        AppendHistory(isolation=level),
    )
    assert checker.misfit(calls) == ""
    return checker.check_calls(calls)


@pytest.mark.parametrize(
    ("transactions", "level", "weaker", "kind", "words"),
    [
        (["x=7"], RU, None, "garbage-read", 'T1 found 7 in key "x", which nobody appended'),
        (["x+1", "x=11"], RU, None, "duplicate-elements", "T2 found 1 more than once"),
        (["x+1 y+2", "x+3 y+4", "x=13 y=42"], RU, None, "G0", "dirty write"),
        (["x+1 y+2", "x+3 y+4", "x=1 y=4"], RU, None, "G0", "dirty write"),
        (["x+1 y+2", "info: x+3 y+4", "x=13 y=42"], RC, RU, "G1c", "circular"),
        (["fail: x+1", "x=1"], RC, RU, "G1a", "though T1, which appended it, failed"),
        (["x+1 x+2", "x=1"], RC, RU, "G1b", "after T1 appended 1 and before it appended 2"),
        (["x+1 y=2", "y+2 x=1"], RC, RU, "G1c", "circular information flow"),
        (["x+1", "x+2", "x=12", "x=2"], RC, RU, "incompatible-order", "T1 found 1 and T2 found 2"),
        (["x+1 x+2", "x=21"], RC, RU, "reordered-appends", "found 2 without 1 before it"),
        (["x=1 x+1"], RC, RU, "future-read", "before it appended that itself"),
        (["x= x+1", "x= x+2"], SI, RC, "lost-update", "so did T2, and both appended to it"),
        (["x= x+1", "x+2", "x=21"], SI, RC, "G-single", "lost update"),
        (["x+1 y+2", "x=1 y="], SI, RC, "G-single", "read skew"),
        (["info: x+1 y+2", "x=1 y="], SI, RC, "G-single", "read skew"),
        (["x+1 x="], SI, RC, "internal", "does not end with its own appends"),
        (["x+1", "y+2", "x=1 y=", "x= y=2"], SI, RC, "G-nonadjacent", "long fork"),
        (["x= y+1 z+2", "y= x+3 z+4"], SI, RC, "G-SI", "write conflict"),
        (["x= y+1", "y= x+2"], SERIALIZABLE, STRONG_SI, "G2-item", "write skew"),
    ],
)
def test_an_anomaly_fails_from_its_level_on(transactions, level, weaker, kind, words):
    failed = check(level, *transactions)
    assert (failed.result, failed.violation.anomaly.kind) == ("fail", kind)
    assert words in failed.text
    assert weaker is None or check(weaker, *transactions).result == "pass"


def test_a_stale_read_breaks_only_the_levels_with_an_order():
    def broken(*transactions):
        return [name for name in LEVELS if check(name, *transactions, in_turn=True).violation]

    assert broken("x+1", "x=") == [STRONG_SI, STRICT]
    assert broken("x+1", "again: x=") == [name for name in LEVELS if name.startswith("str")]
    # Without an answer, the append may have come at any later time.
    assert broken("info: x+1", "again: x=", "x=1") == []
    failed = check(STRICT, "x+1", "x=", in_turn=True)
    assert failed.text.startswith("stale read (G-single-realtime)")
    assert "T1 ended before T2 began" in failed.violation.details


def test_real_time_gives_a_shorter_cycle_than_a_process():
    transactions = ("x+1", "again: y+1", "again: z+1", "again: x=")
    assert len(check(SESSION_SI, *transactions, in_turn=True).marks) == 4
    assert len(check(STRICT, *transactions, in_turn=True).marks) == 2


def test_the_shortest_cycle_is_told_edge_by_edge():
    failed = check(SERIALIZABLE, "a= b+1", "b= c+1", "c= a+1", "x= y+1", "y= x+2")
    assert failed.cause == "isolation"
    assert failed.remark == f"satisfies {STRONG_SI} and all weaker levels; has G2-item"
    assert list(failed.violation.details[2:]) == [
        'T1 read key "x" before T2 appended 2 to it',
        'T2 read key "y" before T1 appended 1 to it',
    ]
    assert [mark.invoked for mark in failed.marks] == [4, 5]


@pytest.mark.parametrize(
    ("transactions", "words"),
    [
        (["x+1", "x=1", *["fail: x+2"] * 30], "only 2 of 32 transactions committed"),
        (["info: x+1"], "only 0 of 1 transactions committed"),
        (["x+1", "x+2", "y="], "only 0 of 3 committed transactions conflicted"),
        (["x+1", "x=1", *["y="] * 30], "only 0 of 32 committed transactions conflicted"),
    ],
)
def test_a_history_that_shows_almost_nothing_is_inconclusive(transactions, words):
    found = check(SERIALIZABLE, *transactions)
    assert (found.result, found.cause) == ("inconclusive", "untested")
    assert words in found.text


def test_a_search_that_gives_up_is_inconclusive(monkeypatch):
    monkeypatch.setattr(unread, "EFFORT_MAX", 0)
    found = check(SI, "x= y+1 z+2", "y= x+3 z+4")
    assert (found.result, "gave up" in found.text) == ("inconclusive", True)
    assert found.remark.startswith(f"satisfies {RC} and all weaker levels; undecided: {SI}")


@pytest.mark.parametrize(
    ("asked", "answered", "words"),
    [
        (3, 3, "a transaction is a list"),
        ([["w", 1, 2]], [["w", 1, 2]], 'not ["w", 1, 2]'),
        ([["append", 1, True]], [["append", 1, True]], "with integers or strings"),
        ([["r", 1, None]], None, "must repeat the transaction's operations"),
        ([["r", 1, None]], [["r", 1, 5]], "is not a valid answer to"),
        ([["r", 1, None]], [["r", 2, []]], "is not a valid answer to"),
        ([["r", 1, None]], [["r", 1, [[]]]], "is not a valid answer to"),
        ([["append", 1, 2]] * 2, [["append", 1, 2]] * 2, "a different element"),
    ],
)
def test_what_is_no_history_of_lists_is_named(asked, answered, words):
    line = {"process": 0, "type": "invoke", "f": "txn", "value": asked}
    assert words in AppendHistory().misfit(
        calls_of([line, {**line, "type": "ok", "value": answered}])
    )


def test_an_element_of_a_failed_transaction_may_be_tried_again():
    assert check(STRICT, "fail: x+1", "x+1", "x=1", in_turn=True).result == "pass"


@pytest.mark.parametrize(("load_ended", "result"), [(21.5, "fail"), (99.0, "pass")])
def test_only_a_final_read_shows_that_an_append_is_lost(load_ended, result):
    lines = lines_of(*(f"x+{n}" for n in range(1, 10)), "x=1234", "x=1234", "x=1234", in_turn=True)
    calls = calls_of({**line, "time": n * 10**9} for n, line in enumerate(lines))
    load = AppendHistory(isolation=RC).named_in(r.LoadStarted(0.0, "append", "append", app="db"))
    records = [r.Run(always=False), load, *calls, r.LoadEnded(load_ended, "append"), r.End(99.0)]
    found = judge(r.Journal(records)).check("append")
    assert found.result == result
    if result == "fail":
        assert found.cause == "lost"
        assert found.text.startswith("db lost 5 acknowledged appends")
    else:
        assert "the last reads lack 5 of the appends" in found.remark
