"""Chooses the next step to restart components or repair the store. Pure.

Each function returns None when there is nothing left to do. No step takes a component away while
the cluster needs it: the store keeps a majority, and another API server runs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from k8slite.cluster.changes.membership import (
    remove_member,
    remove_stranger,
    replace_member,
)
from k8slite.cluster.changes.steps import (
    ForceQuorum,
    Refuse,
    Restart,
    Step,
    Wait,
)
from k8slite.cluster.changes.survivors import why_not_force
from k8slite.cluster.changes.view import Process, View
from k8slite.cluster.health.verdict import ALL_WITHHELD
from k8slite.cluster.settings.spec import CONTROL_ROLES, ROLES
from k8slite.cluster.store.advice import FORCE_ADVICE, FORCE_INTERRUPTED

ELECTION_SECONDS: Final = 10.0
"""Running members that elect no leader within this time cannot reach each other."""


def _wait_for(view: View, processes: Iterable[Process], doing: str) -> Step | None:
    """Wait until all these components are ready, or refuse if one needs the user's help."""
    late = [(process, why) for process in processes if (why := view.why_not_ready(process))]
    for process, why in late:
        if process.lost:
            return Refuse(f"cannot {doing} while {why}: run `k8slite repair` first")
        if process.held:
            return Refuse(f"cannot {doing} while {why}: run `k8slite chaos heal` first")
        if obstacle := view.why_stuck(process):
            return Refuse(f"cannot {doing}: {obstacle}")
    return Wait(f"waiting: {late[0][1]}") if late else None


# --- restart -------------------------------------------------------------------------------------


def plan_restart(view: View, targets: Collection[str], restarted: Collection[str]) -> Step | None:
    """Plan the next step of a rolling restart.

    Within a role, components that have crashed go first, so that the others can be spared. The
    leader goes last, so that leadership moves only once. A restart does not end a fault that holds
    a part of the control plane down.
    """
    chosen = [p for p in view.processes if p.name in targets]
    left = [p for p in chosen if p.name not in restarted]
    if damaged := [p for p in chosen if p.lost]:
        return Refuse(f"{view.why_not_ready(damaged[0])}: run `k8slite repair` instead")
    dead = [p for p in left if p.role in CONTROL_ROLES and p.state in ("paused", "killed")]
    if step := _wait_for(view, dead, "restart it"):
        return step
    process = min(
        left, key=lambda p: (p.runs, ROLES.index(p.role), p.leads, p.number), default=None
    )
    if process is None or process.runs:
        done = [p for p in chosen if p.name in restarted]
        if step := _wait_for(view, done, "go on"):
            return step
    if process is None:
        return None
    return _wait_until_dispensable(view, process) or Restart(
        f"restarting {process.name}" + (", the leader" if process.leads else ""), process.name
    )


def _wait_until_dispensable(view: View, process: Process) -> Step | None:
    """Wait until other replicas can take over. With too few replicas, accept an outage instead."""
    others = [p for p in view.of_role(process.role) if p is not process]
    if not process.runs or process.role not in ("raftkv", "apiserver"):
        return None
    needed = 1 if process.role == "apiserver" else (len(others) + 1) // 2 + 1
    needed = min(needed, len(others))
    # Prefer to wait for those that will be ready by themselves.
    others.sort(key=lambda p: (bool(view.why_not_ready(p)), p.held or p.lost))
    if step := _wait_for(view, others[:needed], f"restart {process.name} without an outage"):
        return step
    successors = [p for p in others if not view.why_not_ready(p)]
    if successors and not process.is_withheld and all(p.is_withheld for p in successors):
        return Wait(f"waiting: the load balancer sends users only to {process.name}")
    return None


# --- repair --------------------------------------------------------------------------------------


def plan_repair(view: View, *, force: bool, survivor: int = 0) -> Step | None:
    """Plan the next repair step, replacing one member at a time.

    With `force`, a store that has no majority gets a new quorum. It continues from the member with
    the number `survivor`, or else from the most up-to-date member within reach.
    """
    if view.forcing:
        return ForceQuorum("forcing a new quorum", survivor) if force else Refuse(FORCE_INTERRUPTED)
    if view.split:
        if obstacle := why_not_force(view, survivor if force else 0):
            return Refuse(obstacle)
        return ForceQuorum("the store is split; forcing a new quorum", survivor)
    if why := _why_no_majority(view):
        is_hopeless = all(member.damage or member.is_down for member in view.members)
        if (force or is_hopeless) and (obstacle := why_not_force(view, survivor)):
            return Refuse(f"{why}. {obstacle}")
        if force:
            return ForceQuorum(f"{why}; forcing a new quorum", survivor)
        return Refuse(f"{why}. {_advice(view)}")
    working = [member for member in view.likely_voters if not member.is_down]
    # A leader needs an election timeout to notice that it has lost its majority.
    if view.leader is None or 2 * len(working) <= len(view.likely_voters):
        return Wait("waiting: the store has no leader")
    if step := remove_stranger(view):
        return step
    # A member that a fault keeps down is not ours to start.
    expected = [p for p in view.of_role(*CONTROL_ROLES) if not p.damage and not p.is_down]
    # Nor can the rest of a control plane start while its member is down, or in a former store.
    left_behind = {m.number for m in view.members if m.is_down or m in view.strays}
    expected = [p for p in expected if p.role == "raftkv" or p.number not in left_behind]
    joining = [m for m in view.members if m in expected and m.id not in view.voters]
    if step := _wait_for(view, joining, "repair"):
        return step
    damaged = [member for member in view.members if member.damage and not member.is_down]
    if not damaged:
        starting = [p for p in expected if not p.runs]
        return _wait_for(view, starting, "repair") or _wait_for_load_balancer(expected)
    member = min(damaged, key=lambda m: (not m.lost, m.leads))
    if view.voters == [member.id]:
        return Refuse(
            f"{member.name} still runs, but its files are damaged ({member.damage}), and it is the "
            "only voter: add members with `k8slite scale --control-planes 3` and repair again, or "
            "take a backup now"
        )
    return remove_member(view, member) or replace_member(member)


def _wait_for_load_balancer(processes: Iterable[Process]) -> Step | None:
    """Wait until users can reach an API server again."""
    servers = [process for process in processes if process.role == "apiserver"]
    if servers and all(server.is_withheld for server in servers):
        return Wait(f"waiting: {ALL_WITHHELD}")
    return None


def _why_no_majority(view: View) -> str:
    """Why the store cannot work, as a clause; "" if it does or soon will."""
    voters = view.likely_voters
    missing = [m for m in voters if m.held or m.lost]
    too_long = view.leaderless_seconds >= ELECTION_SECONDS
    if len(voters) - len(missing) > len(voters) // 2 and not too_long:
        return ""
    reasons = [view.why_not_ready(m) for m in voters if m.lost or m.is_down or not m.runs]
    why = ", ".join(reasons) or "its members run, but do not reach each other"
    return f"the store has no majority: {why}"


def _advice(view: View) -> str:
    intact = [member for member in view.members if not member.damage]
    if len(intact) > len(view.members) // 2:
        return (
            "A majority still has its data: bring it back (`k8slite chaos heal`), then repair "
            f"again. If that is not possible: {FORCE_ADVICE}"
        )
    return f"Only a majority can replace members without losing writes. {FORCE_ADVICE}"
