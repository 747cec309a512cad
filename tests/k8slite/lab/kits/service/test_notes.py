"""A verdict mentions the flaws that failed no check, and its fixes fit the manifest."""

import pytest

from k8slite.lab.checkers.fixes.scheduling import HOSTNAME, ZONE
from k8slite.lab.journal import (
    FaultStarted,
    Journal,
    LoadStarted,
    LogLine,
    Op,
    Phase,
    PodEvent,
    Readiness,
)
from k8slite.lab.journal import service_records as r
from k8slite.lab.journal.cluster_records import ContainerExit
from k8slite.lab.journal.replies import Reply, error_text
from k8slite.lab.kits.service.episodes import unschedulable
from k8slite.lab.kits.service.explaining import of_drain
from k8slite.lab.kits.service.notes import pass_notes
from tests.k8slite.lab.checkers.test_starved_runs import starved
from tests.k8slite.lab.journals import judged, of
from tests.k8slite.lab.kits.service.test_outage_causes import (
    GAP,
    TOGETHER,
    A,
    B,
    C,
    diagnoses,
    fault,
    placed,
)
from tests.k8slite.lab.kits.service.test_unknown_pods import DB, DB_DOWN, endpoints, verdict_of

LOAD = LoadStarted(0, "http", "http", options={"service": "default/web"})


def shutdown(code, took, *, pod=A, forced=False, hook=None, hook_code=0):
    failures = [r.ContainerStopping(5, pod, "web", hook, "no sleep", code=hook_code)]
    return [
        r.PodTerminating(5, pod, forced=forced),
        *(failures if hook else ()),
        r.ContainerStopping(5, pod, "web", "signal", grace=4),
        r.ContainerStopping(5 + took, pod, "web", "exit", code=code),
    ]


@pytest.mark.parametrize(
    ("records", "words"),
    [
        (shutdown(137, 4), "web-1 was killed with SIGKILL"),
        (shutdown(137, 4) + shutdown(137, 4, pod=B), "likewise web-2"),
        (shutdown(0, 1, hook="hookFailed", hook_code=127), "hook of web-1 failed (no sleep)"),
        (shutdown(137, 4, hook="hookTimedOut"), "used up its grace period"),
        (shutdown(1, 0), "exited with code 1"),
        (
            [PodEvent(5, A, "FailedPostStartHook", ""), r.ContainerRestarted(6, A, "web", 143)],
            "its postStart hook failed",
        ),
        ([r.ContainerRestarted(6, A, "web", 137, "ContainerStatusUnknown")], "its node rebooted"),
    ],
)
def test_a_pass_has_one_note_for_each_kind_of_flaw(records, words):
    verdict = verdict_of(records)
    (note,) = verdict.caveats
    assert verdict.result == "pass"
    assert words in note


@pytest.mark.parametrize(
    "records",
    [
        shutdown(0, 3.9),
        shutdown(143, 1),
        shutdown(137, 1),
        shutdown(137, 4, forced=True),
        shutdown(137, 4) + fault("pause", A),
        shutdown(0, 0, hook="hookFailed", hook_code=137),
        shutdown(1, 0, pod=B),
    ],
)
def test_a_clean_or_disturbed_shutdown_gets_no_note(records):
    assert [note for note in verdict_of(records).caveats if "web-" in note] == []


def request(t, error="", status=200):
    outcome = "fail" if error else "ok"
    error = error or error_text("", Reply(status=status))
    return Op(t, t, t + 0.01, "http", "request", outcome, error=error).delivered_to(A)


@pytest.mark.parametrize(
    ("status", "options", "count"), [(302, {}, 1), (204, {}, 0), (302, {"status": [302]}, 0)]
)
def test_a_redirect_gets_a_note_unless_it_was_expected(status, options, count):
    load = LOAD._replace(options=LOAD.options | options)
    notes = list(pass_notes(Journal([load, request(1, status=status)])))
    assert ["status 302" in note for note in notes] == [True] * count


DB_KILLED = [*DB_DOWN, *fault("kill", DB, start=2.9, stop=5.5)]


@pytest.mark.parametrize(
    ("failing", "more", "count"),
    [
        (range(3, 9), [], ""),
        (range(3, 12), [], "2 requests"),
        ([3, 4, 5, 8], [], "1 request"),
        ([3, 4, 5, 8, 15], [r.PodTerminating(4, DB)], ""),
        (range(3, 15), [r.PodTerminating(4, DB)], "5 requests"),
        ([1, 3, 4, 5, 12], [], ""),
        ([3, 4, 5, 12], fault("drop", B, start=11, stop=13, id_=8), ""),
        (range(3, 12), [endpoints(6, DB, service="default/db", probed=False)], ""),
    ],
)
def test_errors_get_a_note_once_a_dependency_is_known_to_be_back(failing, more, count):
    ops = [request(t, "status 500" if t in failing else "") for t in range(20)]
    notes = pass_notes(Journal([LOAD, endpoints(0, A), *DB_KILLED, *more, *ops]))
    assert "".join(note.partition(" failed")[0] for note in notes) == count


