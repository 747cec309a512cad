"""Revisions prove an anomaly of k8slite's own store only if no unseen write explains it."""

import pytest

from k8slite.lab.checkers.changes import Changes, describe
from k8slite.lab.checkers.linearizability import anomalies
from k8slite.lab.journal import Journal, Listing, Op, Phase, WatchEvent


def op(sent, kind, value=None, revision=0, outcome="ok", end=None, key="k", **fields):
    return Op(0, sent, end or sent + 1, "x", kind, outcome, key, value, revision, **fields)


def seen(value, revision, key="k", load="x"):
    return WatchEvent(50, load, 0, revision, key, value)


A, B = op(1, "put", "a", 2), op(3, "put", "b", 3)
DELETE = op(3, "delete", None, 3)
REJECTED = op(7, "cas", "r", 9, expected=2, rejected=True)
INITIAL = Listing(0, 0, "x", 5, [("k", "i", 5)], True)
FINAL = [Phase(9, "recovery"), Listing(9, 10, "x", 2, [("k", "a", 2)])]
PLAIN = op(1, "put", "a")
LEGAL = {
    "a read during a write": [A, B, op(4, "get", "a", 2)],
    "a read during a slow write": [
        A,
        B._replace(end=9),
        op(5, "get", "a", 2),
        op(7, "get", "b", 3),
    ],
    "a slow read": [op(0, "get", "a", 2), A],
    "unanswered reads": [A, op(5, "get", outcome="unknown"), op(5, "get", "z", 2, "fail")],
    "a deletion": [A, DELETE, op(5, "get"), op(7, "cas", "c", 4)],
    "a deletion during a read": [A, op(2.5, "get", end=3), DELETE],
    "an unknown deletion": [
        A,
        op(6, "delete", outcome="unknown"),
        op(5, "get"),
        op(7, "cas", "c", 4),
    ],
    "a watched deletion": [A, seen(None, 3), op(5, "get")],
    "a late write": [op(0, "put", "u", outcome="unknown"), A, op(5, "get", "u", 3)],
    "a swap": [A, op(3, "cas", "c", 3, expected=2), REJECTED, op(9, "put", "d", 4)],
    "a rejection by an unknown write": [
        A,
        op(8, "put", "u", outcome="unknown"),
        op(9, "put", "v", outcome="unknown"),
        REJECTED,
    ],
    "a rejection by a concurrent write": [A, op(8, "put", "b", 3), REJECTED],
    "a rejected deletion of nothing": [A, DELETE, op(5, "delete", rejected=True), REJECTED],
    "an initial value": [INITIAL, op(1, "get", "i", 5)],
    "cleaning up": [A, *FINAL, seen("z", 3)],
    "other loads": [A, seen("z", 2, load="a"), seen("z", 2, load="z"), INITIAL._replace(load="z")],
    "no revisions": [
        INITIAL,
        op(0, "get", "i"),
        PLAIN,
        REJECTED,
        op(9, "get", "a"),
        op(11, "delete"),
        op(13, "get"),
    ],
}
ANOMALIES = {
    "a stale read": [A, B, op(5, "get", "a", 2)],
    "a stale read behind a slow call": [op(0, "get", "a", 2, end=4.5), A, B, op(5, "get", "a", 2)],
    "a read that goes back": [A, B._replace(end=99), op(5, "get", "b", 3), op(7, "get", "a", 2)],
    "an order across keys": [
        A,
        B._replace(end=99),
        op(5, "put", "c", 4, key="j"),
        op(7, "get", "a", 2),
    ],
    "a read from the future": [op(0, "get", "b", 3), B._replace(outcome="unknown", revision=0)],
    "a vanished key": [
        A,
        op(3, "delete", outcome="fail"),
        op(0, "delete", rejected=True),
        op(5, "get"),
    ],
    "a key that vanished early": [
        A,
        op(3, "get"),
        op(5, "delete", None, 3),
        op(7, "delete", outcome="unknown"),
    ],
    "a recreated key that is absent": [A, DELETE, op(5, "put", "c", 4), op(7, "get")],
    "a key that returns": [A, DELETE._replace(end=99), op(5, "get"), op(7, "get", "a", 2)],
    "two values": [A, *FINAL, seen("z", 2)],
    "two keys": [A, seen("a", 2, "j")],
    "a repeated write": [A, Listing(9, 9, "x", 3, [("k", "a", 3)])],
    "a failed write": [op(1, "put", "a", outcome="fail"), seen("a", 2)],
    "a rejected write": [REJECTED, seen("r", 2)],
    "an old revision": [INITIAL, A],
    "an unknown write with an old revision": [
        B,
        op(5, "put", "u", outcome="unknown"),
        seen("u", 2),
    ],
    "a lost update": [A, B, op(3, "cas", "c", 4, expected=2)],
    "a swap from the future": [A, op(3, "cas", "c", 4, expected=4)],
}
ANOMALIES_IF_COMPLETE = {
    "an invented value": [INITIAL, seen("z", 6)],
    "another key's value": [op(1, "put", "a", outcome="unknown"), seen("a", 2, "j")],
    "a second creation": [A, op(3, "cas", "c", 4)],
    "a swap of an unseen revision": [A, op(3, "cas", "c", 4, expected=3)],
    "a rejection": [
        A,
        op(3, "put", "f", outcome="fail"),
        op(3, "get", outcome="unknown"),
        REJECTED._replace(revision=0),
    ],
    "a rejection before its reason": [
        A,
        REJECTED,
        op(9, "put", "b", 3),
        op(9, "put", "u", outcome="unknown"),
    ],
    "a rejected creation": [A, DELETE, REJECTED._replace(expected=0)],
    "a rejected deletion": [A, op(3, "delete", rejected=True)],
    "a read behind a rejection": [A, B._replace(end=99), REJECTED, op(9, "get", "a", 2)],
    "a stale read without revisions": [PLAIN, op(3, "cas", "b"), op(5, "get", "a")],
    "a dirty read without revisions": [PLAIN._replace(outcome="fail"), op(5, "get", "a")],
}


@pytest.mark.parametrize("is_complete", [False, True])
def test_exactly_the_anomalies_that_the_journal_proves_are_found(is_complete):
    found = {
        name
        for name, records in (LEGAL | ANOMALIES | ANOMALIES_IF_COMPLETE).items()
        if [*anomalies(Changes(Journal(records), "x"), complete=is_complete)]
    }
    assert found == {*ANOMALIES, *(ANOMALIES_IF_COMPLETE if is_complete else ())}


@pytest.mark.parametrize(
    ("name", "cited"),
    [
        ("an order across keys", [1, 2, 3]),
        ("two keys", [0, 1]),
        ("a failed write", [0, 1]),
        ("a lost update", [1, 0, 2]),
        ("a dirty read without revisions", [1]),
    ],
)
def test_a_violation_cites_the_records_that_prove_it(name, cited):
    records = (ANOMALIES | ANOMALIES_IF_COMPLETE)[name]
    (violation,) = anomalies(Changes(Journal(records), "x"), complete=True)
    assert [*violation.details] == [describe(records[index]) for index in cited]
    assert violation.t == getattr(records[-1], "end", records[-1].t)
