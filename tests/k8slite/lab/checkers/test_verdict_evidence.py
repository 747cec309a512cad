"""Each built-in check reports what it measured, why it is in doubt, and the proof of a failure."""

import pytest

from k8slite.lab import journal as j
from k8slite.lab.checkers.control_plane import check_consistency
from k8slite.lab.checkers.control_plane.programs import PROGRAMS
from k8slite.lab.checkers.loads import HELD_BACK_REMEDY
from k8slite.lab.checkers.table import CHECKERS
from k8slite.lab.journal.cluster_records import JobRunning
from k8slite.lab.journal.fault_records import FaultArmed, StepStarted, TaskFailed
from k8slite.lab.journal.records import INJECTOR_TROUBLE, NOT_SENT
from k8slite.lab.journal.verdict import Cause, Violation
from tests.k8slite.lab.checkers.test_verdicts import (
    DAMAGE,
    END,
    FAULT,
    PUTS,
    RECOVERY,
    SAFETY,
    STEPS,
    WELL,
    listing,
    op,
    watched,
)


def checked(kind, *records):
    return CHECKERS[kind]().check(j.Journal([*records, j.Run(), RECOVERY]))


def measured(check):
    return [*map(str, check.measurements)]


@pytest.mark.parametrize("kind", [*SAFETY, "healthy", "run", "baseline", "faults", "load"])
def test_each_check_applies_to_every_run_and_only_proofs_count_as_safety(kind):
    checker, is_ours = CHECKERS[kind](), kind in (*SAFETY, "healthy")
    assert (checker.always, checker.subject) == (True, "controlPlane" if is_ours else "run")
    assert (checker.safety, checker.timed) == (kind in (*SAFETY, "run"), kind == "healthy")


def test_a_history_without_a_run_gets_all_three_consistency_checks():
    checks = check_consistency(j.Journal([RECOVERY, *PUTS, listing(4), *watched(2, 3, 4), END]))
    assert {each.name: (each.result, *measured(each)) for each in checks} == {
        "writes": ("pass", "acknowledged 3", "lost 0 (limit 0)"),
        "linearizable": ("pass", "answers 3", "anomalies 0 (limit 0)"),
        "watches": ("pass", "events 3", "incorrect streams 0 (limit 0)"),
    }


def test_only_answered_requests_are_evidence():
    unanswered = [op(1, "put", each, 0, each) for each in ("fail", "unknown")]
    assert checked("linearizable", *unanswered).text == "no read or write was answered"
    assert checked("writes", *unanswered, listing()).text == "no write was acknowledged"
    unnumbered = op(1, "put", "v", 0), op(2, "get", "v", 2)
    assert "have no revisions" in checked("writes", *unnumbered, listing()).text


def test_a_check_of_writes_names_the_store_that_it_judged():
    assert checked("writes").remark == "on k8slite's own store"
    assert checked("writes", j.Run(about={PROGRAMS: "etcd"})).remark == "on etcd"


@pytest.mark.parametrize(
    ("records", "t", "lost", "proof"),
    [
        ([listing(3)], 4.5, 4, "11.500s: a listing has k = 'v3'"),
        ([listing(4), op(5, "put", "other", 3)], 5.5, 3, "put: k = 'other'"),
        ([listing(4), j.WatchEvent(1, "api", 0, 3, "k", "other")], 3.5, 3, "watcher 0"),
        ([listing(4), j.WatchEvent(6, "api", 0, 3, "k", "other")], 6, 3, "watcher 0"),
        ([listing(4), op(1, "get", "other", 3)], 3.5, 3, "get: k = 'other'"),
        ([listing(5), op(5, "cas", "v5", 5, expected=2)], 4.5, 4, "cas if at revision 2"),
        ([op(6, "cas", "v6", 6, expected=3)], 4.5, 4, "cas if at revision 3"),
        ([op(1, "put", "v", 0), listing(3)], 4.5, 4, "a listing has"),
    ],
)
def test_a_lost_write_is_counted_once_and_shown_with_its_proof(records, t, lost, proof):
    check = checked("writes", *PUTS, *records, END)
    write, shown = check.violation.details
    assert (check.violation.t, measured(check)[1]) == (t, "lost 1 (limit 0)")
    assert (f"'v{lost}' at revision {lost}" in write, proof in shown) == (True, True)


