"""A proven violation always fails a run, and what could not be seen never passes."""

import sys
from itertools import combinations
from unittest.mock import Mock

import pytest

from k8slite.lab import journal as j
from k8slite.lab.checkers import judge, verdicts
from k8slite.lab.checkers.control_plane import linearizable
from k8slite.lab.checkers.control_plane.programs import PROGRAMS
from k8slite.lab.checkers.run.faults import unless_injector_failed
from k8slite.lab.checkers.starvation import unless_starved
from k8slite.lab.checkers.table import CHECKERS
from k8slite.lab.journal.records import INJECTOR_TROUBLE
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result, Verdict, Violation
from tests.k8slite.lab.journals import judged, troubles

RECOVERY, END, DAMAGE = j.Phase(10, "recovery"), j.End(20), j.Damage(1, "not JSON")
STARVED = j.ProcessorTime(0, 20, "cluster", ran=1, waited=100, longest=10)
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


@pytest.mark.parametrize("kind", SAFETY)
@pytest.mark.parametrize("excuse", [STARVED, j.FaultEvidence(1, 1, INJECTOR_TROUBLE)])
def test_neither_a_busy_machine_nor_a_failed_injector_excuses_a_safety_violation(kind, excuse):
    journal = j.Journal([j.Run(), excuse, END])
    for checker in (CHECKERS[kind](), CHECKERS["healthy"]()):
        check = checker.conclude("", [Violation(3, "x")])
        check = unless_injector_failed(unless_starved(check, journal), checker, journal)
        assert check.result == ("inconclusive" if checker.kind == "healthy" else "fail")


def test_a_failed_injector_excuses_what_needs_healing_and_leaves_passes_alone():
    journal = j.Journal([j.FaultEvidence(1, 1, INJECTOR_TROUBLE)])
    for kind, cause in (("run", None), ("writes", Cause.DIVERGED)):
        checker = CHECKERS[kind]()
        checks = checker.conclude("", [Violation(3, "x", cause=cause)]), checker.conclude("")
        results = [unless_injector_failed(each, checker, journal).result for each in checks]
        assert results == ["inconclusive", "pass"]


def test_each_result_has_its_own_exit_code_and_an_error_hides_no_failure():
    order = {"fail": 1, "error": 4, "inconclusive": 3, "pass": 0}
    for start, code in enumerate(order.values()):
        checks = [Check(each, Result(each), "") for each in [*order][start:]]
        verdict = Verdict("", checks[::-1])
        assert (verdict.exit_code, verdict.to_json()["exitCode"]) == (code, code)
        assert verdict.decisive == (checks[0] if code else None)


@pytest.mark.parametrize("at_least", [False, True])
def test_a_limit_includes_its_value_and_applies_in_one_direction(at_least):
    holds = [Measurement("", value, limit=2, at_least=at_least).holds for value in (1, 2, 3)]
    assert holds == [not at_least, True, at_least]


def test_a_checker_that_exits_is_an_error_and_a_failure_stays_one(monkeypatch):
    unknown = [Measurement("lost", float("nan"))]
    monkeypatch.setattr(CHECKERS["writes"], "check", lambda *_: sys.exit(0))
    monkeypatch.setattr(
        CHECKERS["leases"], "check", lambda c, _: c.conclude("", [Violation(3, "x")], unknown)
    )
    assert troubles(judged()) == {"writes": "error", "leases": "fail"}


def test_an_expectation_that_cannot_be_read_prevents_a_pass():
    assert troubles(judged(expect=[{"unknown": {}}])) == {"expect[0]": "inconclusive"}


def test_a_violation_counts_even_if_the_steps_never_began():
    leaders = [j.Member(1, name, "leader", 2) for name in "ab"]
    assert judge(j.Journal([j.Run(), *leaders, END])).result == "fail"


