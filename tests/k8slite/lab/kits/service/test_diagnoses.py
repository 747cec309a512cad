"""A cause is named only for the requests that it can explain: a journal in, typed causes out."""

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import (
    End,
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    Journal,
    LoadStarted,
    Op,
    Phase,
    PodEvent,
    Readiness,
    Run,
)
from k8slite.lab.journal.service_records import (
    LOST,
    REFUSED,
    ContainerRestarted,
    PodStopped,
    PodTerminating,
    ServiceEndpoints,
    Unschedulable,
)

A, B, C, DB = "n/web-1", "n/web-2", "n/web-3", "n/db-0"
ERROR, TIMEOUT = "status 500", "timed out"
REQUESTS = [Op(n / 2, n / 2, n / 2 + 0.1, "http", "request", "ok") for n in range(20, 160)]


def endpoints(t, *pods, probed=True, service="n/web"):
    return ServiceEndpoints(t, service, len(pods), pods, () if probed else pods)


def pod(t, name, state="ready", place="node-1"):
    return Readiness(t, "pod", name, state, place=place)


def node(t, number, state="ready", zone="a"):
    return Readiness(t, "node", f"node-{number}", state, place=zone)


def fault(kind, *targets, start=29.9, stop=40, **step):
    started = FaultStarted(start, int(start), kind, kind, targets, step=step)
    return [started, FaultEvidence(start, started.id, "seen"), FaultEnded(stop, started.id)]


def restart(t, name=A, code=1, reason="", container="web"):
    return ContainerRestarted(t, name, container, code, reason)


def probe_kill(t, probe="liveness", more=""):
    return PodEvent(t, A, "Killing", f"Container web failed {probe} probe, will be restarted{more}")


def unhealthy(t, text="Readiness probe failed", name=A):
    return PodEvent(t, name, "Unhealthy", text)


def evicted(t, name, **fields):
    return PodTerminating(t, name, evicted=True, **fields)


def check_of(name, limit, records):
    cluster = [node(0, 1), node(0, 2), node(0, 3, zone="b"), pod(0, A), pod(0, B, place="node-2")]
    run = [Run(always=False, expect=[{name: limit}]), Phase(20, "steps"), Phase(70, "recovery")]
    load = LoadStarted(10, "http", "http", 2, options={"service": "n/web"})
    return judge(Journal([*run, load, *cluster, endpoints(0, A), *records, End(80)])).check(name)


def diagnoses(records, *periods, error=REFUSED):
    ops = [
        op._replace(outcome="fail", error=error) if any(a <= op.t <= b for a, b in periods) else op
        for op in REQUESTS
    ]
    return check_of("errors", {"load": "http", "max": "0%"}, [*records, *ops]).violation.diagnoses


def causes(found):
    """The causes. A tilde marks those that a busy machine can bring about."""
    return " ".join(diagnosis.cause + "~" * diagnosis.depends_on_speed for diagnosis in found)


def gap(start=30, stop=40):
    return [endpoints(start), pod(start, A, "unready"), endpoints(stop, A)]


def two(place="node-2"):
    return [endpoints(1, A, B), pod(1, B, place=place), pod(30, B, "unready", place)]


def no_room(t, siblings=(A,)):
    return [pod(t, C, "unready", ""), Unschedulable(t, C, "full", siblings)]


