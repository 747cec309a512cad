"""When work is late, what excuses it, and what a verdict says about writes that it ignored."""

import pytest

from k8slite.lab.journal import (
    AppState,
    FaultEnded,
    FaultStarted,
    Journal,
    LoadStarted,
    Note,
    Op,
    Phase,
    ProcessorTime,
    Readiness,
)
from k8slite.lab.journal.cluster_records import ApiOutage
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.leadership.work import work_of
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.journal.traits import FaultTraits, Trait
from k8slite.lab.journal.verdict import Cause, Check, Result, Violation
from k8slite.lab.journal.work_records import (
    LEASES,
    InFlight,
    LeaseUpdated,
    PodProcess,
    PodWrite,
    ServesWebhooks,
    UnattributedWrite,
    WorkLogged,
    WorkWatched,
)
from k8slite.lab.kits.leader.causes import exited_without_lease, unless_api_failed, why_no_leader
from k8slite.lab.kits.leader.work import LeaderWork, why_unsettled

A, B, C = PODS = ("x/ctl-a", "x/ctl-b", "x/ctl-c")
END = 80


def holding(pod, start, stop=END, lease="x/lock", holder=None):
    """A pod renews a 10-second Lease every second."""
    holder = f"id{PODS.index(pod)}" if holder is None else holder
    return [
        record
        for t in range(start, stop + 1)
        for record in (
            PodWrite(t, t, pod, "update", LEASES, lease),
            LeaseUpdated(t, t, lease, holder, 10, pod=pod),
        )
    ]


def work(pod, start, stop=END, resource="configmaps", name=""):
    moments = (second + 0.5 for second in range(start, stop))
    return [PodWrite(t, t, pod, "create", resource, f"x/{name}") for t in moments]


def lines(pod, start, stop):
    return [WorkLogged(write.t, "ctl", pod) for write in work(pod, start, stop)]


def fault(kind, target=A, start=10.1, end=40):
    return [FaultStarted(start, 2, kind, kind, [target]), FaultEnded(end, 2)]


def leading(pod, start, stop=END):
    return [
        AppState(start, "ctl", PODS, [pod]),
        *holding(pod, start, stop),
        *work(pod, start, stop),
    ]


def journal_of(*groups):
    """A leads and works. Its renewals stall after 10 s, so that its Lease expires at 20 s."""
    records = [WorkWatched(0, "ctl", "x/lock", 10), Phase(0, "steps"), Note(END, "")]
    records += [PodProcess(0, pod, "started") for pod in PODS]
    records += [Readiness(0, "pod", A, "ready", "", "node-1"), *leading(A, 0, 10)]
    records += [FaultTraits.of(10.1, 1, Trait.STALLS_LEASES), FaultEnded(40, 1)]
    records.append(FaultStarted(10.1, 1, "stall-leases", "stall", [A]))
    return Journal([*records, *(record for group in groups for record in group)])


def checked(*groups):
    (check,) = LeaderWork().check(journal_of(*groups))
    return check


def outcome(*groups):
    """The causes of a failure, or else the result."""
    check = checked(*groups)
    causes = [found.cause for found in check.violation.diagnoses] if check.violation else []
    return " ".join(causes) or check.result.value


def notes(*groups):
    return "\n".join(checked(*groups).notes)


SUCCESSOR = leading(B, 22)
FROZEN = [*fault("pause", end=30), PodProcess(10.2, A, "frozen"), PodProcess(30, A, "resumed")]


@pytest.mark.parametrize("takeover", range(20, 30))
@pytest.mark.parametrize("shown", [work, lines])
def test_the_standbys_timing_does_not_decide_the_verdict(takeover, shown):
    assert outcome(leading(B, takeover), shown(A, 10, 20)) == "pass"
    assert outcome(leading(B, takeover), shown(A, 10, 25)) == "stopsLate"


@pytest.mark.parametrize(
    ("takeover", "overlap", "text"),
    [
        (22, 2.5, "worked for 2.5s while ctl-b led (3 API writes)"),
        (28, 0, "worked for 4.5s after its Lease had expired (5 API writes), and there was no"),
    ],
)
def test_an_observed_overlap_is_told_from_one_that_a_slow_standby_prevented(
    takeover, overlap, text
):
    check = checked(leading(B, takeover), work(A, 10, 25))
    measured = {found.name: found.value for found in check.measurements}
    assert (measured["two at once"], measured["late work"]) == (overlap, 4.5)
    assert text in check.text


