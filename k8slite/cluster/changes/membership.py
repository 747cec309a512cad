"""Chooses the next step to add, remove or replace control planes. Pure.

As in etcd, a change needs only a majority of the store, before and after it. Members that are down
for other reasons do not delay it. Each function returns None when there is nothing left to do.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from k8slite.cluster.changes.steps import (
    MoveLeader,
    Refuse,
    RemoveMember,
    ReplaceControlPlane,
    ReplaceMember,
    Resize,
    SetControlPlanes,
    Step,
    Wait,
)
from k8slite.cluster.changes.view import Process, View
from k8slite.cluster.settings.node_numbers import resized
from k8slite.cluster.settings.spec import CONTROL_ROLES
from k8slite.cluster.store.advice import FORCE_ADVICE, FORCE_INTERRUPTED


def numbers_for(view: View, count: int) -> list[int]:
    """Choose the control planes of a cluster with `count`. Dead ones leave before the highest."""
    if count >= view.control_planes:
        return resized(view.plane_numbers, count)
    machines = view.members or view.of_role("apiserver")
    dead = {p.number for p in machines if p.lost or (p.held and p.state == "killed")}
    # A member that has left the store stays chosen, whatever fails afterwards.
    outside = {m.number for m in view.members if m not in view.likely_voters}
    ranked = sorted(view.plane_numbers, key=lambda n: (n in outside, n in dead, n))
    return sorted(ranked[:count])


def plan_membership(
    view: View, wanted: Collection[int], *, started: Collection[int] = (), patient: bool = True
) -> Step | None:
    """Plan the next step towards the control planes with the `wanted` numbers, one at a time.

    `started` has the numbers of those that this command has started, which must become ready. If
    `patient`, the change waits for the end of a fault that has a time limit, instead of failing.
    """
    now = view.plane_numbers
    coming = sorted(set(wanted) - set(now))
    leaving = sorted(set(now) - set(wanted))
    if step := _prepare(view, patient=patient):
        return step
    for member in view.members:
        if member.was_removed and member.number in wanted and not member.is_down:
            return replace_member(member)  # a removal was interrupted, and is now undone
    if coming:
        words = f"starting control plane {coming[0]}"
        return _wait_to_add(view, started) or _set(view, words, [*now, coming[0]])
    if leaving:
        # Removing a member that does not work never weakens the majority.
        failing = {member.number for member in view.members if view.why_not_ready(member)}
        number = max(leaving, key=lambda n: (n in failing, n))
        rest = [n for n in now if n != number]
        step = _leave_store(view, number, "remove", patient=patient)
        return step or _set(view, f"stopping control plane {number}", rest)
    return _wait_until_ready(view, started)


def plan_replacement(view: View, number: int, *, started: Collection[int]) -> Step | None:
    """Plan the next step to replace a control plane with a new machine of the same name."""
    if step := _prepare(view, patient=number in started):
        return step
    if number in started:
        return _wait_until_ready(view, started)
    step = _wait_to_add(view, started, apart_from=number)
    step = step or _leave_store(view, number, "replace", patient=False)
    return step or ReplaceControlPlane(f"starting a new control plane {number}", number)


def _set(view: View, words: str, numbers: list[int]) -> Step:
    if sorted(numbers) == resized(view.plane_numbers, len(numbers)):
        return Resize(words, len(numbers), view.node_count)
    return SetControlPlanes(words, tuple(sorted(numbers)))


def _prepare(view: View, *, patient: bool) -> Step | None:
    """Wait until the store can commit a change, or refuse if that needs the user's help."""
    if not view.members:
        return None
    if view.forcing:
        return Refuse(FORCE_INTERRUPTED)
    if view.split:
        return Refuse(view.split)
    voters = view.likely_voters
    gone = [member for member in voters if _is_gone(member, patient=patient)]
    if gone and len(voters) - len(gone) <= len(voters) // 2:
        return Refuse(
            f"the store has no majority, so its members cannot change: {_reasons(view, gone)}. "
            f"Bring a majority back with `k8slite chaos heal`. Otherwise, {FORCE_ADVICE}"
        )
    if view.leader is None or view.leader.is_down:
        return Wait("waiting: the store has no leader")
    return remove_stranger(view)


def _is_gone(process: Process, *, patient: bool) -> bool:
    """Whether a component is down, and is not worth waiting for."""
    return process.lost or process.held or (process.is_down and not patient)


