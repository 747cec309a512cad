"""Single planning steps of Jobs: how pods are counted, and which are created and deleted."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.api.meta import Obj, format_time
from k8slite.controllers.actions import Create, Delete
from k8slite.controllers.jobs.job_backoff import Backoff
from k8slite.controllers.jobs.job_counting import TRACKING
from k8slite.controllers.jobs.job_indexes import INDEX
from k8slite.controllers.jobs.job_plan import JobPlan, plan
from k8slite.controllers.jobs.job_policies import FAILURES
from tests.k8slite.controllers.test_jobs import job

NOW = 1_700_000_000.0


def pod(
    own: str,
    phase: str = "Running",
    index: int | None = None,
    *,
    deleted: bool = False,
    tracked: bool = True,
    ended: float = NOW,
    failures: int = 0,
) -> Obj:
    notes = {} if index is None else {INDEX: str(index), FAILURES: str(failures)}
    metadata: Obj = {"name": own, "namespace": "n", "uid": own, "annotations": notes}
    metadata["creationTimestamp"] = format_time(NOW - 1000)
    if tracked:
        metadata["finalizers"] = [TRACKING]
    if deleted:
        metadata["deletionTimestamp"] = format_time(NOW)
    status: Obj = {"phase": phase}
    if phase in ("Succeeded", "Failed"):
        over = {
            "terminated": {"exitCode": int(phase == "Failed"), "finishedAt": format_time(ended)}
        }
        status["containerStatuses"] = [{"name": "c", "state": over}]
    return {"metadata": metadata, "spec": {"nodeName": "node-1"}, "status": status}


def step(obj: Obj, *pods: Obj, backoff: Backoff | None = None) -> JobPlan:
    return plan(obj, pods, NOW, (backoff or Backoff()).after(obj, pods), 10.0)


def deleted(planned: JobPlan) -> list[str]:
    return sorted(a.name for a in planned.pods if isinstance(a, Delete))


def released(planned: JobPlan) -> list[str]:
    return sorted(patch.name for patch in planned.released)


def created(planned: JobPlan) -> list[str]:
    """The indexes of new pods, "" for a pod without an index."""
    new = [a.obj["metadata"] for a in planned.pods if isinstance(a, Create)]
    return [(metadata.get("annotations") or {}).get(INDEX, "") for metadata in new]


def waiting(planned: JobPlan) -> Obj:
    assert planned.status is not None
    found: Obj = planned.status["uncountedTerminatedPods"]
    return found


def indexed(count: int, **spec: Any) -> Obj:
    return job(**{"parallelism": count, "completions": count, "completionMode": "Indexed", **spec})


def test_pods_that_the_job_takes_back_are_no_failures() -> None:
    suspended = step(job(suspend=True), pod("a"))
    assert (released(suspended), deleted(suspended), waiting(suspended)) == (["a"], ["a"], {})
    fewer = step(job(parallelism=1, completions=9), pod("a"), pod("b"))
    assert released(fewer) == deleted(fewer)
    assert len(deleted(fewer)) == 1
    assert waiting(fewer) == {}
    gone = step(job(suspend=True), pod("a", "Failed", deleted=True, tracked=False))
    assert waiting(gone) == {}


@pytest.mark.parametrize(
    ("spec", "phase", "expected"),
    [
        ({}, "Running", {"failed": ["a"]}),
        ({}, "Succeeded", {"succeeded": ["a"]}),
        ({"podReplacementPolicy": "Failed"}, "Running", {}),
        ({"podReplacementPolicy": "Failed"}, "Failed", {"failed": ["a"]}),
    ],
)
def test_a_pod_that_somebody_deletes_has_failed(spec: Obj, phase: str, expected: Obj) -> None:
    planned = step(job(**spec), pod("a", phase, deleted=True))
    assert waiting(planned) == expected


def test_a_successor_may_have_to_wait_until_the_pod_is_gone() -> None:
    going = pod("a", deleted=True)
    old = Backoff(seen=frozenset("a"))
    assert created(step(job(), going, backoff=old)) == [""]
    assert created(step(job(podReplacementPolicy="Failed"), going, backoff=old)) == []


def test_who_still_runs_when_the_job_fails_has_failed_too() -> None:
    planned = step(
        job(backoffLimit=0, parallelism=3, completions=3), pod("a", "Failed"), pod("b"), pod("c")
    )
    assert deleted(planned) == ["b", "c"]
    assert waiting(planned) == {"failed": ["a", "b", "c"]}


def test_who_still_runs_when_the_job_succeeds_has_not_failed() -> None:
    policy = {"rules": [{"succeededIndexes": "0"}]}
    planned = step(
        indexed(3, successPolicy=policy),
        pod("a", "Succeeded", 0),
        pod("b", index=1),
        pod("c", index=2),
    )
    assert deleted(planned) == released(planned) == ["b", "c"]
    assert waiting(planned) == {}


def test_lost_indexes_are_looked_at_before_the_success_policy() -> None:
    obj = indexed(2, backoffLimitPerIndex=0, successPolicy={"rules": [{"succeededCount": 1}]})
    planned = step(obj, pod("a", "Succeeded", 0), pod("b", "Failed", 1))
    assert planned.status is not None
    assert [c["reason"] for c in planned.status["conditions"]] == ["FailedIndexes"]


def test_an_indexed_job_can_be_made_smaller_and_larger() -> None:
    pods = [pod("a", "Succeeded", 0), *(pod(x, index=i) for i, x in enumerate("bcde", 1))]
    smaller = {**indexed(3), "status": {"completedIndexes": "0,4", "succeeded": 2}}
    planned = step(smaller, *pods)
    assert deleted(planned) == ["d", "e"]
    assert planned.status is not None
    assert (planned.status["completedIndexes"], planned.status["succeeded"]) == ("0", 1)
    assert created(step(indexed(7), *pods)) == ["5", "6"]


def test_no_two_pods_have_one_index() -> None:
    planned = step(
        indexed(3), pod("a", index=1), pod("b", "Pending", 1), pod("c", index=0), pod("d")
    )
    assert deleted(planned) == ["b", "d"]


def test_only_failures_since_the_last_success_delay_the_next_pod() -> None:
    obj = job(parallelism=1, completions=9)
    failed = [pod(x, "Failed", ended=NOW - 50 + i) for i, x in enumerate("abc")]
    many = Backoff().after(obj, failed)
    assert many.wait(NOW - 48, 10.0) == 40.0
    assert many.after(obj, failed) == many, "each counts once"
    better = [*failed, pod("d", "Succeeded", ended=NOW - 9), pod("e", "Failed", ended=NOW - 4)]
    assert many.after(obj, better).wait(NOW, 10.0) == 6.0
    assert step(obj, *better, backoff=many).again == 6.0


def test_an_index_that_waits_keeps_its_place() -> None:
    obj = indexed(5, parallelism=2, backoffLimitPerIndex=3)
    planned = step(obj, pod("a", "Failed", 0, ended=NOW - 5, failures=1), pod("b", index=1))
    assert (created(planned), planned.again) == ([], 15.0)
    planned = step(obj, pod("a", "Failed", 0, ended=NOW - 5), pod("b", "Failed", 1, ended=NOW - 10))
    assert (created(planned), planned.again) == (["1"], 5.0)


def test_names_and_surroundings_of_indexed_pods() -> None:
    long = indexed(1)
    long["metadata"]["name"] = "w" * 63
    [new] = [a.obj for a in step(long).pods if isinstance(a, Create)]
    assert new["metadata"]["generateName"] == "w" * 55 + "-0-"
    [variable] = new["spec"]["containers"][0]["env"]
    assert variable["valueFrom"]["fieldRef"]["fieldPath"] == f"metadata.labels['{INDEX}']"


def test_a_deadline_counts_while_the_job_runs() -> None:
    started = {"startTime": format_time(NOW - 30)}
    late = {**job(activeDeadlineSeconds=20), "status": started}
    planned = step(late, pod("a"))
    assert planned.status is not None
    assert planned.status["conditions"][0]["reason"] == "DeadlineExceeded"
    suspended = step({**job(activeDeadlineSeconds=20, suspend=True), "status": started}, pod("a"))
    assert suspended.status is not None
    assert "startTime" not in suspended.status


def test_a_large_job_is_counted_in_pieces() -> None:
    obj = job(parallelism=700, completions=700)
    first = step(obj, *(pod(f"p-{i}", "Succeeded") for i in range(600)), pod("q", "Failed"))
    assert [*waiting(first)] == ["succeeded"]
    assert len(waiting(first)["succeeded"]) == 500
    assert released(first) == []


def test_a_suspended_job_without_a_count_ends_with_its_first_success() -> None:
    obj = job(parallelism=2, suspend=True)
    del obj["spec"]["completions"]
    planned = step(obj, pod("a", "Succeeded"), pod("b"))
    assert planned.status is not None
    assert [c["type"] for c in planned.status["conditions"]] == ["SuccessCriteriaMet"]
    assert deleted(planned) == ["b"]
