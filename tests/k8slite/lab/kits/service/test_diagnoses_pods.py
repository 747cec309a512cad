"""A cause is what happened to the pod that got the request, and the fix suits its manifest."""

import pytest

from k8slite.lab.journal import PodEvent, Step
from k8slite.lab.journal.service_records import (
    LOST,
    NOT_ATTACHED,
    REFUSED,
    ContainerStopping,
    PodSettings,
    PodTerminating,
)
from tests.k8slite.lab.journals import judged
from tests.k8slite.lab.kits.service.test_diagnoses import (
    BOTH,
    DB,
    ERROR,
    REQUESTS,
    TIMEOUT,
    A,
    B,
    C,
    causes,
    check_of,
    dependency,
    endpoints,
    evicted,
    fault,
    gap,
    pod,
    restart,
)


def diagnoses(records, start, stop, error=REFUSED, *, at=A, reused=False, lasts=0.1, since=0):
    """B always serves. The pod `at` gets requests from `since` on, and fails from `start` on."""
    ops = [op.delivered_to(B) for op in REQUESTS]
    for op in (op.delivered_to(at, reused=reused) for op in REQUESTS if since <= op.t <= stop):
        fails = op._replace(end=op.t + lasts, outcome="fail", error=error)
        ops.append(fails if op.t >= start else op)
    limit = {"load": "http", "max": "0%"}
    return check_of("errors", limit, [BOTH, *records, *ops]).violation.diagnoses


def stopping(container="web", code=0, **stages):
    return [
        ContainerStopping(t, A, container, stage, "no such file", grace=5, code=code)
        for stage, t in stages.items()
    ]


def deleted(*stops, **settings):
    reports = [report for stop in stops for report in stop]
    known = PodSettings(0, A, **{"servers": ["web"], **settings})
    return [known, PodTerminating(30, A), endpoints(30, B), *reports]


AT_ONCE = stopping(signal=30, exit=30.1)
SLEEPS = stopping(sleep=30, signal=35, exit=35.5)
KILLED = stopping(sleep=30, signal=35, exit=40, code=137)
BACKEND = stopping("backend", signal=30, exit=30.1)
LATE_BACKEND = stopping("backend", sleep=30, signal=35, exit=35.1)
REUSED = {"reused": True}
SHUTDOWNS = {
    "no hook": ([AT_ONCE], (30, 32), {}, "terminatingPod", "add a preStop"),
    "any status": ([AT_ONCE], (30, 32, "status 404"), {}, "terminatingPod", "add a preStop"),
    "a reset backlog": ([AT_ONCE], (29.5, 32, LOST), {"lasts": 1}, "terminatingPod", "add"),
    "another pod": ([AT_ONCE], (30, 32), {"at": C}, "", ""),
    "before SIGTERM": ([SLEEPS], (30, 32), {}, "", ""),
    "a short sleep": ([stopping(sleep=30, signal=31)], (31, 32), {}, "terminatingPod", "to 5s"),
    "slow proxies": ([SLEEPS], (35, 36), {}, "terminatingPod~", "to 10s"),
    "a hook that stops it": (
        [stopping(hook=30, signal=35)],
        (30, 32),
        {},
        "terminatingPod",
        "begin",
    ),
    "a failed hook": (
        [stopping(hook=30, hookFailed=30, signal=30)],
        (30, 32),
        {},
        "hookFailed",
        "repair",
    ),
    "a sidecar's failed hook": (
        [AT_ONCE, stopping("log", hookFailed=30, signal=30, exit=31)],
        (30, 32),
        {},
        "terminatingPod",
        "add",
    ),
    "an endless hook": (
        [stopping(hook=30, hookTimedOut=35, signal=35)],
        (35, 35, LOST),
        REUSED,
        "gracePeriod",
        "raise",
    ),
    "an open request": ([SLEEPS], (31, 32, LOST), {"lasts": 4}, "droppedRequests", "finish"),
    "an open connection": ([SLEEPS], (35, 36, LOST), REUSED, "droppedRequests", "finish"),
    "the backend": (
        [SLEEPS, BACKEND],
        (30, 32, "status 502"),
        {},
        "containerExitedFirst",
        "backend",
    ),
    "a backend that sleeps": (
        [SLEEPS, LATE_BACKEND],
        (35, 35, "status 502"),
        REUSED,
        "containerExitedFirst",
        "sidecar",
    ),
    "the server's own 503": (
        [SLEEPS, LATE_BACKEND],
        (35, 35, "status 503"),
        REUSED,
        "refusedRequests",
        "keep answering",
    ),
    "an unrelated container": (
        [SLEEPS, BACKEND],
        (35, 35, LOST),
        REUSED,
        "droppedRequests",
        "finish",
    ),
    "it serves until SIGKILL": ([KILLED], (40, 40, LOST), REUSED, "ignoredSigterm", "on SIGTERM"),
    "it stops reading": ([KILLED], (35, 39, LOST), {**REUSED, "lasts": 5}, "gracePeriod", "raise"),
    "it drains until SIGKILL": ([KILLED], (31, 32, LOST), {"lasts": 9}, "gracePeriod", "raise"),
}


