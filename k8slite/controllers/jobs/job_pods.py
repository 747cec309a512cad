"""Decides which pods a running Job creates or deletes (pure)."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice

from attrs import define, field

from k8slite.api.kinds import JOBS, PODS
from k8slite.api.meta import Obj, deleting, name
from k8slite.controllers.actions import Action, Create
from k8slite.controllers.jobs.job_backoff import Backoff, finished_at, remaining
from k8slite.controllers.jobs.job_counting import (
    TRACKING,
    Tally,
    has_failed,
    is_indexed,
    replaces_failed_only,
)
from k8slite.controllers.jobs.job_indexes import INDEX, index_of
from k8slite.controllers.jobs.job_policies import failures_of, next_failures
from k8slite.controllers.workloads.deletion_order import deletion_order
from k8slite.controllers.workloads.pods import is_terminal, pod_from_template

CREATIONS_MAX = 500
"""In one pass, as in Kubernetes."""
GENERATED_LENGTH_MAX = 58
"""The length of the name's prefix, so that the index in it is not truncated."""


@define
class Sizing:
    """Surplus pods or pods to create, and after how many seconds more can be created."""

    surplus: list[Obj] = field(factory=list)
    creations: list[Action] = field(factory=list)
    again: float | None = None


def size(
    job: Obj,
    tally: Tally,
    active: Sequence[Obj],
    pods: Sequence[Obj],
    now: float,
    backoff: Backoff,
    backoff_seconds: float,
) -> Sizing:
    """Decide which pods a Job must create or delete.

    `active` holds the running pods that are being kept. `backoff_seconds` is the delay after the
    first failure.
    """
    spec = job["spec"]
    completions = spec.get("completions")
    wanted: int = spec.get("parallelism", 1)
    if completions is not None:
        wanted = max(0, min(wanted, completions - tally.all_succeeded))
    elif tally.all_succeeded:
        wanted = len(active)
    surplus = _surplus(job, active, len(active) - wanted)
    if surplus:
        return Sizing(surplus=surplus)
    occupied = [*active]
    if replaces_failed_only(job):
        occupied += [p for p in pods if deleting(p) and not is_terminal(p)]
    missing = min(wanted - len(occupied), CREATIONS_MAX)
    if missing <= 0:
        return Sizing()
    if spec.get("backoffLimitPerIndex") is None:
        wait = backoff.wait(now, backoff_seconds)
        if wait > 0:
            return Sizing(again=wait)
    if is_indexed(job):
        return _indexed(job, tally, occupied, missing, pods, now, backoff_seconds)
    return Sizing(creations=[Create(PODS, _new_pod(job))] * missing)


def _surplus(job: Obj, active: Sequence[Obj], count: int) -> list[Obj]:
    """Choose at least `count` pods to delete.

    In an Indexed Job, pods with an invalid or duplicate index go first.
    """
    gone: list[Obj] = []
    left = [*active]
    if is_indexed(job):
        by_index: dict[int, list[Obj]] = {}
        for pod in active:
            index = index_of(pod)
            if index is None or index >= job["spec"]["completions"]:
                gone.append(pod)
            else:
                by_index.setdefault(index, []).append(pod)
        left = []
        for same in by_index.values():
            *twins, kept = deletion_order(same)
            gone += twins
            left.append(kept)
    return [*gone, *deletion_order(left)[: max(0, count - len(gone))]]


def _indexed(
    job: Obj,
    tally: Tally,
    occupied: Sequence[Obj],
    missing: int,
    pods: Sequence[Obj],
    now: float,
    backoff_seconds: float,
) -> Sizing:
    """Create pods for the lowest indexes that are not completed, failed or running.

    With `backoffLimitPerIndex`, each index has its own delay after failures, and counts as active
    during it.
    """
    running = {*map(index_of, occupied)}
    unfinished = (tally.indexes | tally.failed_indexes).absent(job["spec"]["completions"])
    pending = islice((index for index in unfinished if index not in running), missing)
    failed: dict[int | None, list[Obj]] = {}
    if job["spec"].get("backoffLimitPerIndex") is not None:
        for pod in pods:
            if has_failed(job, pod):
                failed.setdefault(index_of(pod), []).append(pod)
    result = Sizing()
    for index in pending:
        before = failed.get(index, [])
        failures = max((failures_of(p) + 1 for p in before), default=0)
        last = max(map(finished_at, before), default=0.0)
        wait = remaining(failures, last, now, backoff_seconds)
        if wait > 0:
            result.again = min(wait, result.again or wait)
        else:
            result.creations.append(Create(PODS, _indexed_pod(job, index, before)))
    return result


def _new_pod(job: Obj) -> Obj:
    pod = pod_from_template(job["spec"]["template"], JOBS, job)
    finalizers = pod["metadata"].setdefault("finalizers", [])
    if TRACKING not in finalizers:
        finalizers.append(TRACKING)
    return pod


def _indexed_pod(job: Obj, index: int, before: Sequence[Obj]) -> Obj:
    pod = _new_pod(job)
    metadata = pod["metadata"]
    suffix = f"-{index}-"
    metadata["generateName"] = name(job)[: GENERATED_LENGTH_MAX - len(suffix)] + suffix
    notes = metadata.setdefault("annotations", {})
    notes[INDEX] = str(index)
    notes.update(next_failures(job, before))
    metadata.setdefault("labels", {})[INDEX] = str(index)
    pod["spec"]["hostname"] = f"{name(job)}-{index}"
    source = {"fieldRef": {"fieldPath": f"metadata.labels['{INDEX}']"}}
    for container in [*pod["spec"]["containers"], *(pod["spec"].get("initContainers") or ())]:
        given = container.get("env") or ()
        if not any(each["name"] == "JOB_COMPLETION_INDEX" for each in given):
            variable = {"name": "JOB_COMPLETION_INDEX", "valueFrom": source}
            container["env"] = [*given, variable]
    return pod


def awaiting_successors(job: Obj, tally: Tally, pods: Sequence[Obj]) -> list[Obj]:
    """Return the failed pods to keep until another pod has their index, as they carry its failure
    count.
    """
    if job["spec"].get("backoffLimitPerIndex") is None or deleting(job):
        return []
    over = tally.indexes | tally.failed_indexes
    for pod in pods:
        if not has_failed(job, pod) and (index := index_of(pod)) is not None:
            over.add(index)
    return [p for p in pods if has_failed(job, p) and index_of(p) not in over]
