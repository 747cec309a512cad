"""Answers requests on the control socket of a light cluster."""

from __future__ import annotations

import math
import os
from collections.abc import Awaitable, Callable
from typing import Any, Final

from k8slite.cluster.control import Refused
from k8slite.cluster.health.verdict import judge
from k8slite.cluster.spec import LEADERS
from k8slite.testing.light.running import Member, Members

__all__ = ["OPERATIONS", "handle"]

Request = dict[str, Any]

DEAD_SECONDS: Final = 1.0
"""How long a killed component stays dead by default. There is no standby to wait for."""
NEEDS_PROCESSES: Final = (
    "this cluster is a single process with fake nodes, where components can only be killed; for "
    "other faults ask for real processes, for example with store='raftkv' or control_planes=3"
)


async def handle(members: Members, request: Request) -> dict[str, Any]:
    """Raises Refused."""
    operation = OPERATIONS.get(str(request.get("op")))
    if operation is None:
        raise Refused(f"{request.get('op')}: {NEEDS_PROCESSES}")
    await members.wait_started()
    return await operation(members, request)


async def _status(members: Members, request: Request) -> dict[str, Any]:
    status = {
        "name": members.layout.owner(),
        "dir": str(members.layout.root),
        "spec": members.spec.to_json(),
        "place": members.place.to_json(),
        "ready_seconds": 0.0,
        "started_at": members.started_at,
        "stopping": False,
        "deleted_machines": [],
        "faults": [],
        "components": await members.rows(),
        "own": {"supervisor": {"pid": os.getpid(), "memory": 0}},
    }
    return {**judge(status).to_json(), **status}


async def _advance(members: Members, request: Request) -> dict[str, Any]:
    await members.advance(request["seconds"], request.get("step"))
    return {"now": members.clock.now()}


async def _now(members: Members, request: Request) -> dict[str, Any]:
    return {"now": members.clock.now()}


async def _kill(members: Members, request: Request) -> dict[str, Any]:
    found = _find(members, str(request.get("target")))
    seconds = request.get("seconds", DEAD_SECONDS)
    for member in found:
        await member.kill(math.inf if seconds is None else seconds)
    return _done(found)


async def _resume(members: Members, request: Request) -> dict[str, Any]:
    found = _find(members, str(request.get("target")))
    for member in found:
        member.resume()
    await members.wait_started()
    return _done(found)


async def _heal(members: Members, request: Request) -> dict[str, Any]:
    found = [member for member in members.by_name.values() if member.is_killed]
    for member in found:
        member.resume()
    await members.wait_started()
    return _done(found)


def _find(members: Members, target: str) -> list[Member]:
    """Raises Refused."""
    names = {name: name for name in members.by_name}
    names |= {each.component.node: name for name, each in members.by_name.items()}
    names |= {leader: f"{role}-1" for leader, role in LEADERS.items() if f"{role}-1" in names}
    names.pop("", None)
    if target not in names:
        raise Refused(f"there is no target {target!r}; there are {', '.join(names)}")
    return [members.by_name[names[target]]]


def _done(found: list[Member]) -> dict[str, Any]:
    done = [{"component": member.component.name, "pid": os.getpid()} for member in found]
    return {"done": done, "faults": []}


OPERATIONS: Final[dict[str, Callable[[Members, Request], Awaitable[dict[str, Any]]]]] = {
    "status": _status,
    "advance": _advance,
    "now": _now,
    "kill": _kill,
    "resume": _resume,
    "heal": _heal,
}
