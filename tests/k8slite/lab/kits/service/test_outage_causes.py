"""Each cause of an outage is named if the journal shows it, and never in a look-alike."""

import pytest

from k8slite.lab.journal import (
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    PodEvent,
    Readiness,
    Step,
    WorkloadState,
)
from k8slite.lab.journal.service_records import (
    REFUSED,
    ContainerRestarted,
    DrainBlocked,
    PodTerminating,
    Unschedulable,
)
from tests.k8slite.lab.journals import judged
from tests.k8slite.lab.kits.service.test_unknown_pods import (
    DB,
    DB_DOWN,
    endpoints,
    rollout,
    verdict_of,
)

# The sample has A on node-1 in zone-1, and B on node-2 in zone-2.
A, B, C, D = (f"default/web-{n}" for n in (1, 2, 3, 4))
TWO = endpoints(0, A, B)
GAP = [endpoints(5), endpoints(9, A)]
SECOND_GAP = [endpoints(3, B), endpoints(5), endpoints(9, A)]
NO_ROOM = [Readiness(5, "pod", C, "unready", "Pending"), Unschedulable(5, C, "0/2 nodes", [A])]


def fault(kind, *targets, start=4.9, stop=9, id_=7):
    started = FaultStarted(start, id_, kind, kind, targets)
    return [started, FaultEvidence(start, id_, "seen"), FaultEnded(stop, id_)]


def placed(pod, node, t=0):
    return Readiness(t, "pod", pod, "ready", place=node)


def evicted(*pods, t=5, budgets=()):
    return [PodTerminating(t, pod, evicted=True, budgets=budgets) for pod in pods]


def probe_kill(t, probe="liveness", pod=A, more=""):
    return PodEvent(
        t, pod, "Killing", f"Container web failed {probe} probe, will be restarted{more}"
    )


def unready(*pods):
    return [PodEvent(8, pod, "Unhealthy", "Readiness probe failed: 503", True) for pod in pods]


def diagnoses(records, start=5, stop=9, error=REFUSED, every=1):
    return verdict_of(records, start, stop, error, every).check("errors").violation.diagnoses


TOGETHER = [TWO, placed(B, "node-1")]
ONE_ZONE = [TWO, placed(B, "node-3"), Readiness(0, "node", "node-3", "ready", place="zone-1")]
NOT_READY = Readiness(5, "node", "node-1", "unready", "NodeStatusUnknown")
ROLLED_OUT = [TWO, endpoints(1, A, B, C), endpoints(2, B, C), endpoints(3, B, C, D)]
ROLLED_OUT += [PodTerminating(2, A), PodTerminating(4, B), endpoints(4, C, D)]

CASES = {
    "one node": ([*TOGETHER, *GAP, *fault("kill", "node-1")], ["sameNode"]),
    "cut off": ([*TOGETHER, *GAP, NOT_READY, *fault("partition", "node-1")], ["sameNode"]),
    "one node, only slow": ([*TOGETHER, *fault("delay", "node-1")], []),
    "one node, another lost": ([*TOGETHER, *fault("kill", "node-2")], []),
    "two nodes, one lost": ([TWO, *fault("kill", "node-1")], ["notNoticed"]),
    "one zone": ([*ONE_ZONE, *GAP, *fault("kill", "node-1", "node-3")], ["sameZone"]),
    "two zones, both lost": ([TWO, *GAP, *fault("kill", "node-1", "node-2")], ["noEndpoints"]),
    "one replica": ([*GAP, *fault("kill", A)], ["singleReplica"]),
    "one replica, after a rollout": (
        [endpoints(1, A, B), *SECOND_GAP, PodTerminating(3, A), *fault("kill", B)],
        ["singleReplica"],
    ),
    "the last of two replicas": ([TWO, *SECOND_GAP, *fault("kill", "node-2")], ["noEndpoints"]),
    "no budget": ([TWO, *GAP, *evicted(A, B)], ["noBudget"]),
    "no budget, after a rollout": ([*ROLLED_OUT, *GAP, *evicted(C, D)], ["noBudget"]),
    "no budget, under a delay": ([*GAP, *evicted(A), *fault("delay", A, start=1)], ["noBudget"]),
    "a weak budget": ([*GAP, *evicted(A, budgets=["web"])], ["weakBudget"]),
    "deleted, not evicted": ([*GAP, PodTerminating(5, A)], ["noEndpoints"]),
    "a StatefulSet's earlier eviction": (
        [*GAP, *evicted(A, t=1), placed(A, "node-1", 2), *unready(A)],
        ["readinessProbe"],
    ),
    "one of two failed its probe": ([TWO, *GAP, *unready(A)], ["noEndpoints"]),
    "a dead kubelet": ([*GAP, NOT_READY, *unready(A)], ["noEndpoints"]),
    "liveness, under a partition": (
        [*GAP, *fault("partition", A), probe_kill(5), ContainerRestarted(6, A, "web", 137)],
        ["livenessProbe", "noEndpoints"],
    ),
    "startup": (
        [*GAP, probe_kill(6, "startup"), ContainerRestarted(7, A, "web", 137)],
        ["startupProbe", "noEndpoints"],
    ),
    "out of memory, under stress": (
        [*GAP, *fault("stress", A), ContainerRestarted(6, A, "web", 137, "OOMKilled")],
        ["oomKilled", "noEndpoints"],
    ),
    "no room": ([*GAP, *evicted(A), *NO_ROOM], ["noBudget", "unschedulable"]),
    "no room for a moment": ([*GAP, *evicted(A), *NO_ROOM, placed(C, "node-2", 5.2)], ["noBudget"]),
    "no room for another workload": (
        [*GAP, *evicted(A), NO_ROOM[0], NO_ROOM[1]._replace(siblings=[DB])],
        ["noBudget"],
    ),
}  # fmt: skip