UNKNOWN = "noEndpoints~"
OUTAGES = {
    "no evidence": ([], UNKNOWN),
    "its node is killed": (fault("kill", "node-1"), "singleReplica"),
    "it is killed": (fault("kill", A), "singleReplica"),
    "it is killed for a moment": (fault("kill", A, start=27.5, stop=27.5), "singleReplica~"),
    "it was killed long before": (fault("kill", A, start=22, stop=26), UNKNOWN),
    "it is killed later": (fault("kill", A, start=35), UNKNOWN),
    "another pod is killed": (fault("kill", B), UNKNOWN),
    "it is cut off": (fault("partition", A), "singleReplica"),
    "it is in maintenance": (fault("maintenance", A), UNKNOWN),
    "both are killed": ([*two(), *fault("kill", A, B)], UNKNOWN),
    "the last of two is killed": ([*two(), endpoints(25, A), *fault("kill", "node-1")], UNKNOWN),
    "it was scaled down before": ([*two(), endpoints(15, A), *fault("kill", A)], "singleReplica"),
    "one node": ([*two("node-1"), *fault("kill", "node-1", stop=32)], "sameNode"),
    "one node, scaled up": ([pod(1, B), endpoints(25, A, B), *fault("kill", "node-1")], "sameNode"),
    "one node, cut off": (
        [*two("node-1"), *fault("partition", "node-1"), node(35, 1, "unready")],
        "sameNode",
    ),
    "one node, slow": ([*two("node-1"), *fault("delay", "node-1")], UNKNOWN),
    "one zone": ([*two(), *fault("kill", "node-1", "node-2")], "sameZone"),
    "two of three zones": (
        [*two("node-3"), node(0, 4, zone="c"), *fault("kill", "node-1", "node-3")],
        UNKNOWN,
    ),
    "half a zone": ([*two(), *fault("kill", "node-1")], UNKNOWN),
    "evicted": ([evicted(30.25, A), evicted(30, DB)], "noBudget"),
    "evicted, then recreated": ([evicted(29, A), pod(29.5, A, "unready"), pod(40, A)], "noBudget"),
    "evicted later": ([evicted(31, A)], UNKNOWN),
    "a namesake was evicted": ([evicted(22, A), pod(25, A)], UNKNOWN),
    "evicted, unlike its namesake": (
        [PodTerminating(22, A), pod(25, A), evicted(30, A)],
        "noBudget",
    ),
    "evicted and killed": ([evicted(30, A), *fault("kill", A)], "noBudget"),
    "a budget allowed the last": (
        [*two(), evicted(29, B), evicted(30, A, budgets=["b"])],
        "weakBudget",
    ),
    "one of two evicted": ([*two(), evicted(30, A)], UNKNOWN),
    "evicted and deleted": ([*two(), evicted(30, A), PodTerminating(30, B)], UNKNOWN),
    "evicted after a rollout": (
        [*two(), PodTerminating(25, B), endpoints(25, A), evicted(30, A)],
        "noBudget",
    ),
    "its predecessor was evicted": ([endpoints(1, C), evicted(22, C), endpoints(22, A)], UNKNOWN),
    "deleted": ([PodTerminating(30, A), *fault("delay", A)], "noEndpoints"),
    "deleted by a fault": ([PodTerminating(30, A), *fault("delete", A)], "singleReplica"),
    "restarted while frozen": ([restart(35), *fault("pause", A)], "singleReplica"),
    "crashed while cut off": ([restart(35), *fault("partition", A)], f"crashed~ {UNKNOWN}"),
    "crashed at the start": ([restart(29.5)], f"crashed~ {UNKNOWN}"),
    "restarted at the end": ([restart(40.5)], f"crashed~ {UNKNOWN}"),
    "other crashes": ([restart(28), restart(35, DB), restart(42)], UNKNOWN),
    "unready": ([unhealthy(28.5), unhealthy(30, name=DB)], "readinessProbe"),
    "a probe timed out": ([unhealthy(30, "Readiness probe failed: timeout")], "readinessProbe~"),
    "unready for long": ([unhealthy(39)], "readinessProbe"),
    "other probes": ([unhealthy(27), unhealthy(30, "Liveness"), unhealthy(30, name=B)], UNKNOWN),
    "its node is unready": ([unhealthy(30), node(30, 1, "unready")], UNKNOWN),
    "its node is gone": ([unhealthy(30), node(30, 1, "gone")], UNKNOWN),
    "its node is unknown": ([unhealthy(30), pod(30, A, "unready", "")], "readinessProbe"),
    "left out": ([pod(30, A), *fault("maintenance", A)], "noMatch"),
    "a new pod is left out": (
        [pod(29, C), *fault("kill", DB, start=22, stop=29), *fault("kill", DB, start=34)],
        "noMatch",
    ),
    "left out during a fault": ([pod(29, C), *fault("kill", DB, start=33)], UNKNOWN),
    "left out after a fault": ([pod(29, C), *fault("kill", DB, start=22, stop=31)], UNKNOWN),
    "ready too late, or unrelated": ([pod(32, C), pod(29, DB)], UNKNOWN),
    "no room": (no_room(39), f"{UNKNOWN} unschedulable"),
    "no room since long": (no_room(22), f"{UNKNOWN} unschedulable"),
    "no room for its namesake": (
        [pod(31, A, "unready", ""), Unschedulable(31, A, "full")],
        f"{UNKNOWN} unschedulable",
    ),
    "no room without its node": (
        [*no_room(33), *fault("kill", "node-1")],
        "singleReplica unschedulable",
    ),
    "no room afterwards": (no_room(41), UNKNOWN),
    "no room for another": (no_room(33, [DB]), UNKNOWN),
    "no room for a moment": ([*no_room(33), pod(33.25, C, "unready")], UNKNOWN),
    "no room for two seconds": ([*no_room(33), pod(35, C, "unready")], f"{UNKNOWN} unschedulable"),
    "no room for a deleted pod": ([*no_room(22), pod(25, C, "gone", "")], UNKNOWN),
}


