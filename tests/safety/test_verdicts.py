"""A proven violation always fails a run, and what could not be seen never passes."""

from itertools import combinations

import pytest

from k8slite.lab import journal as j
from k8slite.lab.checkers.table import CHECKERS
from k8slite.lab.journal.verdict import Check, Measurement, Result, Verdict, Violation
from tests.k8slite.lab.journals import judged

RECOVERY, END, DAMAGE = j.Phase(10, "recovery"), j.End(20), j.Damage(1, "not JSON")
SAFETY = ("writes", "linearizable", "watches", "leaders", "leases", "checksums")


def result(kind, *records):
    return CHECKERS[kind]().check(j.Journal([j.Run(), RECOVERY, *records])).result


@pytest.mark.parametrize("doubt", [j.Health(0.0, ("node-1 is not ready",)), DAMAGE])
def test_doubts_about_a_run_never_excuse_a_safety_violation(doubt, monkeypatch):
    for kind in (*SAFETY, "healthy"):
        monkeypatch.setattr(
            CHECKERS[kind], "check", lambda c, _: c.conclude("", [Violation(3, "x")])
        )
    verdict = judged(doubt)
    assert {verdict.check(kind).result for kind in SAFETY} == {"fail"}
    assert (verdict.exit_code, verdict.check("healthy").result) == (1, "inconclusive")


@pytest.mark.parametrize(
    ("check", "expected"),
    [
        (lambda c, _: c.conclude("", [Violation(3, "x")], doubt="unsure"), "fail"),
        (lambda c, _: c.conclude("", [], [Measurement("lost", 1, limit=0)]), "fail"),
        (lambda c, _: c.conclude("", [], [Measurement("lost", float("nan"))]), "inconclusive"),
        (lambda c, _: 1 / 0, "error"),
        (lambda c, _: True, "error"),
    ],
)
def test_a_checker_cannot_pass_by_mistake(check, expected, monkeypatch):
    monkeypatch.setattr(CHECKERS["writes"], "check", check)
    assert judged().result == expected


def test_the_gravest_result_decides():
    for graver, milder in combinations(("fail", "inconclusive", "pass", "skipped"), 2):
        assert Verdict("", [Check("", Result(r), "") for r in (milder, graver)]).result == graver
    assert Verdict("", [Check("", Result.SKIPPED, "")]).result == "inconclusive"


@pytest.mark.parametrize("kind", [*SAFETY, "healthy"])
def test_no_check_passes_without_evidence(kind):
    assert result(kind, *(j.Member(1, name, "follower") for name in "ab"), END) == "inconclusive"


@pytest.mark.parametrize("record", [j.Member, j.RoleChanged])
def test_two_leaders_of_one_term_fail_however_they_were_seen(record):
    seen = record(1, "a", "leader", 2), record(2, "c", "leader", 3)
    assert result("leaders", *seen, record(3, "b", "leader", 2)) == "fail"
    assert result("leaders", *seen, record(3, "b", "pre-candidate", 2)) == "pass"


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        ([j.Checksum(11, "b", 5, 3, 7)], "pass"),
        ([j.Checksum(11, "b", 6, 3, 8)], "fail"),
        ([j.Checksum(11, "b", 5, 2, 7)], "fail"),
        ([j.Checksum(11, "b", 6, 4, 8)], "inconclusive"),
        ([j.Checksum(9, "b", 5, 3, 7)], "inconclusive"),
        ([j.Checksum(11, "b", 5, 3, 7), j.Member(1, "c", "follower")], "inconclusive"),
        ([j.Checksum(11, "b", 5, 3, 7), j.Member(1, "c", "down")], "pass"),
    ],
)
def test_every_running_member_must_have_the_same_data_after_the_recovery(others, expected):
    seen = j.Checksum(11, "a", 5, 3, 7), j.Member(1, "b", "follower")
    assert result("checksums", *seen, *others) == expected