@pytest.mark.parametrize(("records", "causes"), CASES.values(), ids=CASES)
def test_an_outage_has_only_the_causes_that_the_journal_shows(records, causes):
    gone = Readiness(5, "pod", A, "unready", "NotReady", "node-1")
    found = diagnoses([*records, gone] if GAP[0] in records else records)
    assert [each.cause for each in found] == causes


@pytest.mark.parametrize(
    ("new", "cause"), [([placed(C, "node-2", 7)], "noMatch"), ([], "noEndpoints")]
)
def test_a_new_pod_that_is_ready_and_no_endpoint_is_named_but_a_standby_is_not(new, cause):
    ending = [PodTerminating(8, A), Readiness(8, "pod", A, "gone"), endpoints(8)]
    records = [*ending, *new, endpoints(18, C)]
    assert [each.cause for each in diagnoses(records, 8, 18)] == [cause]


def test_the_last_of_several_replicas_is_not_called_the_only_one():
    (found,) = diagnoses([TWO, *SECOND_GAP, *evicted(B)])
    assert "its last ready replica was evicted" in found.text
    assert "two replicas" not in found.fix


def test_a_delay_does_not_hide_why_connections_were_refused():
    records = [*rollout(5.5), *fault("delay", A, start=1, stop=12)]
    assert [each.cause for each in diagnoses(records, 5, 6)] == ["terminatingPod"]


@pytest.mark.parametrize(("lost_at", "named"), [(3, []), (5, ["default/db"])])
def test_of_two_services_only_one_that_went_down_first_is_blamed(lost_at, named):
    times = ((0, ["default/cache-0"]), (lost_at, []), (9, ["default/cache-0"]))
    cache = [endpoints(t, *pods, service="default/cache") for t, pods in times]
    db = [*DB_DOWN[:2], DB_DOWN[2]._replace(t=9)]
    found = diagnoses([*cache, *db], 3, 9, "status 500")
    assert [each.text.split()[0] for each in found] == named


def restart_causes(*records):
    violation = verdict_of(records, expect=[{"restarts": 0}]).check("restarts").violation
    return violation.diagnoses if violation else []


@pytest.mark.parametrize(
    ("records", "causes"),
    [
        ([ContainerRestarted(2, A, "web", 137), probe_kill(5)], ["crashed", "livenessProbe"]),
        ([ContainerRestarted(2, A, "web"), probe_kill(5, more=" (2 times)")], ["livenessProbe"]),
        (
            [probe_kill(2), ContainerRestarted(3, A, "web"), ContainerRestarted(9, A, "web", 2)],
            ["livenessProbe", "crashed"],
        ),
        ([*fault("kill", A), ContainerRestarted(10, A, "web", 137)], []),
        (
            [*fault("kill", A), placed(A, "node-1", 10), ContainerRestarted(18, A, "web", 2)],
            ["crashed"],
        ),
        (
            [placed(A, "node-2", 1), *fault("kill", "node-1"), ContainerRestarted(9, A, "web", 2)],
            ["crashed"],
        ),
    ],
)  # fmt: skip
def test_a_probe_or_a_fault_accounts_only_for_its_own_restarts(records, causes):
    assert [each.cause for each in restart_causes(*records)] == causes


def test_the_restart_of_a_sidecar_names_it():
    (found,) = restart_causes(ContainerRestarted(6, A, "proxy", 137, "OOMKilled"))
    assert found.text.startswith("the container proxy of web-1 was restarted")


def test_a_liveness_probe_that_ends_a_frozen_container_needs_no_fix():
    (found,) = restart_causes(*fault("pause", A), probe_kill(7))
    assert (found.cause, found.fix) == ("livenessProbe", "")


@pytest.mark.parametrize(("pod", "causes"), [(B, ["oomKilled"]), (A, [])])
def test_a_restart_explains_an_unready_workload_only_if_that_pod_is_down(pod, causes):
    verdict = judged(
        ContainerRestarted(6, pod, "web", 137, "OOMKilled"),
        Readiness(18, "pod", B, "unready", "NotReady", "node-2"),
        WorkloadState(20, "statefulset/web", "unready", "1 of 2 pods are ready", ""),
    )
    assert [each.cause for each in verdict.check("appReady").violation.diagnoses] == causes


@pytest.mark.parametrize(
    ("records", "fix"),
    [
        ([], "allow one disruption"),
        ([Readiness(6, "pod", C, "unready", "", "node-2")], "not ready"),
    ],
)
def test_a_budget_is_to_be_relaxed_only_if_all_replicas_are_ready(records, fix):
    drain = [Step(5, 9, "maintenance drain", "stuck"), DrainBlocked(9, A, "web", 2, 2)]
    (found,) = judged(*drain, *records).check("run").violation.diagnoses
    assert (found.cause, fix in found.fix) == ("drainBlocked", True)


def test_a_failed_step_mentions_a_pod_that_could_not_be_scheduled():
    violation = judged(Step(4, 9, "run helm upgrade", "exit code 1"), *NO_ROOM).decisive.violation
    assert violation.details == ["At the same time, web-3 could not be scheduled (0/2 nodes)."]


@pytest.mark.parametrize(("expect", "is_told"), [([], True), ([{"errors": "50%"}], False)])
def test_a_pass_reports_an_outage_that_nothing_limits(expect, is_told):
    verdict = verdict_of([*GAP, *evicted(A)], 5, 9, every=1, expect=expect)
    told = "80 of 400 requests of http failed without an `errors` limit: default/web had no"
    assert (verdict.result, told in verdict.headline) == ("pass", is_told)
