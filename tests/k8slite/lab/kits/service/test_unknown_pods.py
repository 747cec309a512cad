"""If the pods of requests are unknown, a verdict names a cause only where one pod fits."""

import pytest

from k8slite.lab.journal import FaultStarted, LoadStarted, LogLine, Op, PodEvent
from k8slite.lab.journal.service_records import (
    LOST,
    REFUSED,
    ContainerRestarted,
    PodStopped,
    PodTerminating,
    ServiceEndpoints,
)
from tests.k8slite.lab.checkers.test_starved_runs import starved
from tests.k8slite.lab.journals import judged, of

OLD, NEW, DB = "default/web-1", "default/web-2", "default/db-0"


def endpoints(t, *pods, probed=True, service="default/web"):
    return ServiceEndpoints(t, service, len(pods), pods, () if probed else pods)


def rollout(exit_at, code=0, *, probed=True, pre_stop=False):
    return [
        endpoints(5, NEW, probed=probed),
        PodTerminating(5, OLD, pre_stop),
        PodStopped(exit_at, OLD, code),
    ]


def verdict_of(
    records,
    start=0,
    stop=0,
    error=REFUSED,
    every=2,
    expect=({"errors": {"load": "http", "max": "0%"}},),
):
    def change(record):
        if isinstance(record, LoadStarted) and record.load == "http":
            return record._replace(options={"service": "default/web"})
        if isinstance(record, Op) and record.load == "http":
            fails = start <= record.t < stop and round(record.t * 20) % every == 0
            return record._replace(outcome="fail" if fails else "ok", error=error if fails else "")
        return record

    return judged(
        endpoints(0, OLD), *records, change=change, drop=of(FaultStarted, id=1), expect=expect
    )


LIVENESS = [
    PodEvent(5, OLD, "Unhealthy", "Liveness probe failed: statuscode: 500", True),
    PodEvent(5, OLD, "Killing", "Container c failed liveness probe, will be restarted"),
    ContainerRestarted(6, OLD, "c"),
]
GAP = [endpoints(5), endpoints(9, OLD)]
DB_DOWN = [endpoints(t, *pods, service="default/db") for t, pods in ((0, [DB]), (3, []), (6, [DB]))]


@pytest.mark.parametrize(
    ("records", "failures", "causes"),
    [
        (rollout(5.5), (5, 6, "status 500"), ["terminatingPod"]),
        (rollout(5.5), (5, 6), ["terminatingPod"]),
        (rollout(5.5, probed=False), (5, 6), []),
        (rollout(5.5, probed=False), (5, 10), ["notListening"]),
        (rollout(11, probed=False, pre_stop=True), (5, 6), ["notListening"]),
        (rollout(15, 137, probed=False), (5, 6), []),
        (rollout(15, probed=False), (5, 6), []),
        (rollout(11, pre_stop=True), (10, 10.5, LOST), ["droppedRequests"]),
        ([*LIVENESS, *GAP], (5, 9), ["livenessProbe", "noEndpoints"]),
        ([ContainerRestarted(6, OLD, "c", 137, "OOMKilled")], (5, 6), ["oomKilled"]),
        (DB_DOWN, (3, 6, "status 500", 1), ["noEndpoints"]),
        (DB_DOWN, (3, 99, "status 500", 1), ["noReconnect", "noEndpoints"]),
        # The events are at another time, cannot cause this error, or make no difference.
        (rollout(5.5, probed=False), (12, 14), []),
        (rollout(5.5), (0, 99, REFUSED, 20), []),
        (rollout(11, pre_stop=True), (5, 6), []),
        ([ContainerRestarted(6, DB, "c", 137, "OOMKilled")], (5, 6), []),
        (DB_DOWN, (3, 6, REFUSED, 1), []),
    ],
)
def test_the_causes_follow_from_the_time_and_the_kind_of_the_errors(records, failures, causes):
    verdict = verdict_of(records, *failures)
    assert [each.cause for each in verdict.check("errors").violation.diagnoses] == causes


def test_missing_settings_alone_are_no_failure():
    verdict = verdict_of(rollout(5.5, probed=False))
    assert (verdict.result, verdict.caveats) == ("pass", [])


@pytest.mark.parametrize(("pre_stop", "result"), [(False, "fail"), (True, "inconclusive")])
def test_a_busy_machine_excuses_only_a_cause_that_depends_on_speed(pre_stop, result):
    assert verdict_of([*rollout(6, pre_stop=pre_stop), *starved(stop=20)], 5, 6).result == result


def test_a_liveness_kill_is_named_in_a_pass_and_not_displaced_by_a_busy_log():
    assert "web-1 was restarted because its liveness probe failed" in verdict_of(LIVENESS).headline
    noise = [LogLine(6 + n / 1000, f"{OLD}/c", f"request {n}") for n in range(50)]
    violation = verdict_of([*LIVENESS, *noise], expect=[{"restarts": 0}]).decisive.violation
    assert sum("iveness probe" in line.text for line in violation.logs) == 2


@pytest.mark.parametrize(("times", "count"), [([7.5], 0), ([7.5, 12], 1), ([1], 1)])
def test_a_kill_accounts_for_one_restart(times, count):
    def aimed(record):
        return record._replace(targets=[OLD]) if isinstance(record, FaultStarted) else record

    restarts = (ContainerRestarted(t, OLD, "c", 137) for t in times)
    verdict = judged(*restarts, change=aimed, expect=[{"restarts": 0}])
    assert verdict.check("restarts").measurements[0].value == count