STEPS = j.Phase(2, "steps")


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([STEPS, END], "pass"),
        ([STEPS], "inconclusive"),
        ([STEPS, END, DAMAGE], "inconclusive"),
        ([STEPS, j.End(20, "interrupted")], "inconclusive"),
        ([STEPS, j.End(20, "error")], "error"),
        ([STEPS, j.End(20, "error"), j.Step(2, 3, "step", "failed")], "fail"),
        ([STEPS, END, j.Step(3, 4, "step", "failed"), DAMAGE], "fail"),
        ([STEPS, END, j.Step(1, 3, "setup", "failed")], "pass"),
    ],
)
def test_only_a_run_whose_steps_all_succeeded_is_complete(records, expected):
    assert result("run", *records) == expected


def requests(*outcomes):
    return [op(3 + n / 10, "get", None, 0, each) for n, each in enumerate(outcomes)]


WELL, FAULT = (STEPS, j.Health(2)), j.FaultStarted(5, 1, "kill", "")


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([*WELL, j.Health(1, ("down",)), j.Health(3, ("down",)), j.Step(2, 3, "", "x")], "pass"),
        ([STEPS, j.Health(0), j.Health(1, ("down",))], "inconclusive"),
        ([STEPS, j.Health(3)], "inconclusive"),
        ([j.Health(1)], "inconclusive"),
        ([*WELL, j.Step(1, 2, "setup", "failed")], "inconclusive"),
        ([*WELL, FAULT, *requests("ok", "fail", "unknown")], "inconclusive"),
        ([*WELL, FAULT, *requests("ok", "ok", "fail", "fail")], "pass"),
        ([*WELL, FAULT, *requests("fail", "fail")], "pass"),
        ([*WELL, FAULT._replace(t=3.6), *requests("fail", "fail", "fail")], "pass"),
    ],
)
def test_the_baseline_judges_only_what_ended_before_the_faults(records, expected):
    assert result("baseline", *records) == expected


@pytest.mark.parametrize(
    ("evidence", "expected"),
    [
        ([j.FaultEvidence(6, 2, "", False), j.FaultEvidence(7, 2, "")], "pass"),
        ([j.FaultEvidence(6, 2, "", False)], "inconclusive"),
        ([j.FaultEvidence(6, 2, INJECTOR_TROUBLE)], "inconclusive"),
        ([], "inconclusive"),
    ],
)
def test_every_fault_needs_its_own_evidence(evidence, expected):
    faults = FAULT, FAULT._replace(id=2), j.FaultEvidence(5, 1, "")
    assert result("faults", *faults, *evidence) == expected


@pytest.mark.parametrize(
    ("acknowledged", "rate", "fault_at", "expected"),
    [
        (10, 1.3, 10.9, "pass"),
        (10, 1.3, 0, "pass"),
        (9, 1.3, 5, "inconclusive"),
        (10, 1.4, 5, "inconclusive"),
        (10, 1.3, 11.1, "inconclusive"),
        (10, 1.3, -0.6, "inconclusive"),
    ],
)
def test_a_pass_needs_enough_writes_at_their_rate_and_during_each_fault(
    acknowledged, rate, fault_at, expected
):
    puts = [op(t, "put", f"v{t}", t, "ok" if t <= acknowledged else "fail") for t in range(1, 11)]
    load = j.LoadStarted(1, "api", "api", rate), j.LoadEnded(11, "api")
    fault = FAULT._replace(t=fault_at), j.FaultEnded(fault_at + 0.5, 1)
    assert result("load", *load, *puts, *fault) == expected


def test_a_load_on_an_application_may_be_slow_but_not_absent():
    puts = [op(t, "put", f"v{t}", t) for t in range(1, 11)]
    load = j.LoadStarted(1, "web", "http", 10, app="web"), j.LoadEnded(11, "web")
    request = j.Op(2, 2, 3, "web", "request", "ok")
    assert result("load", *puts, *load) == "inconclusive"
    assert result("load", *puts, *load, request) == "pass"


