"""Finds chaos targets such as `raft-leader`, `apiserver-2` or `node-1`, and acts on them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from typing import Any, Final

import trio

from k8slite.cluster.chaos.faults import Fault
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.spec import CONTROL_ROLES, LEADERS, ClusterSpec
from k8slite.cluster.supervision.supervisor import Supervisor

__all__ = [
    "ACTIONS",
    "LEADERS",
    "NoTarget",
    "NotDone",
    "Target",
    "apply",
    "check",
    "find",
    "find_broken",
    "find_hosts",
    "limits_of",
]

ACTIONS: Final = ("kill", "pause", "resume")

LOOK_AGAIN_SECONDS: Final = 0.2
LEADER_SECONDS: Final = 5.0
DONE_SECONDS: Final = 30.0
"""The limit for killing a target. Clients wait twice as long for the response."""


class NoTarget(Exception):
    """There is no such target; the message is for the user."""


class NotDone(Exception):
    """The action takes too long; the message is for the user."""


class Target:
    """One or more components; `node` is set for a whole node."""

    def __init__(self, kept: list[SupervisedProcess], node: str = "") -> None:
        self.kept = kept
        self.node = node


async def find(supervisor: Supervisor, action: str, name: str) -> Target:
    """Raises NoTarget with a list of all targets."""
    kept = supervisor.kept.get(name)
    if kept is not None:
        return Target([kept])
    if name in LEADERS and action == "resume":
        return Target(_former_leaders(supervisor, name))
    if name in LEADERS:
        return Target([await _leader(supervisor, name)])
    of_node = [k for k in supervisor.kept.values() if name and k.component.node == name]
    if of_node:
        return Target(of_node, name)
    control = [k for k in supervisor.kept.values() if k.component.role in CONTROL_ROLES]
    if of_plane := [k for k in control if _plane_of(k) == name]:
        return Target(of_plane)
    planes = sorted({_plane_of(k) for k in control})
    nodes = planes + sorted({k.component.node for k in supervisor.kept.values()} - {""})
    raise NoTarget(
        f"there is no target {name!r}; there are {', '.join([*LEADERS, *supervisor.kept, *nodes])}"
    )


def _plane_of(kept: SupervisedProcess) -> str:
    return f"control-plane-{kept.component.number}"


async def find_hosts(supervisor: Supervisor, name: str) -> list[str]:
    """The nodes or control plane components, which have their own network addresses. Raises
    NoTarget.
    """
    target = await find(supervisor, "break", name)
    component = target.kept[0].component
    if component.node and not target.node:
        raise NoTarget(f"{name} shares the network of its node: use {component.node} instead")
    return [target.node] if target.node else [kept.name for kept in target.kept]


async def find_broken(supervisor: Supervisor, name: str) -> list[SupervisedProcess]:
    """The components to heal. The leader may have changed, so all of its role are healed."""
    if name in LEADERS:
        return [k for k in supervisor.kept.values() if k.component.role == LEADERS[name]]
    return (await find(supervisor, "heal", name)).kept


def check(fault: Fault, spec: ClusterSpec) -> None:
    """Raises NoTarget if the fault is not possible."""
    with_disks = ("raftkv-",) if spec.runtime == "fake" else ("raftkv-", "node-")
    if fault.disk_full and not fault.host.startswith(with_disks):
        raise NoTarget(
            f"{fault.host} has no disk of its own: use raft-leader, a store member such as "
            "raftkv-1, or a node (not with --runtime fake)"
        )


def limits_of(fault: Fault, spec: ClusterSpec) -> list[str]:
    """Messages for the user about differences from real machines."""
    if not any(host.startswith("node-") for host in (fault.host, *fault.others)):
        return []
    if fault.disk_full:
        return ["only the kubelet sees a full disk; pods can still write"]
    if not spec.bridged:
        return ["pods are processes here and use this machine's network: they are not affected"]
    if fault.delay:
        return ["only packets of the node's kubelet and proxy are delayed, not those of pods"]
    return []


def _former_leaders(supervisor: Supervisor, name: str) -> list[SupervisedProcess]:
    """Paused or killed components of this role, as the former leader is unknown."""
    role = LEADERS[name]
    held = [k for k in supervisor.kept.values() if k.component.role == role]
    held = [k for k in held if k.state in ("paused", "killed")]
    if not held:
        raise NoTarget(f"nothing to resume: no {role} is paused or killed")
    return held


async def _leader(supervisor: Supervisor, name: str) -> SupervisedProcess:
    """The current leader, according to the components' status."""
    role = LEADERS[name]
    candidates = [k for k in supervisor.kept.values() if k.component.role == role]
    if not candidates:
        raise NoTarget(f"there is no {name}: this cluster has no {role}")
    with trio.move_on_after(LEADER_SECONDS):
        while True:
            leading = []
            for kept in candidates:
                status = await kept.status()
                if status.get("leading") or status.get("role") == "leader":
                    leading.append((status.get("term") or status.get("transitions") or 0, kept))
            if leading:
                return max(leading, key=lambda pair: pair[0])[1]
            await trio.sleep(LOOK_AGAIN_SECONDS)
    raise NoTarget(f"there is no {name} now: no running {role} leads")


async def apply(
    supervisor: Supervisor, action: str, target: Target, seconds: float
) -> list[dict[str, Any]]:
    """Kill, pause or resume. Returns what was done to each component. Raises NotDone, or
    StartFailed if processes on a node cannot be killed.
    """
    act: Callable[[SupervisedProcess], int] = {
        "kill": lambda kept: supervisor.kill(kept, seconds),
        "pause": supervisor.pause,
        "resume": supervisor.resume,
    }[action]
    with ExitStack() as held:
        if action == "kill":
            # After a restart, a machine has no processes from before. So no kubelet may start while
            # containers are still being killed.
            for kept in target.kept:
                held.enter_context(kept.held_dead())
        done = [{"component": kept.name, "pid": act(kept)} for kept in target.kept]
        with trio.move_on_after(DONE_SECONDS) as patience:
            if action == "kill":
                for kept in target.kept:
                    await kept.wait_ended()  # the kernel may need some time
            if target.node:
                root = str(supervisor.layout.root)
                arguments = {"root": root, "node": target.node, "action": action}
                await supervisor.job("node-pods", arguments)
    if patience.cancelled_caught:
        raise NotDone(_unfinished(action, target))
    return done


def _unfinished(action: str, target: Target) -> str:
    running = [kept.name for kept in target.kept if kept.alive] if action == "kill" else []
    if running:
        return (
            f"{' and '.join(running)} did not end within {DONE_SECONDS:g} s of SIGKILL, perhaps "
            "because of a slow disk; restarts wait for that"
        )
    return (
        f"not all pods of {target.node} were reached within {DONE_SECONDS:g} s: {action} it again"
    )