@pytest.mark.parametrize(
    ("stops", "failures", "options", "cause", "fix"), SHUTDOWNS.values(), ids=SHUTDOWNS
)
def test_a_shutdown_is_blamed_for_its_stage_at_the_request(stops, failures, options, cause, fix):
    found = diagnoses(deleted(*stops), *failures, **options)
    assert causes(found) == cause
    assert all(fix in diagnosis.fix for diagnosis in found)


def test_the_advised_sleep_outlasts_the_propagation_delay_and_fits_the_grace_period():
    task = fault("maintenance", A, maintenance={"task": "drain", "propagationDelay": "20s"})
    (found,) = diagnoses([*deleted(SLEEPS), *task], 35, 39)
    assert causes([found]) == "terminatingPod"
    assert "to 23s, and raise terminationGracePeriodSeconds" in found.fix


def test_a_server_behind_a_shell_is_not_told_to_handle_sigterm():
    (found,) = diagnoses(deleted(KILLED, shells=["web"]), 40, 40, LOST, reused=True)
    assert found.fix.startswith("start the server with `exec`")
    assert "137" in found.text


@pytest.mark.parametrize(
    ("at", "error", "expected"),
    [
        (A, REFUSED, "terminatingPod"),
        (C, REFUSED, "notListening"),
        (C, ERROR, "notServing"),
        (C, TIMEOUT, "notServing~"),
    ],
)
def test_a_starting_and_a_terminating_pod_are_told_apart(at, error, expected):
    serves = REQUESTS[-1].delivered_to(C)
    records = [*deleted(AT_ONCE), endpoints(30, B, C, probed=False), serves]
    assert causes(diagnoses(records, 30, 32, error, at=at, since=30)) == expected


@pytest.mark.parametrize(("name", "expected"), [(A, "crashed~"), (B, "")])
def test_a_restart_explains_only_the_failures_of_its_pod(name, expected):
    assert causes(diagnoses([restart(33, name)], 30, 32, "status 502")) == expected


@pytest.mark.parametrize(
    ("stop", "expected"), [(42, "needsDependency"), (80, "noReconnect needsDependency")]
)
def test_a_silent_dependency_is_named_although_it_stays_an_endpoint(stop, expected):
    silent = [dependency()[0], *fault("pause", DB)]
    assert causes(diagnoses(silent, 30, stop, ERROR)) == expected


def test_a_cause_that_all_possible_pods_share_is_named_without_a_pod():
    records = [BOTH, PodTerminating(30, A), PodTerminating(30, B), endpoints(30, C)]
    (found,) = diagnoses(records, 30, 31, at=None)
    assert found.text == "requests reached a pod while it was terminating"


def test_the_last_replica_is_not_told_to_sleep_longer():
    records = [endpoints(2, A), *gap(), evicted(30, A), *SLEEPS]
    assert causes(diagnoses(records, 35, 37)) == "noBudget"


@pytest.mark.parametrize(
    ("settings", "fix"),
    [
        ({}, "use a rolling update"),
        ({"claims": ["data"]}, "accept the downtime"),
        ({"owner": "StatefulSet"}, "run at least two"),
    ],
)
def test_a_rolling_update_is_advised_only_where_it_can_work(settings, fix):
    records = [endpoints(2, A), *gap(), PodTerminating(30, A), PodSettings(0, A, **settings)]
    (found,) = diagnoses(records, 30, 44, at="", since=30)
    assert (found.fix.startswith(fix), found.requests) == (True, 29)


@pytest.mark.parametrize(("name", "expected"), [(C, "multiAttach"), (DB, "")])
def test_a_stuck_rollout_names_the_volume_of_its_own_new_pod(name, expected):
    stuck = [*fault("maintenance", A), Step(30, 40, "rollout", "stuck", kind="maintenance")]
    waits = [pod(31, name, "unready"), PodEvent(31, name, NOT_ATTACHED, "Multi-Attach error")]
    verdict = judged(*stuck, *waits)
    assert causes(verdict.check("run").violation.diagnoses) == expected


@pytest.mark.parametrize(("serves_until", "needs_sleep"), [(30.5, True), (33, False)])
def test_a_last_pod_that_waits_for_the_proxies_by_itself_needs_no_sleep(serves_until, needs_sleep):
    ops = [op.delivered_to(A) for op in REQUESTS if op.t < serves_until + 1]
    ops = [op._replace(outcome="fail", error=REFUSED) if op.t > serves_until else op for op in ops]
    records = [endpoints(0, A), PodSettings(0, A, servers=["web"]), PodTerminating(30, A, True)]
    records += [*gap(), *stopping(signal=30, exit=serves_until), *ops]
    found = check_of("errors", {"load": "http", "max": "0%"}, records).violation.diagnoses
    assert found[0].cause != "terminatingPod"
    assert ("terminatingPod" in causes(found)) == needs_sleep
