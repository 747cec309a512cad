"""A check covers every load and key, and trusts a journal exactly as far as it is intact."""

from unittest.mock import Mock

import pytest

from k8slite.lab import journal as j
from k8slite.lab.checkers import judge
from k8slite.lab.checkers.control_plane import check_consistency, linearizable
from k8slite.lab.checkers.loads import HELD_BACK_REMEDY
from k8slite.lab.journal.fault_records import StepStarted
from k8slite.lab.journal.verdict import Cause
from tests.k8slite.lab.checkers.test_verdict_evidence import checked, down, load, measured, writes
from tests.k8slite.lab.checkers.test_verdicts import (
    DAMAGE,
    END,
    PUTS,
    RECOVERY,
    STEPS,
    listing,
    op,
    watched,
)

CUT = j.Damage(9, "cut short", cut=True)
SOUND = [*PUTS, listing(4), *watched(2, 3, 4)]


def of_store(*records):
    return [each._replace(load="store") for each in records]


def test_the_evidence_of_all_loads_counts():
    first = op(0, "put", "v", 0, "fail"), listing(), j.WatchStarted(0, "api", 0, 1)
    checks = check_consistency(j.Journal([RECOVERY, *first, *of_store(*SOUND), END]))
    assert [(each.result, each.measurements[0].value) for each in checks] == [("pass", 3)] * 3


@pytest.mark.parametrize(
    ("kind", "records"),
    [
        ("linearizable", [*PUTS, op(5, "get", "v2", 2)]),
        ("watches", [*PUTS, *watched(2, 4)]),
        ("writes", [*PUTS, listing(3)]),
    ],
)
def test_a_violation_fails_in_whichever_load_it_is(kind, records):
    assert checked(kind, *SOUND, *of_store(*records), END).result == "fail"
    assert checked(kind, *records, *of_store(*SOUND), END).result == "fail"


def test_a_watcher_must_reach_the_newest_revision_of_any_key():
    final = j.Listing(11, 12, "api", 9, [("k", "v4", 4), ("z", "v5", 5)])
    assert checked("watches", *PUTS, final, *watched(2, 3, 4), END).result == "fail"


def test_changes_are_ordered_by_revision_however_they_were_seen():
    assert checked("watches", *PUTS[1:], listing(4), *watched(2, 3, 4), END).result == "pass"


def test_only_an_acknowledged_write_can_be_lost_and_its_loss_counts_from_its_answer():
    refused = op(1, "cas", "x", 3, rejected=True)
    assert checked("writes", refused, op(2, "put", "v", 0), listing()).result == "inconclusive"
    check = checked("writes", PUTS[0], listing())
    assert (check.violation.t, measured(check)[1]) == (2.5, "lost 1 (limit 0)")


@pytest.mark.parametrize("damage", [[], [DAMAGE]])
def test_a_missing_record_is_a_finding_only_in_an_undamaged_journal(damage, monkeypatch):
    monkeypatch.setattr(linearizable, "anomalies", anomalies := Mock(return_value=[]))
    records = [*PUTS, listing(4), *watched(2, 3), END, *damage]
    checked("linearizable", *records)
    assert anomalies.call_args.kwargs == {"complete": not damage}
    assert checked("watches", *records).result == ("pass" if damage else "fail")


def test_a_last_line_that_is_cut_short_excuses_no_failure():
    assert checked("watches", *PUTS, *watched(2, 4), CUT).result == "fail"
    assert checked("run", CUT).text.startswith("the journal is cut short")
    assert checked("run", CUT, DAMAGE).text == "line 1 of the journal is damaged (not JSON)"
    run = j.Run(always=False, expect=[{"command": "true"}])
    journal = j.Journal([run, STEPS, RECOVERY, j.Probe(11, 0, False), END, CUT])
    assert judge(journal).result == "fail"


def test_a_damaged_line_hides_nothing_that_the_other_lines_show():
    assert checked("healthy", down(11), END, DAMAGE).result == "fail"
    refused = writes(10, t=12, outcome="fail")
    assert checked("healthy", j.Health(11), *refused, END, DAMAGE).result == "fail"
    assert "cancelled" in checked("run", StepStarted(3, "s"), END, DAMAGE).text


def test_one_record_among_others_is_enough_to_explain_a_result():
    steps = StepStarted(3, "s"), j.Step(3, 4, "t"), j.Step(3, 4, "u", "failed")
    assert checked("run", *steps, END).caveat == ""
    unsent = j.Unsent(1, 2, "api"), j.Unsent(1, 2, "api", "no", "badClient")
    assert checked("load", *unsent).cause == Cause.BAD_CLIENT
    assert HELD_BACK_REMEDY in checked("load", *load(), *writes(1), *writes(1, held=1)).text
