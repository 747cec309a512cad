"""Explains a drain or a rollout that failed. Pure."""

from __future__ import annotations

from k8slite.lab.checkers.fixes import replicas
from k8slite.lab.checkers.fixes.workloads import workload_of
from k8slite.lab.journal import Journal, PodEvent, Step
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import MAINTENANCE
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.journal.service_records import NOT_ATTACHED, DrainBlocked, RolloutSharedNode
from k8slite.lab.kits.service.causes import ServiceCause
from k8slite.lab.kits.service.episodes import (
    LAG_SECONDS,
    short,
    siblings_at,
    unschedulable,
)


def of_drain(journal: Journal, t: float) -> list[Diagnosis]:
    """Explain a step that failed at `t` by the budget that refused an eviction."""
    for blocked in (record for record in journal.of(DrainBlocked) if record.t == t):
        workload = workload_of(journal, blocked.pod)
        if blocked.overlaps:
            names = " and ".join([blocked.budget, *blocked.overlaps])
            pod = short(blocked.pod)
            text = f"the PodDisruptionBudgets {names} overlap, so {pod} cannot be evicted"
            fix = "delete budgets, or narrow their selectors, until each pod has only one"
            return [Diagnosis(ServiceCause.DRAIN_BLOCKED, text, fix, workload=workload.key)]
        if blocked.text:
            return [workload.blamed(_uncomputable(blocked))]
        # With more healthy pods than required, a budget only waits for its controller.
        if blocked.healthy <= blocked.required:
            return _exhausted(journal, blocked)
    return []


def _uncomputable(blocked: DrainBlocked) -> Diagnosis:
    text = f"the PodDisruptionBudget {blocked.budget} blocked the drain"
    fix = "narrow its selector to pods of a scalable workload, or use an integer minAvailable"
    if blocked.jobs:
        text += f", because it also selects pods of the Job {blocked.jobs[0]}"
        fix = "give the Job's pods labels that the budget's selector does not match"
    return Diagnosis(ServiceCause.DRAIN_BLOCKED, f"{text} (SyncFailed: {blocked.text})", fix)


def _exhausted(journal: Journal, blocked: DrainBlocked) -> list[Diagnosis]:
    text = (
        f"the PodDisruptionBudget {blocked.budget} blocked the drain: it requires "
        f"{blocked.required} healthy pods, and there were {blocked.healthy}"
    )
    # Our own drain has uncordoned the node by the time that it fails.
    before = blocked.t - LAG_SECONDS
    pending = unschedulable(journal, [blocked.pod], before)
    workload = workload_of(journal, blocked.pod)
    fix: Fix | str
    if pending:
        fix = ""
    elif any(state.state == "unready" for state in siblings_at(journal, [blocked.pod], before)):
        fix = "find out why the other replicas are not ready"
    elif blocked.unready:
        text += f"; it also selects {short(blocked.unready[0])}, which was not Ready"
        fix = "narrow the budget's selector, or make that pod ready"
    elif blocked.has_allowance:
        fix = ""
    else:
        fix = replicas.relax_budget(workload, blocked.budget)
    return [Diagnosis(ServiceCause.DRAIN_BLOCKED, text, fix, workload=workload.key), *pending]


def of_rollout(journal: Journal, t: float) -> list[Diagnosis]:
    """Explain a maintenance step that failed at `t` by a replacement that could not start."""
    steps = [s for s in journal.of(Step) if s.kind == MAINTENANCE and s.error and s.end == t]
    tasks = [s.fault for s in journal.faults if s.fault.is_maintenance and s.start <= t]
    if not (steps and tasks and (pods := tasks[-1].targets)):
        return []
    workload = workload_of(journal, pods[0])
    fix = Fix(replicas.replicate(workload).advice)
    fix += "; or accept downtime, with the Recreate strategy"
    for shared in journal.of(RolloutSharedNode):
        if tasks[-1].t <= shared.t <= t:
            text = (
                "a new pod on any other node would wait forever for the ReadWriteOnce claim "
                f"{shared.claim}, which an old pod keeps until the new pod is ready"
            )
            return [Diagnosis(ServiceCause.MULTI_ATTACH, text, fix, workload=workload.key)]
    waiting = {state.name for state in siblings_at(journal, pods, t) if state.state == "unready"}
    for event in journal.of(PodEvent):
        if event.reason == NOT_ATTACHED and event.pod in waiting:
            text = f"{short(event.pod)} waited for a ReadWriteOnce volume that another node used"
            return [Diagnosis(ServiceCause.MULTI_ATTACH, text, fix, workload=workload.key)]
    return unschedulable(journal, pods, t - LAG_SECONDS / 3)