def test_a_single_write_of_a_standby_is_described_without_a_duration():
    assert checked(SUCCESSOR, work(C, 30, 31)).text == "ctl-c worked while ctl-b led (1 API write)"
    alone = checked(leading(B, 35), work(C, 30, 31))
    assert alone.text.startswith("ctl-c worked without the Lease (1 API write)")


def test_work_after_the_expiry_is_late_even_if_the_same_pod_leads_next():
    assert outcome(leading(A, 40), work(A, 10, 25)) == "stopsLate"


def test_work_after_a_release_is_late_before_any_successor_starts():
    assert outcome(holding(A, 11, 11, holder=""), work(A, 10, 14), SUCCESSOR) == "releasesEarly"


@pytest.mark.parametrize(
    ("records", "result"),
    [
        (fault("skew"), "pass"),
        (fault("skew", "node-1"), "pass"),
        (fault("stress", start=12, end=13), "pass"),
        (fault("delay"), "pass"),
        (fault("drop", "apiserver-1"), "pass"),
        (fault("api", ""), "pass"),
        (fault("skew", B), "stopsLate"),
        (fault("skew", "apiserver-1"), "stopsLate"),
        (fault("skew", start=1, end=2), "stopsLate"),
        (fault("skew", start=30), "stopsLate"),
        (fault("slow-disk", "raftkv-1"), "stopsLate"),
        (fault("fail-dns"), "stopsLate"),
        (fault("maintenance"), "stopsLate"),
        ([FaultTraits.of(10.1, 2, Trait.DISTORTS_TIMERS), *fault("maintenance")], "stopsLate"),
        ([*fault("skew"), *work(A, 25, 32)], "stopsLate"),
        ([*fault("delay"), *work(A, 25, 32)], "stopsLate"),
        ([*fault("delay"), *lines(A, 20, 25)], "stopsLate"),
        ([PodProcess(2, A, "frozen"), PodProcess(3, A, "resumed")], "stopsLate"),
    ],
)
def test_a_fault_excuses_only_the_pod_and_the_time_that_it_concerns(records, result):
    assert outcome(SUCCESSOR, work(A, 10, 25), records) == result


@pytest.mark.parametrize(
    ("records", "result"),
    [
        (work(A, 20, 21), "pass"),
        (work(A, 23, 24), "stopsLate"),
        (lines(A, 23, 24), "stopsLate"),
        (work(A, 23, 24, "secrets"), "pass"),
        (work(A, 23, 25, "secrets"), "stopsLate"),
        ([*work(A, 23, 24), ProcessorTime(19, 24, "cluster", 1, 40, 4.9)], "pass"),
        ([*work(A, 23, 24), ProcessorTime(30, 35, "cluster", 1, 40, 4.9)], "stopsLate"),
        ([*work(A, 23, 24), ProcessorTime(1, 6, "cluster", 1, 40, 4.9)], "stopsLate"),
        ([*work(A, 45, 46), *fault("partition")], "pass"),
        ([*work(A, 45, 47), *fault("partition")], "stopsLate"),
        ([*work(A, 45, 47), *fault("partition"), InFlight(22, A, 3)], "pass"),
        ([*work(A, 45, 48), *fault("partition"), InFlight(22, A, 3)], "stopsLate"),
        ([*work(A, 45, 47), *fault("partition"), InFlight(22, C, 3)], "stopsLate"),
        ([*work(A, 45, 47), *fault("partition"), InFlight(2, A, 3)], "stopsLate"),
        ([*lines(A, 23, 25), *fault("partition"), InFlight(22, A, 9)], "stopsLate"),
        ([*work(A, 21, 23), *fault("pause", "apiserver-1", end=21)], "pass"),
        ([*work(A, 21, 26), *fault("pause", "apiserver-1", end=21)], "stopsLate"),
        ([*FROZEN, *work(A, 30, 40)], "pass"),
        ([*FROZEN, *work(A, 30, 41)], "keepsWorking"),
    ],
)
def test_requests_in_flight_and_frozen_leaders_have_limited_allowances(records, result):
    assert outcome(SUCCESSOR, records) == result
    assert bool(notes(SUCCESSOR, records)) == (result == "pass")