@pytest.mark.parametrize(("records", "expected"), OUTAGES.values(), ids=OUTAGES)
def test_an_outage_is_blamed_on_evidence_about_its_own_pods_and_time(records, expected):
    assert causes(diagnoses([*gap(), *records], (30, 40))) == expected


def rollout(exit_at, code=0, *, probed=True, pre_stop=False):
    others = [PodStopped(22, A), PodStopped(30, DB), PodStopped(30, C)]
    ending = [PodTerminating(30, A, pre_stop), PodStopped(exit_at, A, code)]
    return [endpoints(30, B, probed=probed), *others, *ending]


def dependency(start=30, stop=40, name="db", member=DB):
    states = [(0, member), (start,), *([(stop, member)] if stop else [])]
    return [endpoints(*state, service=f"n/{name}") for state in states]


BOTH = endpoints(1, A, B)
PERIODS = {
    "an outage": (gap(), ERROR, UNKNOWN, 29, 41),
    "a second outage": (
        [*gap(21, 22), *gap(), evicted(30, A), pod(40, A)],
        ERROR,
        "noBudget",
        29,
        41,
    ),
    "a brief outage": ([*gap(30, 32), pod(29, C)], ERROR, UNKNOWN, 29, 33),
    "a lost node": ([*fault("kill", "node-1"), *gap(50, 60)], ERROR, "singleReplica", 30, 41),
    "a crash": ([restart(30)], LOST, "crashed~", 27.5, 30),
    "a back-off": (
        [BOTH, endpoints(30, B), endpoints(49.5, A, B), restart(50)],
        LOST,
        "crashed~",
        28,
        32.5,
    ),
    "a frozen pod": ([BOTH, *fault("pause", B)], TIMEOUT, "notNoticed~", 30, 41),
    "a frozen pod without a probe": (
        [endpoints(1, A, B, probed=False), *fault("pause", B)],
        TIMEOUT,
        "notNoticed~",
        30,
        41,
    ),
    "a node that is noticed": (
        [BOTH, *fault("partition", "node-1"), node(35, 1, "unready"), endpoints(35, B)],
        TIMEOUT,
        "notNoticed~",
        30,
        37.5,
    ),
    "a quick exit": (rollout(31), "status 503", "terminatingPod", 29.5, 32.5),
    "a late removal": (
        [PodTerminating(30, A), endpoints(35, B)],
        TIMEOUT,
        "terminatingPod",
        29.5,
        37.5,
    ),
    "a closed port": (rollout(50, 137), REFUSED, "terminatingPod", 29.5, 32.5),
    "a short sleep": (rollout(33.5, pre_stop=True), REFUSED, "terminatingPod~", 32, 32.5),
    "one suspect": (rollout(50, probed=False), TIMEOUT, "terminatingPod", 29.5, 32.5),
    "open requests": (rollout(50, pre_stop=True), LOST, "droppedRequests", 29.5, 49.5),
    "a new pod": ([endpoints(30, A, B, probed=False)], REFUSED, "notListening", 29.5, 31.5),
}


@pytest.mark.parametrize(
    ("records", "error", "cause", "first", "last"), PERIODS.values(), ids=PERIODS
)
def test_an_event_explains_only_the_failures_around_it(records, error, cause, first, last):
    times = (first - 1, first, last, last + 1)
    assert [causes(diagnoses(records, (t, t), error=error)) for t in times] == [
        "",
        cause,
        cause,
        "",
    ]


