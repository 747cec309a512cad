"""Decides whose disks a repair may read, and so from which member a forced quorum continues. Pure.

An operator works on one side of a partition, and cannot compare the logs on both sides.
"""

from __future__ import annotations

from itertools import combinations

from k8slite.cluster.changes.view import Process, View
from k8slite.cluster.store.advice import NO_REACHABLE_SURVIVOR, NO_SURVIVOR


def within_reach(view: View, survivor: int = 0) -> list[Process]:
    """List the members whose disks may be read. `survivor` is the number that the user has named.

    The list is empty if a partition divides the candidates, and the user has named none of them.
    """
    named = [member for member in view.members if member.number == survivor]
    origins = named or _candidates(view)
    if _are_divided(origins):
        return []
    return [
        member
        for member in view.members
        if (is_usable(member) if member in named else not member.is_down)
        and not any(member.name in origin.cut_from for origin in origins)
    ]


def why_not_force(view: View, survivor: int = 0) -> str:
    """Explain why no quorum can be forced from this member, or from any. Returns "" if one can."""
    if survivor:
        return _why_not_from(view, survivor)
    if view.split:
        return view.split
    if all(member.damage for member in view.members):
        return NO_SURVIVOR
    usable = [member for member in view.members if is_usable(member) and not member.damage]
    if not usable:
        return NO_REACHABLE_SURVIVOR
    candidates = _candidates(view)
    if candidates and not _are_divided(candidates):
        return ""
    return (
        "A partition separates the members that have data, so their logs cannot be compared. "
        "Choose the survivor with `k8slite repair --force-new-quorum --survivor NAME`, where NAME "
        f"is one of {', '.join(member.name for member in usable)}"
    )


def behind_partition(view: View) -> list[Process]:
    """List the members that work, but that a partition keeps out of the operator's reach."""
    return [member for member in view.members if member.isolated and is_usable(member)]


def why_not_restore(view: View) -> str:
    """Explain why no members can be restored from a snapshot. Returns "" if some can."""
    if not any(map(is_usable, view.members)):
        return "faults hold all members down: run `k8slite chaos heal` first"
    reached = [member for member in view.members if not member.is_down]
    # A majority that is left behind would revive the old store beside the new one.
    leaves_majority = 2 * len(behind_partition(view)) > len(view.members)
    if not reached or _are_divided(reached) or leaves_majority:
        return (
            "a partition separates the members, and a restore does not reach through it: run "
            "`k8slite chaos heal` first"
        )
    return ""


def _why_not_from(view: View, number: int) -> str:
    member = next((member for member in view.members if member.number == number), None)
    if member is None:
        return f"There is no raftkv-{number} to continue from"
    if not is_usable(member):
        return (
            f"The survivor must be up, but {view.why_not_ready(member)}: choose another, or run "
            f"`k8slite chaos heal {member.name}`"
        )
    if member.damage:
        return f"The survivor needs usable data, but {member.name} has none: {member.damage}"
    return ""


def is_usable(member: Process) -> bool:
    """Whether somebody on the member's own machine could read and write its disk."""
    return member.state not in ("paused", "killed") and not member.disk_fault


def _candidates(view: View) -> list[Process]:
    return [member for member in view.members if not (member.is_down or member.damage)]


def _are_divided(members: list[Process]) -> bool:
    return any(other.name in one.cut_from for one, other in combinations(members, 2))
