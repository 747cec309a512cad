"""Blocked egress makes a run inconclusive if it was needed, and excuses nothing else."""

import pytest

from k8slite.lab.journal import Listing, Op, Probe, Readiness, Step, WorkloadState
from k8slite.lab.journal.egress_records import EgressBlocked
from tests.k8slite.lab.journals import RECORDS, judged, of, troubles

POD, BUCKET = "default/web-1", "s3.example.com:443"
LIMIT = [{"errors": {"max": "5%", "load": "http"}}]
REQUESTS = list(filter(of(Op, load="http", outcome="ok"), RECORDS))
BROKEN = set(REQUESTS[60:160:2])
TELEMETRY = [second + 0.021 for second in range(21)]
STUCK = Readiness(16, "pod", POD, "unready", "CrashLoopBackOff", "node-1")
NOT_READY = WorkloadState(20.1, "deployment/web", "unready", "1 of 2 pods are ready")


def blocked(times, sender=POD):
    return EgressBlocked(times[0], sender, BUCKET, "192.0.2.10", times=times, allowed="db:5432")


def during(requests):
    return sorted((op.sent + op.end) / 2 for op in requests)


def failing(record):
    is_broken = isinstance(record, Op) and record in BROKEN
    return record._replace(outcome="fail", error="HTTP 502") if is_broken else record


def test_a_pass_lists_the_destinations_and_the_flag_that_allows_them():
    verdict = judged(blocked(TELEMETRY), expect=LIMIT)
    assert verdict.result == "pass"
    assert f"{BUCKET} (192.0.2.10, from {POD})" in verdict.headline
    assert f"--allow-egress=db:5432,{BUCKET}" in verdict.headline
    assert verdict.to_json()["blockedEgress"][0]["attempts"] == len(TELEMETRY)


@pytest.mark.parametrize("expect", [LIMIT, []])
def test_requests_that_needed_a_destination_are_inconclusive(expect):
    verdict = judged(blocked(during(BROKEN)), change=failing, expect=expect)
    assert verdict.result == "inconclusive"
    assert f"50 failed requests of http needed {BUCKET}" in verdict.reason


@pytest.mark.parametrize("times", [TELEMETRY, during(REQUESTS)], ids=["timer", "every request"])
def test_attempts_that_successful_requests_also_meet_excuse_no_errors(times):
    assert troubles(judged(blocked(times), change=failing, expect=LIMIT)) == {"errors": "fail"}


@pytest.mark.parametrize(
    ("record", "result"),
    [
        (blocked([17.0]), "inconclusive"),
        (blocked([17.0], "node-1"), "inconclusive"),
        (blocked([1.0]), "fail"),
        (blocked([17.0], "default/web-2"), "fail"),
    ],
)
def test_an_unready_pod_is_excused_only_by_its_own_attempts_since_it_was_ready(record, result):
    assert judged(STUCK, NOT_READY, record).result == result


@pytest.mark.parametrize(("born", "result"), [(4.0, "inconclusive"), (18.0, "fail")])
def test_a_blocked_webhook_excuses_a_workload_only_if_no_pod_was_created_since(born, result):
    pod = Readiness(born, "pod", "default/web-3", "unready", "Pending")
    assert judged(pod, NOT_READY, blocked([17.0], "the API server")).result == result


def test_a_lost_write_fails_although_a_pod_needed_egress():
    def emptied(record):
        return record._replace(items=()) if isinstance(record, Listing) else record

    verdict = judged(STUCK, NOT_READY, blocked([17.0]), change=emptied)
    assert troubles(verdict)["appReady"] == "inconclusive"
    assert troubles(verdict)["writes"] == "fail"


@pytest.mark.parametrize(
    ("times", "result"), [([17.5], "inconclusive"), ([3.0], "fail"), (TELEMETRY, "fail")]
)
def test_a_failed_step_or_probe_is_excused_only_by_new_attempts_at_its_time(times, result):
    step = Step(17, 19, "run check.sh", "exit code 1", "", "run")
    assert judged(step, blocked(times)).result == result
    probe = Probe(20.4, 0, False, "exit code 1", began=17)
    expect = [{"command": {"run": "check.sh"}}]
    assert judged(probe, blocked(times), drop=of(Probe), expect=expect).result == result
