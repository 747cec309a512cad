"""The judge of a store's race rejects histories that real races produce only by luck."""

from __future__ import annotations

from math import inf

import pytest

from k8slite.apiserver.store.base import ANY, Batch, Change, Write
from k8slite.testing import store_history
from k8slite.testing.store_history import Commit, Recording, judge

FIRST = Change(b"a", b"1", 2)
SECOND = Change(b"b", b"2", 3)


@pytest.fixture(autouse=True)
def without_rivals(monkeypatch):
    monkeypatch.setattr(store_history, "CONTESTED_MIN", 0)


def recording_with(*batches):
    commits = [
        Commit(0, [Write(key, value, ANY)], {}, revision, revision + 0.5, revision)
        for key, value, revision in (FIRST, SECOND)
    ]
    return Recording(0, commits=commits, batches=list(batches))


def test_a_watch_may_repeat_changes_because_the_api_server_ignores_them():
    judge([recording_with(Batch(2, [FIRST]), Batch(3, [FIRST, SECOND]))], [FIRST, SECOND], 2, 3)


@pytest.mark.parametrize(
    "batches",
    [
        [Batch(3, [SECOND])],
        [Batch(3, [FIRST])],
        [Batch(3, [SECOND, FIRST])],
        [Batch(2, []), Batch(3, [FIRST, SECOND])],
    ],
)
def test_a_watch_must_report_every_change_before_its_revision_covers_it(batches):
    with pytest.raises(AssertionError, match="the watch of client 0"):
        judge([recording_with(*batches)], [FIRST, SECOND], 2, 3)


def test_an_acknowledged_commit_must_be_in_the_history():
    with pytest.raises(AssertionError, match="acknowledged and lost"):
        judge([recording_with()], [SECOND], 2, 3)


def test_a_cancelled_commit_is_applied_completely_or_not_at_all():
    writes = [Write(b"a", b"1", 0), Write(b"b", b"2", 0)]
    cancelled = [Recording(0, commits=[Commit(0, writes, {b"a": None, b"b": None}, 1.0, inf)])]
    judge(cancelled, [], 2, 2)
    judge(cancelled, [FIRST, Change(b"b", b"2", 2)], 2, 2)
    with pytest.raises(AssertionError, match="acknowledged and lost"):
        judge(cancelled, [FIRST], 2, 2)


def test_a_conflict_needs_a_change_that_explains_it():
    refused = Commit(0, [Write(b"a", b"1", 0)], {b"a": None}, 1.0, 2.0, is_conflict=True)
    with pytest.raises(AssertionError, match="Raise Changed only if"):
        judge([Recording(0, commits=[refused])], [], 2, 2)