@pytest.mark.parametrize(
    "records",
    [
        [listing(4), op(10.5, "put", "v5", 5)],
        [listing(5), op(5, "put", "v5", 5, expected=2)],
        [listing(5), op(5, "cas", "v5", 5, expected=0)],
        [listing(6), op(5, "get", "v5", 5), op(6, "cas", "v6", 6, expected=4)],
        [listing(6), j.WatchEvent(5, "api", 0, 5, "k", "v5"), op(6, "cas", "v6", 6, expected=4)],
        [listing(5), op(5, "cas", "v5", 5, expected=9)],
        [listing(4), op(5, "cas", "v5", 5, expected=2, rejected=True)],
    ],
)
def test_a_write_is_not_called_lost_without_proof(records):
    assert checked("writes", *PUTS, *records, END).result == "pass"


@pytest.mark.parametrize(
    ("records", "text"),
    [
        ([*PUTS, END], "no watcher received an event"),
        ([*PUTS, *watched(2), PUTS[0]._replace(load="store")], "nothing watched store"),
        (
            [*PUTS, *watched(3), DAMAGE],
            "watcher 0 of api missed revision 2; but the journal is damaged",
        ),
    ],
)
def test_a_doubt_about_watches_has_a_reason(records, text):
    assert checked("watches", *records).text == text


def test_each_watcher_is_judged_by_its_own_load_and_from_its_own_starts():
    store = [each._replace(load="store") for each in (*PUTS, *watched(3, 4, start=2, t=2))]
    assert checked("watches", *PUTS, *watched(2, 3, 4), *store, END).result == "pass"
    thrice = *watched(2), *watched(3, start=2, t=3), *watched(4, start=3, t=6)
    assert checked("watches", *PUTS, listing(4), *thrice, END).result == "pass"
    for watcher in (-1, 1):
        other = [each._replace(watcher=watcher) for each in watched(4, start=3, t=0.5)]
        assert checked("watches", *PUTS, listing(4), *watched(2, 3), *other, END).result == "fail"


def test_revisions_order_the_events_and_the_restart_of_a_watcher_at_the_same_instant():
    records = [each._replace(t=5) for each in (*watched(2, 3), *watched(4, start=3))]
    assert checked("watches", *PUTS, listing(4), *records, END).result == "pass"


def test_an_empty_final_listing_demands_no_event():
    records = op(1, "delete", None, 1), listing(), j.WatchStarted(0, "api", 0, 0), END
    assert checked("watches", *records).result == "inconclusive"


@pytest.mark.parametrize("start", [1, 2])
def test_a_stream_that_ends_early_is_reported_with_the_first_missing_revision(start):
    check = checked("watches", *PUTS, listing(4), *watched(start=start), END)
    assert f"never received revision {start + 1} " in check.text


def test_only_the_first_second_leader_of_each_term_is_reported():
    claims = [j.Member(t, name, "leader", 2) for t, name in ((1, "a"), (3, "c"))]
    check = checked(
        "leaders", *claims, j.RoleChanged(2, "b", "leader", 2), j.Member(4, "a", "leader", 3)
    )
    assert (check.violation.t, measured(check)) == (
        2,
        ["terms 2", "terms with two leaders 1 (limit 0)"],
    )
    assert checked("leaders").result == "skipped"