@pytest.mark.parametrize("shown", [work, lines])
@pytest.mark.parametrize("pod", [A, C])
def test_a_new_process_may_not_keep_doing_the_leaders_work(pod, shown):
    started = [PodProcess(18, pod, "started")]
    assert outcome(SUCCESSOR, started, shown(pod, 21, 24)) == "pass"
    (found,) = checked(SUCCESSOR, started, shown(pod, 21, 25)).violation.diagnoses
    assert found.cause == "workWithoutLease"
    assert ("random suffix" in found.fix) == (pod == A)


@pytest.mark.parametrize(
    ("t", "pod", "lease", "resource", "result"),
    [
        (21, A, "x/lock", "configmaps", "workWithoutLease"),
        (21, A, "x/lock", "secrets", "pass"),
        (21, A, "x/other", "configmaps", "pass"),
        (21, C, "x/lock", "configmaps", "pass"),
        (17, A, "x/lock", "configmaps", "pass"),
        (26, A, "x/lock", "configmaps", "pass"),
    ],
)
def test_a_failed_renewal_ends_the_start_up(t, pod, lease, resource, result):
    attempt = PodWrite(t, t + 5, pod, "update", LEASES, lease, 504)
    restarted = [PodProcess(18, A, "started"), attempt, *work(A, 23, 25, resource)]
    assert outcome(SUCCESSOR, restarted) == result


@pytest.mark.parametrize(("verb", "status"), [("create", 409), ("create", 504), ("update", 409)])
def test_a_lost_race_for_the_lease_is_part_of_the_start_up(verb, status):
    started = [PodProcess(18, A, "started"), PodWrite(21, 21, A, verb, LEASES, "x/lock", status)]
    assert outcome(SUCCESSOR, started, work(A, 23, 24)) == "pass"
    assert outcome(SUCCESSOR, started, work(A, 23, 27)) == "workWithoutLease"


@pytest.mark.parametrize(
    ("start", "stop", "result"), [(14, 20, "pass"), (19, 22, "pass"), (18, 22, "workWithoutLease")]
)
def test_work_under_the_former_process_lease_uses_up_the_start_up(start, stop, result):
    assert outcome(SUCCESSOR, [PodProcess(13, A, "started")], work(A, start, stop)) == result


def reconciling(pod, start, names):
    return [work(pod, t, t + 1, "widgets", name)[0] for t, name in enumerate(names.split(), start)]


@pytest.mark.parametrize(("leader", "start"), [(A, 1), (B, 30)])
@pytest.mark.parametrize(
    ("by_leader", "by_new_process", "result"),
    [
        ("oak elm ash fir", "oak elm ash fir", "workWithoutLease"),
        ("oak elm ash fir", "yew pine palm plum", "workWithoutLease"),
        ("oak elm", "oak elm oak elm", "workWithoutLease"),
        ("oak elm ash fir", "oak elm ash", "pass"),
        ("oak elm ash", "yew pine palm plum", "pass"),
    ],
)
def test_work_on_many_objects_is_no_start_up(leader, start, by_leader, by_new_process, result):
    restarted = [PodProcess(18, A, "started"), *reconciling(A, 21, by_new_process)]
    assert outcome(SUCCESSOR, reconciling(leader, start, by_leader), restarted) == result


@pytest.mark.parametrize(("identity", "is_advised"), [("ctl-a", True), ("ctl-a_0c9f31d7", False)])
def test_a_random_suffix_is_advised_only_for_an_identity_without_one(identity, is_advised):
    restarted = [PodProcess(58, A, "started"), *work(A, 61, 66)]
    story = leading(B, 22, 30), holding(A, 42, 50, holder=identity), leading(B, 62), restarted
    (found,) = checked(*story).violation.diagnoses
    assert ("random suffix" in found.fix) == is_advised


