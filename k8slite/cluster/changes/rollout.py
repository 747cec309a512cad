"""Applies new store settings or new upstream programs, one control plane at a time. Pure.

A component keeps its former options until it is restarted on purpose, also across crashes. So a
fault does not change a member out of turn, and an interrupted rollout can be continued.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

import attrs

from k8slite.cluster.changes.configuring import ROLLING, STORE_SETTINGS
from k8slite.cluster.changes.plans import plan_restart
from k8slite.cluster.changes.steps import Step
from k8slite.cluster.changes.view import Process, View
from k8slite.cluster.settings.spec import CONTROL_ROLES, ClusterSpec

STORE_TIMINGS: Final = ("raft_tick", "raft_election_ticks", "raft_heartbeat_ticks")


def former_options(
    role: str, running: ClusterSpec, new: ClusterSpec, *, is_upgraded: bool = False
) -> dict[str, Any]:
    """Return the options that a component keeps until its restart; none if it needs no restart.

    It was started with the spec `running`. `is_upgraded` says whether its program is to change.
    """
    kept = {option: getattr(running, option) for option in ROLLING}
    has_new_settings = any(kept[option] != getattr(new, option) for option in STORE_SETTINGS)
    # In a fast cluster, Leases and timeouts grow with the election timeout.
    has_new_timeouts = _other_timings(attrs.evolve(new, **kept)) != _other_timings(new)
    is_outdated = is_upgraded or has_new_timeouts or (role == "raftkv" and has_new_settings)
    return kept if is_outdated else {}


def _other_timings(spec: ClusterSpec) -> dict[str, Any]:
    return attrs.asdict(spec.timings, filter=attrs.filters.exclude(*STORE_TIMINGS))


def plan_rollout(view: View, restarted: Collection[str]) -> Step | None:
    """Plan the next restart. The leader's control plane comes last, and then the nodes.

    A control plane with a crashed component goes first, or a rollback would wait for it in vain.
    """
    outdated = [process for process in view.processes if process.is_outdated]
    begun = {_machine(process) for process in view.processes if process.name in restarted}
    crashed = {_machine(process) for process in outdated if process.failed_upgrade}
    leader = view.leader and _machine(view.leader)

    def order(machine: tuple[bool, int]) -> tuple[bool, ...]:
        return machine not in begun, machine not in crashed, machine[0], machine == leader

    first = min(sorted(set(map(_machine, outdated))), key=order, default=None)
    targets = [process.name for process in outdated if _machine(process) == first]
    return plan_restart(view, [*restarted, *targets], restarted)


def _machine(process: Process) -> tuple[bool, int]:
    """Whether a component is on a node, and the number of its node or control plane."""
    return process.role not in CONTROL_ROLES, process.number