def test_checksums_are_compared_by_revision_and_by_index_and_each_difference_counts_once():
    a, b = j.Checksum(11, "a", 5, 3, 7), j.Checksum(12, "b", 5, 3, 8)
    for other in (b, b._replace(digest=6), b._replace(applied=6)):
        check = checked("checksums", a, other)
        assert measured(check) == ["compared 1", "different 1 (limit 0)"]
        assert (check.violation.t, check.text) == (12, "a and b hold different data")
        assert [line[:10] for line in check.violation.details] == ["11.000s: a", "12.000s: b"]
    assert checked("checksums", a, b._replace(revision=4, digest=7)).result == "fail"
    assert checked("checksums", a, a).text == "the store has one member"
    assert checked("checksums").text == "the cluster does not use raftkv"


def test_a_member_is_not_compared_with_itself_and_needs_a_checksum_after_the_recovery():
    members = [j.Member(1, name, "follower") for name in "abc"]
    a, b = (j.Checksum(11, name, 5, 3, 7) for name in "ab")
    for sums in (
        [a, a],
        [a._replace(t=8), b._replace(t=9)],
        [a, b._replace(applied=4, revision=2)],
    ):
        assert checked("checksums", *members, *sums).text.startswith("no checksums of the same")
    assert checked("checksums", *members, a, b).text.startswith("the checksum of c was not")
    gone = [j.Readiness(2, "component", name, "gone") for name in "ac"]
    assert checked("checksums", *members, a, b, *gone).result == "pass"
    assert CHECKERS["checksums"]().check(j.Journal([a, b])).result == "inconclusive"


@pytest.mark.parametrize(
    ("holder", "since"), [("b", "b had taken it"), ("", "it had been released")]
)
def test_a_late_write_is_shown_with_the_change_of_its_lease(holder, since):
    held = j.LeaseHeld(1, "l", "a", 3), j.LeaseHeld(2, "l", holder, 8)
    harmless = j.LeaseWrite(0, "unseen", "a", 9), j.LeaseWrite(1, "l", "a", 8)
    check = checked("leases", *held, *harmless, j.LeaseWrite(3, "l", "a", 9))
    lines = f"2.000s: {holder or 'nobody'} holds it from revision 8", "3.000s: a writes revision 9"
    assert check.violation == Violation(3, f"a wrote as the holder of l after {since}", lines)
    assert measured(check) == [f"holders {1 + bool(holder)}", "overlaps 1 (limit 0)"]


def test_no_other_kind_of_chaos_counts_as_a_clock_skew():
    fault = j.FaultStarted(1, 1, "chaos-mesh", "", step={"chaos-mesh": {"kind": "Workflow"}})
    assert checked("leases", j.LeaseHeld(5, "l", "b", 8, early=2), fault).result == "fail"


def down(t, cause=None):
    return j.Health(t, (f"first at {t}", f"second at {t}"), cause)


def test_a_cluster_that_never_recovers_is_reported_with_the_wait_and_the_last_cause():
    records = down(10), down(12), down(19, "broken"), j.End(23)
    text = "the cluster is not healthy 13s after healing: first at 19"
    expected = Violation(19, text, down(19).problems, cause=Cause.BROKEN)
    assert checked("healthy", *records).violation == expected
    assert CHECKERS["healthy"]().check(j.Journal(records)).result == "inconclusive"


@pytest.mark.parametrize("before", range(4))
def test_a_relapse_counts_from_its_first_record_and_is_shown_with_its_last(before):
    records = *[down(10)] * before, j.Health(11), down(12), down(13), down(14, "broken")
    text = "the cluster became healthy, but did not stay so: first at 14"
    expected = Violation(12, text, down(14).problems, cause=Cause.BROKEN)
    assert checked("healthy", *records, j.End(17.5)).violation == expected
    assert checked("healthy", *records, j.End(40)).violation == expected
    assert checked("healthy", *records, j.End(17)).result == "pass"