def _reasons(view: View, processes: Sequence[Process]) -> str:
    return ", ".join(view.why_not_ready(process) for process in processes)


def _leave_store(view: View, number: int, verb: str, *, patient: bool) -> Step | None:
    """Take a control plane's member out of the store, if the cluster can do without both."""
    doing = f"{verb} control-plane-{number}"
    member = next((member for member in view.members if member.number == number), None)
    if member is not None and member.id in view.voters:
        voters = [other for other in view.likely_voters if other is not member]
        if not voters:
            return Refuse(
                f"cannot {doing}: {member.name} is the store's only voter, so its data would be "
                "lost. First add members with `k8slite scale`, or replace those that are down"
            )
        needed = len(voters) // 2 + 1
        why = f"the store would lose its quorum of {needed} among the other {len(voters)} voters"
        if step := _require(view, voters, needed, doing, why, patient=patient):
            return step
    servers = view.of_role("apiserver")
    others = [server for server in servers if server.number != number]
    if others and any(server.runs for server in servers):
        why = "no API server would be left"
        if step := _require(view, others, 1, doing, why, patient=patient):
            return step
    return remove_member(view, member) if member else None


def _require(
    view: View, group: Sequence[Process], needed: int, doing: str, why: str, *, patient: bool
) -> Step | None:
    """Wait until `needed` components of the group are ready, or refuse if too many are down."""
    late = [process for process in group if view.why_not_ready(process)]
    if len(group) - len(late) >= needed:
        return None
    gone = [process for process in late if _is_gone(process, patient=patient)]
    if len(group) - len(gone) >= needed:
        return Wait(f"waiting to {doing}: {why} ({_reasons(view, late)})")
    return Refuse(f"cannot {doing}: {why} ({_reasons(view, gone)}). {_advice(gone[0])}")


def _advice(process: Process) -> str:
    name = f"control-plane-{process.number}"
    mend = "repair" if process.lost and not process.is_down else "chaos heal"
    return f"First run `k8slite remove {name}`, `k8slite replace {name}` or `k8slite {mend}`"


def _wait_to_add(view: View, started: Collection[int], apart_from: int = 0) -> Step | None:
    """Wait until no other member is joining, as the store accepts one learner at a time."""
    joining = [
        member
        for member in view.members
        if member.id not in view.voters and member.number != apart_from
        if member.id in view.member_ids or _is_expected(view, member, started)
    ]
    return _wait_for(view, joining)


def _wait_until_ready(view: View, started: Collection[int]) -> Step | None:
    """Wait for the new control planes, and for other components that no fault holds down."""
    expected = [p for p in view.of_role(*CONTROL_ROLES) if _is_expected(view, p, started)]
    return _wait_for(view, [p for p in expected if p.role != "raftkv" or p.id not in view.voters])


def _is_expected(view: View, process: Process, started: Collection[int]) -> bool:
    is_left_behind = any(member.number == process.number for member in view.strays)
    return process.number in started or not (process.is_down or process.lost or is_left_behind)


def _wait_for(view: View, processes: Sequence[Process]) -> Step | None:
    late = [process for process in processes if view.why_not_ready(process)]
    for process in late:
        if process.held or process.lost:
            return Refuse(f"cannot go on while {view.why_not_ready(process)}. {_advice(process)}")
        if obstacle := view.why_stuck(process):
            return Refuse(f"cannot go on: {obstacle}")
    return Wait(f"waiting: {view.why_not_ready(late[0])}") if late else None


def remove_member(view: View, member: Process) -> Step | None:
    """The next step to take a member out of the store's configuration."""
    if member is view.leader:
        heirs = [m for m in view.members if m is not member and not view.why_not_ready(m)]
        if not heirs:
            return Wait(f"waiting: no member can take over from {member.name}")
        heir = min(heirs, key=lambda m: (bool(m.damage), m.number))
        return MoveLeader(f"moving leadership from {member.name} to {heir.name}", heir.id)
    if member.id in view.member_ids:
        return RemoveMember(f"removing {member.name} (id {member.id}) from the store", member.id)
    return None


def remove_stranger(view: View) -> Step | None:
    """Remove an id that no component has: one added by hand, or just as it was stopped."""
    for id_ in view.member_ids:
        if all(member.id != id_ for member in view.members):
            return RemoveMember(f"removing member {id_}, which no control plane has", id_)
    return None


def replace_member(member: Process) -> Step:
    return ReplaceMember(f"replacing {member.name}: {member.damage}", member.name)
