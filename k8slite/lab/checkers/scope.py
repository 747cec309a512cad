"""Decides whether a run is about k8slite's control plane, or only the user's software. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from k8slite.lab.journal import FaultStarted, Journal
from k8slite.lab.journal.verdict import Check, Result, Subject
from k8slite.lab.targets.notation import CONTROL_ROLES


def targets_control_plane(fault: FaultStarted) -> bool:
    """A fault without targets, such as an API fault or a user's own, may hit anything."""
    roles = {target.rpartition("-")[0] for target in fault.targets}
    return not roles or not roles.isdisjoint((*CONTROL_ROLES, "raft", "control-plane"))


def concerns_control_plane(journal: Journal, checks: Sequence[Check]) -> bool:
    """Whether the control plane was a target, has failed a check, or was all there is."""
    made = [check for check in checks if check.result is not Result.SKIPPED]
    ours = [check for check in made if check.subject is Subject.CONTROL_PLANE]
    spec = journal.run.scenario.get("spec", {})
    is_runbook = bool(spec) and not (journal.faults or spec.get("setup") or spec.get("apps"))
    return (
        not ours
        or is_runbook
        or not any(check.subject is Subject.APPLICATION for check in made)
        or any(check.result is not Result.PASS for check in ours)
        or any(map(targets_control_plane, journal.of(FaultStarted)))
    )