@pytest.mark.parametrize(("t", "after"), [(10, "0s"), (23, "13s")])
def test_health_is_measured_from_the_start_of_the_recovery(t, after):
    assert measured(checked("healthy", j.Health(t), j.Health(24))) == [f"after {after}"]


@pytest.mark.parametrize("count", [10, 11])
def test_writes_that_all_fail_after_healing_count_only_in_a_completed_run(count):
    refused = [op(10 + n, "put", "v", 0, "fail", error=f"e{n}") for n in range(count)]
    text = f"none of the {count} writes of api succeeded after healing"
    check = checked("healthy", j.Health(11), *refused, END)
    assert check.violation == Violation(10.5, text, (f"e{count - 1}",))
    assert checked("healthy", j.Health(11), *refused).result == "pass"
    reads = [each._replace(kind="get") for each in refused]
    assert checked("healthy", j.Health(11), *reads, END).result == "pass"


@pytest.mark.parametrize(
    ("records", "text"),
    [
        ([j.End(20, "error")], "the run ended with an error"),
        ([j.End(20, "error", "a bug")], "a bug"),
        ([j.End(20, "interrupted")], "the run was interrupted at 20.0s"),
        ([j.End(20, "interrupted", "Ctrl-C")], "the run was interrupted at 20.0s: Ctrl-C"),
        ([], "the journal is cut short at 10.0s"),
        ([DAMAGE], "line 1 of the journal is damaged (not JSON)"),
        (
            [DAMAGE, *[j.Damage(7, "")] * 3],
            "line 1 of the journal is damaged (not JSON), and 3 more",
        ),
        ([DAMAGE, j.Damage(7, "")], "line 1 of the journal is damaged (not JSON), and 1 more"),
        ([END, j.Step(1, 2, "s", "failed")], "all steps ran, and the journal is complete"),
        ([END, STEPS, j.Step(3, 4, "s")], "all steps ran, and the journal is complete"),
        ([END, STEPS, j.Step(3, 4, "s", " ")], "the step `s` failed: "),
    ],
)
def test_an_incomplete_run_says_what_happened(records, text):
    assert checked("run", *records).text == text


def test_a_failed_step_is_shown_with_its_cause_and_the_end_of_its_output():
    lines = [*map(str, range(30))]
    check = checked("run", STEPS, END, j.Step(3, 4, "s", "\n".join(lines), "timeout"))
    assert check.violation == Violation(
        4, "the step `s` failed: 0", lines[10:], cause=Cause.TIMEOUT
    )


def stopped(kind, cause="stopped"):
    return j.Step(3, 4, "s", cause=cause, kind=kind)


@pytest.mark.parametrize(
    ("records", "caveat"),
    [
        ([stopped("wait"), stopped("apply")], "the steps after `s` were skipped"),
        ([stopped("wait")], "the steps after `s` were skipped"),
        ([stopped("run", "timeout"), stopped("run", "broken"), stopped("run", None)], ""),
        ([FAULT._replace(text="f"), TaskFailed(6, 1, "x" * 200)], f"`f` failed ({'x' * 100})"),
        ([FAULT, TaskFailed(6, 2, "x")], ""),
    ],
)
def test_a_step_without_a_result_is_never_passed_over_in_silence(records, caveat):
    assert checked("run", *records).caveat == caveat


@pytest.mark.parametrize(
    ("records", "result", "words"),
    [
        ([stopped("run")], "inconclusive", "`s` was stopped before it had a result: put it in"),
        ([*[StepStarted(3, "s")] * 2, j.Step(3, 4, "s")], "inconclusive", "`s` was cancelled"),
        ([StepStarted(3, "s"), j.Step(3, 4, "s"), j.Step(3, 4, "t")], "pass", "all steps ran"),
        ([stopped("wait")], "pass", "all steps ran"),
        ([stopped("run"), j.Step(3, 4, "t", "failed")], "fail", "the step `t` failed"),
    ],
)
def test_a_command_that_was_cut_short_is_no_pass(records, result, words):
    check = checked("run", STEPS, *records, END)
    assert (check.result, words in check.text) == (result, True), check.text


