"""The causes of failed steps, unready workloads and slow requests: a journal in, causes out."""

import pytest

from k8slite.lab.journal import Readiness, Step, WorkloadState
from k8slite.lab.journal.service_records import DrainBlocked, Unschedulable
from tests.k8slite.lab.journals import judged
from tests.k8slite.lab.kits.service.test_diagnoses import (
    REQUESTS,
    causes,
    check_of,
    endpoints,
    gap,
    pod,
    restart,
)

A, B, C = (f"default/web-{number}" for number in (1, 2, 3))
NO_ROOM = [pod(5, C, "unready", ""), Unschedulable(5, C, "full", [A])]


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([DrainBlocked(8, A, "b"), DrainBlocked(10, A, "b")], ""),
        ([DrainBlocked(9, A, "b", healthy=2, required=1)], ""),
        ([DrainBlocked(9, A, "b"), DrainBlocked(9, B, "b")], "drainBlocked"),
        ([DrainBlocked(9, A, "b"), *NO_ROOM, pod(8.5, C)], "drainBlocked unschedulable"),
        ([DrainBlocked(9, A, "b"), *NO_ROOM, pod(7, C)], "drainBlocked"),
    ],
)
def test_a_drain_is_explained_by_what_blocked_it_at_its_end(records, expected):
    found = judged(Step(5, 9, "drain", "stuck"), *records).check("run").violation.diagnoses
    assert causes(found) == expected
    assert sum(bool(diagnosis.fix) for diagnosis in found) == bool(found)


@pytest.mark.parametrize(
    ("start", "stop", "count"), [(1, 2, 0), (4, 6, 1), (8, 12, 1), (12, 14, 0)]
)
def test_an_outage_during_a_failed_step_is_mentioned_but_not_blamed(start, stop, count):
    outage = [endpoints(0, "n/x"), endpoints(start), endpoints(stop, "n/x")]
    violation = (
        judged(Step(0, 9, "ok"), Step(5, 9, "run", "failed"), *outage).check("run").violation
    )
    assert (causes(violation.diagnoses), len(violation.details)) == ("", count)


@pytest.mark.parametrize(
    ("name", "state", "expected"),
    [(B, "unready", "crashed~"), (A, "unready", ""), (B, "ready", "crashed~"), (B, "gone", "")],
)
def test_a_restart_explains_a_workload_only_if_its_pod_is_down_or_flaps(name, state, expected):
    verdict = judged(
        restart(6, B),
        Readiness(18, "pod", name, state, "", "node-2"),
        WorkloadState(20, "statefulset/web", "unready", "1 of 2 pods are ready", ""),
    )
    assert causes(verdict.check("appReady").violation.diagnoses) == expected


@pytest.mark.parametrize(("start", "expected"), [(30, "noEndpoints~"), (50, "")])
def test_an_outage_explains_only_the_slow_requests_of_its_time(start, expected):
    ops = [op._replace(end=op.t + 5) if start <= op.t <= start + 3 else op for op in REQUESTS]
    check = check_of("latency", {"load": "http", "max": "1s"}, [*gap(), *ops])
    assert causes(check.violation.diagnoses) == expected