@pytest.mark.parametrize(("holder", "term"), [("b", 2), ("a", 2), ("", 1)])
def test_a_write_after_the_end_of_its_lease_term_fails(holder, term):
    held = (
        j.LeaseHeld(2, "l", "a", 3, transitions=1),
        j.LeaseHeld(1, "l", holder, 8, transitions=term),
    )
    assert result("leases", *held, j.LeaseWrite(0, "l", "a", 9, 1)) == "fail"
    assert result("leases", *held, j.LeaseWrite(5, "l", "a", 7, 1)) == "pass"


@pytest.mark.parametrize(
    ("fault", "t", "expected"),
    [("skew", 4, "pass"), ("skew", 6, "fail"), ("kill", 4, "fail"), ("stop", 4, "fail")],
)
def test_only_an_earlier_clock_skew_excuses_an_early_takeover(fault, t, expected):
    taken = j.LeaseHeld(5, "l", "b", 8, early=1.1)
    assert result("leases", taken, j.FaultStarted(t, 1, fault, "")) == expected


def op(t, kind, value, revision, outcome="ok", **fields):
    return j.Op(t, t, t + 0.5, "api", kind, outcome, "k", value, revision, **fields)


def listing(*revisions, t=11):
    return j.Listing(t, t + 0.5, "api", 9, [("k", f"v{each}", each) for each in revisions])


PUTS = [op(revision, "put", f"v{revision}", revision) for revision in (2, 3, 4)]


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([listing(4)], "pass"),
        ([listing(3)], "fail"),
        ([listing()], "fail"),
        ([listing(4, t=9)], "inconclusive"),
        ([listing(4), op(12, "put", "v10", 10)], "pass"),
        ([listing(4), op(5, "put", "other", 3)], "fail"),
        ([listing(5), op(5, "cas", "v5", 5, expected=3)], "fail"),
        ([listing(5), op(5, "cas", "v5", 5, expected=4)], "pass"),
        ([listing(), op(5, "delete", None, 5)], "pass"),
        ([listing(), op(5, "delete", None, 0, "unknown")], "pass"),
        ([listing(), op(5, "delete", None, 0, "fail")], "fail"),
        ([listing(), op(1, "delete", None, 1)], "fail"),
        ([listing(), op(12, "delete", None, 10)], "fail"),
        ([listing(), op(12, "delete", None, 0, "unknown")], "fail"),
        ([listing(4), op(5, "delete", None, 5)], "fail"),
    ],
)
def test_only_a_later_write_may_replace_an_acknowledged_write(records, expected):
    assert result("writes", *PUTS, *records, END) == expected


@pytest.mark.parametrize(("t", "revision"), [(3.7, 2), (2.7, 4), (5, 8)])
def test_a_stale_future_or_invented_read_is_not_linearizable(t, revision):
    assert result("linearizable", *PUTS, op(t, "get", f"v{revision}", revision), END) == "fail"


@pytest.mark.parametrize("received", ["234", "34", "24", "23", "2334", "324", "2344", ""])
def test_each_watcher_must_receive_every_change_once_and_in_order(received):
    records = [*PUTS, listing(4), END]
    for watcher, revisions in enumerate(("234", received, "234")):
        records.append(j.WatchStarted(0, "api", watcher, 1))
        records += [j.WatchEvent(5, "api", watcher, int(r), "k", f"v{r}") for r in revisions]
    assert result("watches", *records) == ("pass" if received == "234" else "fail")


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([j.Health(9), j.Health(11, ("down",))], "fail"),
        ([j.Health(11), j.Health(14.5, ("down",)), j.Health(19, ("down",))], "fail"),
        ([j.Health(11), j.Health(15.5, ("down",))], "pass"),
        ([j.Health(11), j.Health(12, ("down",)), j.Health(13)], "pass"),
        ([j.Health(11), *PUTS, *[op(12, "put", "v", 0, "fail")] * 10], "fail"),
        ([j.Health(11), *[op(12, "put", "v", 0, "fail")] * 9], "pass"),
    ],
)
def test_a_cluster_must_stay_healthy_and_accept_writes_after_healing(records, expected):
    assert result("healthy", *records, END) == expected
