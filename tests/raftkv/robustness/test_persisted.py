"""The validators get exactly the requests that the members have committed."""

import msgpack
import pytest

from raftkv.raft.messages import NORMAL, Entry
from tests.raftkv.robustness.persisted import committed_entries, effective_commands, merged


def entry(index, term=1, *commands):
    return Entry(index, term, NORMAL, msgpack.packb(commands))


def test_overwritten_and_uncommitted_entries_are_left_out():
    batches = [
        ((1, 0, 1), [entry(1), entry(2), entry(3)], None),
        ((2, 0, 2), [entry(2, 2), entry(3, 2)], None),
    ]
    assert list(committed_entries(batches)) == [entry(1), entry(2, 2)]


@pytest.mark.parametrize(("term", "committed"), [(1, [entry(1), entry(2)]), (2, [entry(1)])])
def test_a_snapshot_commits_only_a_log_that_has_its_last_entry(term, committed):
    batches = [((1, 0, 1), [entry(1), entry(2)], None), ((2, 0, 2), [], (2, term, (1,), ()))]
    assert list(committed_entries(batches)) == committed


def test_logs_must_agree_and_leave_no_gap():
    assert merged([[entry(1), entry(3)], [entry(2)]]) == [entry(1), entry(2), entry(3)]
    with pytest.raises(AssertionError, match="differ at 1"):
        merged([[entry(1)], [entry(1, 2)]])
    with pytest.raises(AssertionError, match=r"entries \[2\]"):
        merged([[entry(1), entry(3)]])


def test_a_session_applies_each_write_once_and_none_below_its_floor():
    def once(session, serial, floor):
        return ["once", session, serial, floor, ["compact", serial]]

    commands = [["session_open", 7], once(7, 2, 2), once(7, 2, 2), once(7, 1, 1), once(8, 3, 3)]
    assert list(effective_commands([entry(1, 1, *commands)])) == [commands[0], ["compact", 2]]