@pytest.mark.parametrize(
    ("started", "records", "words"),
    [
        (18, work(A, 18, 28, "secrets"), "as it starts"),
        (30.2, [*FROZEN, *work(A, 30, 38)], "needs time to notice"),
        (18, [*fault("partition"), InFlight(22, A, 6), *work(A, 41, 46)], "in flight"),
    ],
    ids=["installation", "sidecar", "connections of the dead process"],
)
def test_a_restart_does_not_end_the_other_excuses(started, records, words):
    story = SUCCESSOR, [PodProcess(started, A, "started")], records
    assert outcome(*story) == "pass"
    assert words in notes(*story)


def test_releasing_the_successors_lease_is_blamed_on_the_pod_that_released_it():
    story = [leading(B, 22, 40), holding(A, 41, 41, holder=""), leading(C, 42)]
    assert outcome(*story, work(B, 40, 50)) == "releasesOthersLease"
    assert checked(*story).text == "ctl-a released x/lock while ctl-b held it"
    assert "ctl-b worked for 7.5s while ctl-c led" in notes(*story, work(B, 40, 50))
    assert outcome(*story, work(B, 40, 55)) == "releasesOthersLease stopsLate"
    assert outcome(*story, [AppState(40.5, "ctl", (A, C))]) == "pass", "its holder is gone"


def test_an_early_takeover_hides_no_other_cause_and_only_its_pods_clocks_excuse_it():
    early = leading(B, 14)
    assert outcome(early, work(A, 10, 20)) == "earlyTakeover"
    assert outcome(early, work(A, 10, 25)) == "earlyTakeover stopsLate"
    assert outcome(early, fault("skew", B)) == "pass"
    assert outcome(early, fault("skew", C)) == "earlyTakeover"
    assert outcome(early, fault("skew", B, 1, 2)) == "earlyTakeover"


def test_one_log_line_after_a_freeze_is_no_overlap():
    assert "in flight" in notes(SUCCESSOR, FROZEN, lines(A, 30, 31))
    assert "needs time to notice" in notes(SUCCESSOR, FROZEN, lines(A, 30, 32))


def test_pods_that_share_an_identity_are_not_also_blamed_for_late_work():
    twin = holding(B, 5, 9, holder="id0")
    assert outcome(twin, work(A, 10)) == "sharedIdentity"


SECOND = [*holding(A, 0, 10, "x/other"), *holding(C, 23, END, "x/other")]


def test_each_of_several_leases_covers_the_work_of_its_holder():
    secrets = [*work(A, 0, 10, "secrets"), *work(C, 23, END, "secrets")]
    assert (outcome(SUCCESSOR, SECOND, secrets), notes(SUCCESSOR, SECOND, secrets)) == ("pass", "")
    assert outcome(SUCCESSOR, SECOND, secrets, work(A, 10, 25, "secrets")) == "stopsLate"


def test_work_that_is_divided_by_object_passes_with_a_note():
    assert outcome(SUCCESSOR, SECOND, work(C, 23)) == "pass"
    assert "could not be attributed to one Lease" in notes(SUCCESSOR, SECOND, work(C, 23))


def test_an_object_that_two_holders_share_only_after_a_takeover_is_no_pass():
    shared = [*work(A, 0, name="state"), *work(B, 22, name="state")]
    assert outcome(SUCCESSOR, holding(A, 0, END, "x/other"), shared) == "inconclusive"


def test_a_heartbeat_lease_does_not_cover_the_leaders_work():
    heartbeat = holding(A, 0, END, "x/member-ctl-a")
    assert outcome(SUCCESSOR, heartbeat, work(A, 10, 25)) == "stopsLate"
    standby = [*holding(C, 0, END, "x/member-ctl-c"), *work(C, 30)]
    assert outcome(SUCCESSOR, standby) == "workWithoutLease"
    assert "woke" not in checked(SUCCESSOR, standby).text
    assert outcome(SUCCESSOR, heartbeat, work(A, 0, END, "secrets")) == "pass"


def test_the_runner_waits_for_every_election_and_the_verdict_names_a_vacant_one():
    def unsettled(stop):
        return why_unsettled(work_of(journal_of(SUCCESSOR, holding(C, 0, stop, "x/other")))["ctl"])

    assert list(map(unsettled, (75, 65, 10))) == ["", "nobody holds x/other", ""]
    check = checked(SUCCESSOR, holding(C, 0, 10, "x/other"))
    assert (check.result, "nobody took over x/other" in check.text) == ("inconclusive", True)