def answered(*outcomes):
    return [op(3 + n / 4, "get", None, 0, each, error=f"e{n}") for n, each in enumerate(outcomes)]


def failed_setup(error):
    return j.Step(1, 2, "s", error)


@pytest.mark.parametrize(
    ("records", "text"),
    [
        ([failed_setup("no")], "the setup failed: s: no"),
        ([STEPS, failed_setup("no: b\nIts standard error:\na\nb")], "the setup failed: s: no: b"),
        (
            [failed_setup("no\nIts standard error:\na\nb")],
            "the setup failed: s: no; its standard error ends with: b",
        ),
        (
            [j.Health(0), j.Health(1), j.Health(2, "abcd")],
            "the cluster was unhealthy before the faults: a; b; c",
        ),
        ([j.Step(1, 2, "s")], "the steps did not begin"),
        ([STEPS], "the cluster's health was not recorded before the steps"),
        (
            [
                *WELL,
                FAULT,
                FAULT._replace(t=9),
                *answered("ok", "ok", *["fail"] * 3, "unknown", "fail"),
            ],
            "4 of 6 requests of api failed before the first fault: e5",
        ),
    ],
)
def test_a_bad_baseline_says_what_was_wrong(records, text):
    check = checked("baseline", *records)
    assert (check.text, check.cause) == (text, Cause.UNHEALTHY)


@pytest.mark.parametrize(
    "records",
    [
        [*[op(0, "get", None, 0, "fail")] * 3],
        [FAULT, *answered("ok", "ok", "fail")],
        [FAULT, *answered("ok", "ok", "ok", "fail", "fail", "fail")],
        [FAULT._replace(t=4), *answered("fail", "fail", "fail")],
        [FAULT._replace(t=3.9), *answered("fail", "fail", "fail")],
    ],
)
def test_a_baseline_is_bad_only_if_most_requests_failed_before_a_fault(records):
    assert checked("baseline", *WELL, *records).result == "pass"


def test_a_broken_client_is_not_blamed_on_the_system():
    assert checked("baseline", j.Step(1, 2, "s", "no", "badClient")).cause == Cause.BAD_CLIENT
    assert checked("load", j.Unsent(1, 2, "api", "no", "badClient")).cause == Cause.BAD_CLIENT
    assert checked("load", j.Unsent(1, 2, "api", "no")).cause == Cause.UNTESTED


@pytest.mark.parametrize(("jobs", "names"), [("", ""), ("aa", "Job a"), ("ab", "Jobs a, b")])
def test_a_pass_names_the_jobs_of_the_setup_that_were_still_running(jobs, names):
    check = checked("baseline", *WELL, *(JobRunning(1, f"default/{each}") for each in jobs))
    text = names and f"the run continued while the {names} from its setup had not finished"
    assert (check.result, check.remark, check.caveat) == ("pass", text, text)


@pytest.mark.parametrize(("texts", "why"), [("", ""), ("abc", ": c"), (["a", ""], "")])
def test_the_first_fault_without_an_effect_is_named_with_its_last_evidence(texts, why):
    faults = [j.FaultStarted(n, n, "kill", f"f{n}") for n in range(1, 6)]
    evidence = [j.FaultEvidence(6, 1, text, False) for text in texts]
    check = checked("faults", *faults, *evidence, *(j.FaultEvidence(6, n, "") for n in (2, 3, 4)))
    assert check.text == f"nothing shows that `f1` at 1.00s took effect{why}"
    assert (check.cause, measured(check)) == (Cause.UNTESTED, ["took effect 3 (at least 5)"])


def test_a_failed_injector_is_named_and_a_run_without_faults_needs_no_evidence():
    check = checked("faults", FAULT, j.FaultEvidence(6, 1, INJECTOR_TROUBLE))
    assert (check.cause, check.text[:30]) == (Cause.INJECTOR, "k8slite itself failed at 6.00s")
    assert checked("faults").result == "skipped"