def test_a_lease_is_judged_by_its_own_holders_and_a_second_of_tolerance():
    held = j.LeaseHeld(1, "l", "a", 3, transitions=1, early=1.0)
    writes = [j.LeaseWrite(2, "l", "a", 9, 1), j.LeaseWrite(2, "l", "b", 9, 2)]
    writes += [j.LeaseWrite(0, "l", "z", 2, 0), j.LeaseWrite(2, "unseen", "z", 9, 0)]
    other = j.LeaseHeld(2, "other", "b", 5, transitions=2)
    assert result("leases", held, other, *writes) == "pass"
    assert result("leases", held, *writes, j.LeaseWrite(3, "l", "z", 9, 0)) == "fail"


@pytest.mark.parametrize(("chaos", "expected"), [("TimeChaos", "pass"), ("PodChaos", "fail")])
def test_only_time_chaos_counts_as_a_clock_skew(chaos, expected):
    for manifest in ({"kind": chaos}, {"manifest": {"kind": chaos}}):
        fault = j.FaultStarted(5, 1, "chaos-mesh", "", step={"chaos-mesh": manifest})
        assert result("leases", j.LeaseHeld(5, "l", "b", 8, early=2), fault) == expected


def test_upstream_programs_skip_only_what_they_do_not_report():
    def checked(kind, *records):
        return CHECKERS[kind]().check(j.Journal([j.Run(about={PROGRAMS: "etcd"}), *records])).result

    assert checked("leases", j.LeaseHeld(5, "l", "b", 8, early=2)) == "fail"
    assert checked("leases", j.LeaseHeld(5, "l", "b", 8)) == "skipped"
    assert checked("checksums", *(j.Member(1, name, "follower") for name in "ab")) == "skipped"


@pytest.mark.parametrize("record", [j.Member, j.RoleChanged])
def test_either_kind_of_record_is_enough_to_find_two_leaders(record):
    followers = [record(3, role, role, 2) for role in ("follower", "candidate", "pre-candidate")]
    assert result("leaders", record(1, "a", "leader", 2), *followers) == "pass"
    assert result("leaders", *(record(1, name, "leader", 2) for name in "ab")) == "fail"


def test_checksums_count_without_member_records_and_a_removed_member_needs_none():
    a, b = (j.Checksum(10, name, 5, 3, 7) for name in "ab")
    assert result("checksums", a, b._replace(digest=6, t=1)) == "fail"
    assert result("checksums", b, a) == "pass"
    for state, expected in (
        ("gone", "pass"),
        ("ready", "inconclusive"),
        ("unready", "inconclusive"),
    ):
        third = j.Member(1, "c", "candidate"), j.Readiness(2, "component", "c", state)
        assert result("checksums", a, b, *third) == expected


def test_a_lost_write_of_any_load_and_any_key_fails():
    second = [each._replace(load="store") for each in (*PUTS, listing(3))]
    assert result("writes", *PUTS, listing(4), *second, END) == "fail"
    assert result("writes", *PUTS, listing(4), *second[:-1], END) == "inconclusive"
    assert (
        result(
            "writes",
            op(0, "get", None, 0),
            *PUTS,
            op(9, "put", "v", 9)._replace(end=12),
            listing(3),
            END,
        )
        == "fail"
    )
    other_key = op(5, "put", "v5", 5)._replace(key="other")
    assert result("writes", *PUTS, listing(4), other_key, END) == "fail"


@pytest.mark.parametrize("t", [1, 6])
def test_a_write_is_lost_if_a_watcher_saw_another_change_at_its_revision(t):
    event = j.WatchEvent(t, "api", 0, 3, "k", "v3")
    assert result("writes", *PUTS, listing(4), event, END) == "pass"
    for wrong in (event._replace(value="other"), event._replace(key="other")):
        assert result("writes", *PUTS, listing(4), wrong, END) == "fail"