@pytest.mark.parametrize(
    ("records", "words"),
    [
        (work(C, 0, END, "secrets"), "standbys make too were ignored (create secrets x/*)"),
        (work(C, 0, END, "pods", "ctl-c"), "named after their pod were ignored (create pods x/*)"),
        (
            [UnattributedWrite(1, 1, "x/worker", "delete", "pods")],
            "writes as x/worker were ignored",
        ),
        ([PodProcess(50, A, "started"), *work(A, 50, 52)], "a process may write as it starts"),
        (
            [*work(A, 0, name="state"), *work(C, 0, name="state")],
            "ctl-a and ctl-c kept writing to configmaps x/state",
        ),
    ],
)
def test_ignored_writes_are_listed_whether_the_check_passes_or_fails(records, words):
    assert outcome(SUCCESSOR, records) == "pass"
    assert words in notes(SUCCESSOR, records)
    assert words in notes(SUCCESSOR, records, work(A, 10, 25))


def test_writes_that_lost_their_race_undo_no_changes():
    refused = [write._replace(status=409) for write in work(C, 0, name="state")]
    assert "kept writing" not in notes(SUCCESSOR, work(A, 0, name="state"), refused)


@pytest.mark.parametrize(
    ("reports", "cause"),
    [
        (work(A, 0, END, "reports"), "stopsLate"),
        ([*work(A, 0, 10, "reports"), *work(C, 12, END, "reports")], "workWithoutLease"),
    ],
)
def test_the_writes_of_an_admission_webhook_need_no_lease(reports, cause):
    webhook = [ServesWebhooks(0, "ctl"), *reports]
    assert outcome(SUCCESSOR, reports, [ServesWebhooks(0, "another")]) == cause
    assert outcome(SUCCESSOR, webhook) == "pass"
    assert "admission webhook were ignored (create reports x/*)" in notes(SUCCESSOR, webhook)
    assert outcome(SUCCESSOR, webhook, work(A, 10, 25)) == "stopsLate"
    assert outcome(SUCCESSOR, webhook, work(A, 10, 25), work(C, 50, 51)) == "stopsLate"
    assert outcome(leading(A, 40), webhook, work(A, 10, 25)) == "stopsLate"


def test_an_object_that_one_leader_after_another_writes_gets_no_warning():
    assert notes(SUCCESSOR, work(A, 0, 10, name="state"), work(B, 22, name="state")) == ""


def api_outage(start, stop):
    results = ((t, "fail" if start <= t <= stop else "ok") for t in range(END))
    ops = (Op(t, t, t, "api", "get", result) for t, result in results)
    return [LoadStarted(0, "api", "api", 1), *ops]


@pytest.mark.parametrize(
    ("records", "causes"),
    [
        (leading(B, 28), ["longLease"]),
        (leading(A, 28), ["standbyIdle"]),
        ([], ["standbyIdle"]),
        (api_outage(18, 28), []),
        ([ApiOutage(18, 28)], []),
        (leading(B, 35), ["standbyIdle"]),
        ([PodProcess(9, B, "started"), *leading(B, 35)], []),
        ([PodTerminating(10, A), *leading(B, 28)], ["leaseNotReleased"]),
        ([PodTerminating(10, C), *leading(B, 28)], ["longLease"]),
    ],
)
def test_a_standby_is_blamed_for_a_vacancy_only_if_it_could_have_ended_it(records, causes):
    assert [found.cause for found in why_no_leader(journal_of(records), "ctl", 10.1, 28)] == causes