def load(name="api", rate=1, app=""):
    """Return the records of a load that runs from second 3 to 23."""
    kind = "http" if app else "api"
    return j.LoadStarted(3, name, kind, rate, app), j.LoadEnded(23, name)


def writes(count, t=4, **fields):
    return [op(t, "put", "v", 1)._replace(**fields)] * count


def served(count, name="web", **fields):
    return writes(count, load=name, kind="request", **fields)


@pytest.mark.parametrize(
    ("records", "least"),
    [
        ([j.AppState(1, "web"), *served(10)], 3),
        ([j.AppState(1, "web"), *served(6), *served(5, "other")], 3),
        ([j.AppState(1, "web"), *served(9), *served(1, outcome="fail")], 10),
        (served(10), 10),
    ],
)
def test_fewer_writes_suffice_only_beside_an_application_that_has_served(records, least):
    for count in (least - 1, least, least + 1):
        check = checked("load", *load(rate=0), *writes(count), *records)
        assert measured(check)[1:] == [f"acknowledged writes {count} (at least {least})"]
        assert (f": {count} acknowledged writes" in check.text) == (count < least)


def test_requests_that_were_not_sent_are_counted_apart():
    unsent = *served(3, error=NOT_SENT), *[j.Unsent(1, 2, "web")] * 6, *served(1, error="timeout")
    check = checked("load", *writes(10), *unsent)
    assert measured(check)[::2] == ["requests 11", "not sent 9"]


@pytest.mark.parametrize(
    ("records", "sent", "why"),
    [
        (writes(15), 15, ""),
        (
            [*writes(14, held=1), *writes(1, t=23, held=1), *writes(9, t=24, held=1)],
            15,
            f": {HELD_BACK_REMEDY}",
        ),
        ([*writes(13), *writes(2, t=24)], 15, ""),
        (
            [
                j.Unsent(1, 2, *each)
                for each in (("a", "x"), ("z", "x"), ("api", "b"), ("api", "c"))
            ],
            0,
            ": b",
        ),
    ],
)
def test_a_load_that_sends_too_little_says_why(records, sent, why):
    text = f"too little load: api sent {sent} of the 20 requests that were due{why}"
    assert checked("load", *load(), *records).text == text


@pytest.mark.parametrize("sent", [0, 1, 9, 10, 15, 16, 17])
def test_a_slow_load_on_an_application_gets_a_remark_and_below_half_its_rate_a_caveat(sent):
    requests = *served(sent - 1), *served(min(sent, 1), error="timeout"), *served(5, error=NOT_SENT)
    check = checked("load", *load(), *writes(10), *load("web", app="web"), *requests)
    text = f"web sent only {sent} of the 20 requests that were due ({5 * sent}%)"
    assert (check.remark, check.caveat) == (text * (0 < sent < 16), text * (0 < sent < 10))


@pytest.mark.parametrize(
    ("records", "is_excused"),
    [
        ([STEPS, FaultArmed(1, 1, "")], True),
        ([STEPS, FaultArmed(2, 1, "")], False),
        ([STEPS, FaultArmed(3, 1, "")], False),
        ([STEPS, FaultArmed(1, 2, "")], False),
        ([FaultArmed(0, 1, "")], False),
        (served(1, t=6), True),
        (served(1, t=8.9), True),
        (served(1, t=9.1), False),
        (served(1, t=5.9), False),
    ],
)
def test_a_fault_needs_a_request_within_a_second_unless_it_was_armed_in_the_setup(
    records, is_excused
):
    fault = FAULT._replace(t=7), j.FaultEnded(8, 1)
    assert checked("load", *writes(10), *fault, *records).result == (
        "pass" if is_excused else "inconclusive"
    )