def test_a_search_that_gives_up_is_inconclusive(monkeypatch):
    monkeypatch.setattr(linearizable, "anomalies", Mock(side_effect=linearizable.SearchTooLong))
    assert result("linearizable", *PUTS, END) == "inconclusive"
    assert result("linearizable", op(1, "put", "v", 0, "unknown"), END) == "inconclusive"


def watched(*revisions, start=1, t=0):
    events = [j.WatchEvent(t + 1, "api", 0, each, "k", f"v{each}") for each in revisions]
    return [j.WatchStarted(t, "api", 0, start), *events]


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([*watched(2), *watched(4, start=3, t=5), END], "pass"),
        ([*watched(3), *watched(4, start=3, t=5), END], "fail"),
        ([*watched(2), *watched(3, 4, start=3, t=5), END], "fail"),
        ([*watched(2), *watched(start=3, t=5), END], "fail"),
        ([*watched(2, 3), j.WatchEvent(2, "api", 0, 4, "k", "other"), END], "fail"),
        ([*watched(2, 3), j.WatchEvent(2, "api", 0, 4, "other", "v4"), END], "fail"),
        ([*watched(2, 3), j.WatchEvent(2, "api", 0, 4, "k", None), END], "fail"),
        ([*watched(2, 4), END, DAMAGE], "inconclusive"),
        ([*watched(2, 3, 4), END, DAMAGE], "pass"),
        ([*watched(2, 4)], "fail"),
        ([*watched(2, 3)], "pass"),
    ],
)
def test_a_watch_is_judged_from_each_start_and_as_far_as_the_journal_goes(records, expected):
    assert result("watches", *PUTS, listing(4), *records) == expected


def test_health_is_judged_only_after_a_recovery_that_had_its_time():
    down, refused = j.Health(11, ("down",)), [op(12, "put", "v", 0, "fail")] * 10
    assert result("healthy", down, j.End(20, "interrupted")) == "inconclusive"
    assert result("healthy", j.Health(9), END) == "inconclusive"
    assert result("healthy", j.Health(11), *refused, op(13, "get", None, 0), END) == "fail"
    assert result("healthy", j.Health(11), *refused, op(13, "put", "v", 5), END) == "pass"


HIT = j.Readiness(0, "pod", "n/db", "ready"), FAULT._replace(targets=("n/db",))


def test_checks_of_the_control_plane_do_not_vouch_for_the_data_of_pods():
    records = [*WELL, *HIT, j.Member(1, "a", "leader", 2), RECOVERY, END]
    assert verdicts.DATA_UNCHECKED in judge(j.Journal([j.Run(), *records])).headline
    assert not judge(j.Journal([j.Run(always=False), *records])).caveats


@pytest.mark.parametrize(
    ("pod", "failed_at", "covers"),
    [("n/db", None, True), ("n/web", 6, True), ("n/web", None, False), ("n/web", 1, False)],
)
def test_a_load_vouches_for_a_pod_only_if_it_used_it_or_felt_its_fault(pod, failed_at, covers):
    failures = [op(failed_at, "get", None, 0, "fail")] if failed_at else []
    journal = j.Journal([*HIT, j.ClientStarted(0, "api", "0", pod), *failures, END])
    assert verdicts._covers_hit_pods(journal, "api") == covers


@pytest.mark.parametrize("found", [[], ["a leniency"]])
def test_a_pass_says_how_the_cluster_spared_the_application(found, monkeypatch):
    monkeypatch.setattr(verdicts, "leniencies", lambda _: found)
    monkeypatch.setattr(verdicts, "leniency_caveat", lambda _: "it was spared")
    assert ("it was spared" in judged().headline) == bool(found)
    assert "it was spared" not in judged(DAMAGE).headline


def test_an_unhealthy_cluster_is_reported_with_its_last_problems():
    journal = j.Journal([RECOVERY, j.Health(11, ("first",)), j.Health(19, ("last",)), END])
    violation = CHECKERS["healthy"]().check(journal).violation
    assert (violation.t, violation.details, violation.text[-4:]) == (19, ("last",), "last")