@pytest.mark.parametrize(
    ("records", "fields", "result"),
    [
        (api_outage(30, 50), {"timed": True}, "inconclusive"),
        (api_outage(30, 50), {"cause": Cause.BROKEN}, "inconclusive"),
        (api_outage(30, 50), {"cause": Cause.TWO_HOLDERS}, "fail"),
        ([ApiOutage(30, 50)], {"timed": True}, "inconclusive"),
        ([ApiOutage(30, 31)], {"timed": True}, "fail"),
        (api_outage(30, 31), {"timed": True}, "fail"),
        (api_outage(1, 9), {"timed": True}, "fail"),
        ([*api_outage(30, 50), *fault("kill", "apiserver-1", 30, 45)], {"timed": True}, "fail"),
    ],
)
def test_an_outage_that_no_fault_caused_is_not_blamed_on_the_program(records, fields, result):
    violation = Violation(50, "", diagnoses=[Diagnosis("standbyIdle", "")])
    check = Check("failover", Result.FAIL, "", violation=violation, **fields)
    judged = unless_api_failed(check, journal_of(records))
    assert (judged.result, bool(judged.violation.diagnoses)) == (result, result == "fail")


@pytest.mark.parametrize(("exited", "is_right"), [(13.5, True), (11, False)])
def test_a_leader_may_exit_at_a_renew_deadline_far_below_the_duration(exited, is_right):
    journal = journal_of([PodProcess(exited, A, "stopped"), PodProcess(30, A, "started")])
    assert exited_without_lease(journal, A, 31) == is_right


def slow_win(t, end):
    return [
        PodWrite(t, end, A, "update", LEASES, "x/lock"),
        LeaseUpdated(t, end, "x/lock", "id0", 10, pod=A),
    ]


@pytest.mark.parametrize(("first_work", "result"), [(30, "stopsLate"), (36, "pass")])
def test_a_request_for_the_lease_covers_no_work_while_a_fault_holds_it(first_work, result):
    assert outcome(slow_win(30, 36), holding(A, 37), work(A, first_work)) == result


@pytest.mark.parametrize(("first_work", "result"), [(12, "workWithoutLease"), (16, "pass")])
def test_a_program_that_worked_before_renewing_has_no_allowance_at_its_next_start(
    first_work, result
):
    restarts = [PodProcess(t, A, "stopped") for t in (11, 18)]
    restarts += [PodProcess(t, A, "started") for t in (12, 30)]
    second = [*work(A, first_work, 18), *slow_win(14, 17)]
    assert outcome(restarts, second, slow_win(30, 36), holding(A, 37), work(A, 35)) == result


@pytest.mark.parametrize(("answered", "result"), [(19, "pass"), (24, "stopsLate")])
def test_a_lease_expires_while_a_fault_holds_its_renewal(answered, result):
    assert outcome(slow_win(15, answered), holding(A, 25), work(A, 10)) == result


@pytest.mark.parametrize(("stopped", "result"), [(12, "pass"), (30, "inconclusive")])
def test_work_long_after_a_renewal_cannot_be_judged_if_the_lease_has_no_duration(stopped, result):
    records = [WorkWatched(0, "ctl", "x/lock"), Phase(0, "steps"), Note(END, "")]
    records += [*leading(A, 0, 10), *work(A, 10, stopped), *leading(A, 40)]
    records = [r._replace(duration=0) if isinstance(r, LeaseUpdated) else r for r in records]
    (check,) = LeaderWork().check(Journal(records))
    assert check.result == result


@pytest.mark.parametrize(
    ("traits", "resource", "reason"),
    [
        (Trait.CUTS_LINKS, "configmaps", "may have been in flight"),
        (Trait.CUTS_LINKS, "customresourcedefinitions", "as it starts"),
        (Trait.CRASHES, "configmaps", "as it starts"),
    ],
)
def test_a_request_that_a_partition_held_back_is_not_called_start_up_work(traits, resource, reason):
    restart = [PodProcess(19, A, "stopped"), PodProcess(38, A, "started")]
    hit = [*fault("partition"), FaultTraits.of(10.1, 2, traits)]
    assert reason in notes(SUCCESSOR, restart, hit, work(A, 40, 41, resource))


@pytest.mark.parametrize(("last", "is_noted"), [(19.9, True), (18, False)])
def test_a_leader_that_stops_just_before_the_expiry_passes_with_a_note(last, is_noted):
    final = [PodWrite(last, last, A, "create", "configmaps", "x/")]
    assert outcome(SUCCESSOR, final) == "pass"
    assert ("before its Lease expired" in notes(SUCCESSOR, final)) == is_noted