CACHE = {"name": "cache", "member": "n/cache-0"}
FAILURES = {
    "a crashed pod sends no status": ([restart(30)], ERROR, [(30, 31)], ""),
    "a frozen pod sends no status": ([BOTH, *fault("pause", B)], ERROR, [(30, 40)], ""),
    "a terminating pod causes any status": (rollout(31), ERROR, [(30, 31)], "terminatingPod"),
    "two suspects": (rollout(50, probed=False), REFUSED, [(30, 31)], ""),
    "a starting pod causes no timeout": ([endpoints(30, B, probed=False)], TIMEOUT, [(30, 31)], ""),
    "an exit causes no refusal": (rollout(50, pre_stop=True), REFUSED, [(49, 50)], ""),
    "an exit causes no timeout": (rollout(50, pre_stop=True), TIMEOUT, [(49, 50)], ""),
    "a long sleep": (rollout(35, pre_stop=True), REFUSED, [(30, 33)], ""),
    "other pods": ([PodTerminating(30, B), restart(30, B)], REFUSED, [(30, 31)], ""),
    "an old pod without a probe": ([endpoints(30, A, probed=False)], REFUSED, [(30, 31)], ""),
    "a slow start": (rollout(31, probed=False), REFUSED, [(30, 39)], "notListening"),
    "a slow restart": (
        [endpoints(1, A, probed=False), restart(30)],
        REFUSED,
        [(30, 45)],
        "notListening crashed~",
    ),
    "an earlier start": (
        [endpoints(22, A, B, probed=False), *rollout(50)],
        REFUSED,
        [(30, 31)],
        "terminatingPod",
    ),
    "a later start": (
        [ServiceEndpoints(33, "n/web", 2, [B, C], [C]), *rollout(50)],
        REFUSED,
        [(30, 31)],
        "terminatingPod",
    ),
    "a rollout during a reset": (
        [*rollout(31), *fault("reset", A, stop=33)],
        REFUSED,
        [(30, 32.5)],
        "",
    ),
    "a rollout after a reset": (
        [*rollout(31), *fault("reset", A, start=26.5, stop=27)],
        REFUSED,
        [(30, 30)],
        "terminatingPod",
    ),
    "a rollout on a slow node": (
        [*rollout(31), *fault("delay", "node-1")],
        TIMEOUT,
        [(30, 31)],
        "",
    ),
    **{
        f"refusals during {kind}": (
            [*rollout(31), *fault(kind, A)],
            REFUSED,
            [(30, 31)],
            "terminatingPod",
        )
        for kind in ("delay", "bandwidth", "drop", "slow-disk", "skew", "maintenance")
    },
    "a fault of the store": (
        [*rollout(31), *fault("kill", "raft-1")],
        REFUSED,
        [(30, 31)],
        "terminatingPod",
    ),
    "a small share": ([restart(30)], LOST, [(30, 31.5), (50, 65)], ""),
    "a fair share": ([restart(30)], LOST, [(30, 31.5), (50, 55)], "crashed~"),
    "far more failures at other times": (gap(), LOST, [(30, 33), (50, 70)], ""),
    "a total outage among many failures": (gap(), LOST, [(29, 40), (50, 80)], UNKNOWN),
    "a partial outage among many failures": (gap(), LOST, [(30, 38), (50, 80)], UNKNOWN),
    "two crashes add up": (
        [restart(30), restart(40), restart(50, reason="OOMKilled")],
        LOST,
        [(30, 31), (40, 41), (50, 52)],
        "crashed~ oomKilled",
    ),
    "an outage to the end": (gap()[:2], LOST, [(70, 80)], UNKNOWN),
    "a dependency": (dependency(), ERROR, [(30, 49)], UNKNOWN),
    "a dependency refuses nothing": (dependency(), REFUSED, [(30, 40)], ""),
    "a dependency that few requests need": (dependency(), ERROR, [(30, 34)], UNKNOWN),
    "a dependency that most requests need": (dependency(), ERROR, [(33, 38)], UNKNOWN),
    "a dependency that failed later": (dependency(), ERROR, [(23, 40)], ""),
    "another Service of the same pods": (dependency(member=A), ERROR, [(30, 40)], ""),
    "two Services of one dependency": (
        [*dependency(), *dependency(name="all")],
        ERROR,
        [(30, 40)],
        UNKNOWN,
    ),
    "two dependencies at once": ([*dependency(), *dependency(31, **CACHE)], ERROR, [(30, 80)], ""),
    "one dependency first": (
        [*dependency(33, **CACHE), *dependency(), evicted(30, DB)],
        ERROR,
        [(30, 40)],
        "noBudget",
    ),
    "two dependencies in turn": (
        [*dependency(), *dependency(55, 60, **CACHE), evicted(30, DB)],
        ERROR,
        [(30, 40), (55, 60)],
        f"noBudget {UNKNOWN}",
    ),
    "no reconnection": (dependency(), ERROR, [(30, 40), (48, 80)], f"noReconnect {UNKNOWN}"),
    "a late reconnection": (dependency(), ERROR, [(30, 70)], f"noReconnect {UNKNOWN}"),
    "a dependency that fails again": (
        [*dependency(), endpoints(45, service="n/db")],
        ERROR,
        [(30, 80)],
        UNKNOWN,
    ),
}


@pytest.mark.parametrize(
    ("records", "error", "periods", "expected"), FAILURES.values(), ids=FAILURES
)
def test_a_cause_must_fit_the_kind_and_the_rate_of_the_failures(records, error, periods, expected):
    assert causes(diagnoses(records, *periods, error=error)) == expected