@pytest.mark.parametrize(("outage", "result"), [(DB_KILLED, "fail"), ([], "inconclusive")])
def test_a_busy_machine_does_not_excuse_a_crash_during_an_outage(outage, result):
    crash = [
        LogLine(4, f"{A}/web", "Error: Connection terminated unexpectedly"),
        ContainerExit(4, A, "web", 1, "Error", (4, 4)),
        r.ContainerRestarted(5, A, "web", 1),
    ]
    verdict = verdict_of([*crash, *outage, *starved(stop=20)], expect=[{"restarts": 0}])
    assert verdict.check("restarts").result == result
    assert "Connection terminated unexpectedly" in verdict.headline


def with_new_pod(records, error=r.REFUSED, failing=(5, 7)):
    """Judge a run whose requests go to C from second 5 on."""

    def change(record):
        if isinstance(record, LoadStarted) and record.load == "http":
            return record._replace(options=LOAD.options)
        if isinstance(record, Op) and record.load == "http":
            sent = request(record.t, error if failing[0] < record.t < failing[1] else "")
            return sent.delivered_to(C if record.t > 5 else A)
        return record

    records = [endpoints(0, A), endpoints(5, A, C), *records]
    expect = [{"errors": {"load": "http", "max": "0%"}}]
    return judged(*records, change=change, drop=of(FaultStarted, id=1), expect=expect)


def probed(mechanism):
    settings = r.PodSettings(4, C, servers=["web"], probes=[("web", "readiness", mechanism)])
    return [settings, placed(C, "node-1", 5)]


UNREADY = [Readiness(4, "pod", C, "unready", "NotReady", "node-1"), placed(C, "node-1", 9)]
PUBLISHED = [*UNREADY, r.UnreadyEndpoint(5, "default/web", C)]


@pytest.mark.parametrize(
    ("records", "error", "cause", "fix"),
    [
        (PUBLISHED, r.REFUSED, "unreadyEndpoint", "remove publishNotReadyAddresses"),
        ([placed(C, "node-1", 5)], r.REFUSED, "notListening", "add a readiness probe"),
        (probed("exec"), r.REFUSED, "notListening", "make the exec readiness probe"),
        (probed("tcpSocket"), "status 500", "notServing", "use an httpGet"),
        (probed("httpGet"), "status 500", "notServing", "make the readiness probe's handler"),
    ],
)
def test_the_fix_for_a_new_pod_follows_its_readiness_and_its_probe(records, error, cause, fix):
    (diagnosis,) = with_new_pod(records, error).check("errors").violation.diagnoses
    assert diagnosis.cause == cause
    assert diagnosis.fix.startswith(fix)


def test_a_jobs_pod_behind_the_service_is_named():
    verdict = with_new_pod([r.PodSettings(4, C, "Job")], failing=(5, 99))
    assert verdict.check("errors").violation.diagnoses[0].cause == "jobPod"


def test_without_a_fitting_rule_the_verdict_shows_the_evidence():
    lines = [LogLine(5 + n / 20, f"{C}/web", "error: no space left") for n in range(9)]
    verdict = with_new_pod([*UNREADY, *lines], "status 500")
    assert not verdict.check("errors").violation.diagnoses
    assert "when it was NotReady; it logged: error: no space left" in verdict.headline


@pytest.mark.parametrize(
    ("rule", "fix"),
    [
        (("affinity", HOSTNAME, False), "required instead of preferred"),
        (("constraint", ZONE, False), "ScheduleAnyway to DoNotSchedule"),
        (("constraint", HOSTNAME, True), "check the labelSelector"),
    ],
)
def test_an_existing_spread_rule_is_not_advised_again(rule, fix):
    records = [*TOGETHER, *GAP, *fault("kill", "node-1"), r.PodSettings(0, A, spread=[rule])]
    assert fix in diagnoses(records)[0].fix


@pytest.mark.parametrize(("revision", "is_rollout"), [("new", True), ("old", False)])
def test_a_rollout_strategy_is_advised_only_for_a_rollout(revision, is_rollout):
    old = [r.PodSettings(0, pod, "ReplicaSet", owner_name="old") for pod in (A, B)]
    new = r.PodSettings(5, C, "ReplicaSet", owner_name=revision, spread=[("affinity", ZONE, True)])
    (deleted,) = diagnoses([*old, new, *GAP, r.PodTerminating(5, A)])
    assert ("maxUnavailable: 0" in deleted.fix) == is_rollout
    pending = [Readiness(5, "pod", C, "unready"), r.Unschedulable(5, C, "pod anti-affinity")]
    running = [Phase(1, "steps"), placed(A, "node-1"), placed(B, "node-2")]
    (stuck,) = unschedulable(Journal([*old, new, *pending, *running]), [C], 9)
    assert stuck.fix.endswith("add a zone")
    assert ("maxSurge: 0" in stuck.fix) == is_rollout


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"text": "no scale", "jobs": ["migrate"], "healthy": 2}, "the Job migrate"),
        ({"text": "no scale"}, "SyncFailed: no scale"),
        ({"overlaps": ["all"], "healthy": 2}, "web and all overlap"),
        ({"unready": [DB]}, "also selects db-0"),
        ({"has_allowance": True}, "it requires 1"),
    ],
)
def test_a_budget_that_allows_a_disruption_is_not_told_to(fields, words):
    (diagnosis,) = of_drain(Journal([r.DrainBlocked(9, A, "web", required=1, **fields)]), 9)
    assert words in diagnosis.text
    assert "allow one disruption" not in diagnosis.fix
