"""Finds the successor of a leader that a fault removed, and measures the failover time."""

from __future__ import annotations

from typing import Any, Final

import trio

from k8slite.cluster.settings.spec import LEADERS
from k8slite.lab.injection.processes.active import Active, SupervisorView
from k8slite.lab.injection.processes.targets import observe_processes
from k8slite.lab.targets.resolution import Process
from raftkv.base.starvation import stretched

STORE_SECONDS: Final = 10.0
"""The longest wait for an election of the store. Other roles get two terms of their Lease."""
LOOK_AGAIN_SECONDS: Final = 0.02


async def wait_for_successor(
    cluster: SupervisorView, former: Process, since: float
) -> Process | None:
    """Wait until a component leads in place of one that led at the time `since`.

    Returns None if none does in time, and at once if too few are running.
    """
    is_store = former.role == "raftkv"
    former_child = cluster.children.get(former.name)
    patience = STORE_SECONDS if is_store else 2 * cluster.timings.election[0]
    with trio.move_on_after(stretched(patience)):
        while True:
            candidates = [k for k in cluster.children.values() if k.component.role == former.role]
            for process in await observe_processes(cluster, candidates):
                is_new = process.name != former.name or (
                    former_child and former_child.started_at >= since
                )
                if process.leading and is_new and (process.term > former.term or not is_store):
                    return process
            if _why_nobody(cluster, former.role):
                return None
            await trio.sleep(stretched(LOOK_AGAIN_SECONDS))
    return None


def _why_nobody(cluster: SupervisorView, role: str) -> str:
    """Why no component of a role can become its leader; "" if one may."""
    for needed in dict.fromkeys((role, "raftkv", "apiserver") if role != "raftkv" else (role,)):
        there = [child for child in cluster.children.values() if child.component.role == needed]
        awake = sum(child.alive and not child.paused for child in there)
        if needed == "raftkv" and there and awake <= len(there) // 2:
            return f"the store has no quorum with {awake} of its {len(there)} members running"
        if there and not awake:
            return f"no other {needed} is running"
    return ""


async def takeovers(cluster: SupervisorView, active: Active) -> list[dict[str, Any]]:
    """Wait for a successor to each leader that a fault hit, and report how long it took.

    The successor is None if no other process took over.
    """
    names = {role: target for target, role in LEADERS.items()}
    leaders = [p for p in active.resolved.hit.processes if p.leading]
    found: dict[str, dict[str, Any]] = {}

    async def follow(former: Process) -> None:
        successor = await wait_for_successor(cluster, former, active.began)
        found[former.name] = {
            "role": names[former.role],
            "from": former.name,
            "to": successor and successor.name,
            "term": successor.term if successor and former.role == "raftkv" else None,
            "seconds": trio.current_time() - active.began,
            "reason": ""
            if successor
            else _why_nobody(cluster, former.role) or "see `k8slite status`",
        }

    async with trio.open_nursery() as nursery:
        for leader in leaders:
            nursery.start_soon(follow, leader)
    return [found[leader.name] for leader in leaders]