KILL = fault("kill", A)
FAILED = unhealthy(29, "Liveness probe failed: 500")
SPARING = [
    "pause",
    "partition",
    "delay",
    "drop",
    "bandwidth",
    "reset",
    "fail-dns",
    "slow-disk",
    "hang-disk",
    "fill",
    "skew",
    "stress",
    "api",
]
RESTARTS = {
    "before the steps": ([probe_kill(18), restart(19)], 0, ""),
    "as the steps begin": ([probe_kill(19.5), restart(20)], 1, "livenessProbe~"),
    "killed": ([*KILL, restart(30), restart(41, container="other")], 0, ""),
    "killed repeatedly": ([*KILL, restart(31), restart(38.5), restart(41)], 0, ""),
    "killed with its node": (
        [*fault("kill", "node-1"), pod(35, A, "gone", ""), restart(41)],
        0,
        "",
    ),
    "moved to a killed node": (
        [*fault("kill", "node-2"), pod(35, A, place="node-2"), restart(41)],
        0,
        "",
    ),
    "before the kill": ([*KILL, restart(29), restart(41)], 1, "crashed~"),
    "again after the kill": ([*KILL, restart(39.5), restart(45)], 1, "crashed~"),
    "beside the kill": ([endpoints(1, A, B), *KILL, restart(41, B)], 1, "crashed~"),
    "during the outage of another Service": ([*KILL, restart(41, B)], 1, "crashed"),
    "ready just before the report": ([*KILL, pod(42.5, A), restart(45)], 0, ""),
    "ready since the kill": ([*KILL, pod(41, A), restart(45)], 1, "crashed~"),
    "reported late": ([*KILL, restart(55)], 0, ""),
    "survived the kill": ([*KILL, restart(65)], 1, "crashed~"),
    "down since the kill": ([*KILL, pod(41, A, "unready"), restart(65)], 0, ""),
    "killed while slow": ([*fault("delay", A, start=25), *KILL, restart(41)], 0, ""),
    "out of memory": ([*KILL, restart(35, reason="OOMKilled")], 1, "oomKilled"),
    "other reasons": (
        [restart(35, reason="Error"), restart(36, reason="StartError")],
        2,
        "crashed~",
    ),
    "drained": (
        [*fault("maintenance", A, maintenance={"task": "drain"}), restart(35)],
        1,
        "crashed~",
    ),
    "the user's task": ([*fault("maintenance", A, maintenance="mine"), restart(35)], 0, ""),
    **{kind: ([*fault(kind, A), restart(35)], 1, "crashed~") for kind in SPARING},
    "a failed probe": ([*KILL, FAILED, probe_kill(30), restart(29.75)], 1, "livenessProbe"),
    "a probe during a kill": ([*KILL, probe_kill(35), restart(36)], 1, "livenessProbe~"),
    "a slow probe": (
        [
            unhealthy(29, "Liveness: timeout"),
            unhealthy(29),
            FAILED._replace(pod=B),
            FAILED._replace(pod=DB),
            probe_kill(30),
        ],
        1,
        "livenessProbe~",
    ),
    "a startup probe": (
        [unhealthy(29, "Startup: 500"), probe_kill(30, "startup")],
        1,
        "startupProbe~",
    ),
    "a crash, then a probe": (
        [FAILED, restart(29), probe_kill(30), probe_kill(31)],
        2,
        "crashed~ livenessProbe",
    ),
    "a repeated probe": (
        [FAILED, restart(25), probe_kill(30, more=" (2 times)"), restart(31)],
        2,
        "livenessProbe",
    ),
    **{
        f"exit code {code}": (
            [FAILED, restart(25, code=code), probe_kill(30, more=" (2 times)"), restart(31)],
            2,
            "crashed~ livenessProbe",
        )
        for code in (0, 2)
    },
    **{
        f"a freeze and a probe at {t}": (
            [*fault("pause", A), probe_kill(t)],
            1,
            f"livenessProbe{mark}",
        )
        for t, mark in ((28, "~"), (29, ""), (41, ""), (42, "~"))
    },
}


@pytest.mark.parametrize(("records", "count", "expected"), RESTARTS.values(), ids=RESTARTS)
def test_a_fault_or_a_probe_accounts_only_for_the_restarts_that_it_caused(records, count, expected):
    check = check_of("restarts", 0, records)
    found = check.violation.diagnoses if check.violation else ()
    assert (check.measurements[0].value, causes(found)) == (count, expected)
