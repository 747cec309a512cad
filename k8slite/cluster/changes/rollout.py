"""Applies new store settings, one control plane at a time. Pure.

A component keeps its former options until it is restarted on purpose, also across crashes. So a
fault does not change a member out of turn, and an interrupted rollout can be continued.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, Final

import attrs

from k8slite.cluster.changes.configuring import ROLLING
from k8slite.cluster.changes.plans import plan_restart
from k8slite.cluster.changes.steps import Step
from k8slite.cluster.changes.view import Process, View
from k8slite.cluster.spec import CONTROL_ROLES, ClusterSpec

STORE_TIMINGS: Final = ("raft_tick", "raft_election_ticks", "raft_heartbeat_ticks")


def former_options(
    role: str, old: ClusterSpec, former: Mapping[str, Any], new: ClusterSpec
) -> dict[str, Any]:
    """Return the options that a component keeps until its restart; none if it needs no restart.

    It runs with the spec `old`, except for the options that it has kept already, in `former`.
    """
    kept = {option: former.get(option, getattr(old, option)) for option in ROLLING}
    running = attrs.evolve(new, **kept)
    if running == new:
        return {}
    # In a default cluster, Leases and timeouts grow with the election timeout.
    has_new_timeouts = _other_timings(running) != _other_timings(new)
    return kept if role == "raftkv" or has_new_timeouts else {}


def _other_timings(spec: ClusterSpec) -> dict[str, Any]:
    return attrs.asdict(spec.timings, filter=attrs.filters.exclude(*STORE_TIMINGS))


def plan_rollout(view: View, restarted: Collection[str]) -> Step | None:
    """Plan the next restart. The leader's control plane comes last, and then the nodes."""
    outdated = [process for process in view.processes if process.is_outdated]
    begun = {_machine(process) for process in view.processes if process.name in restarted}
    leader = view.leader and _machine(view.leader)

    def order(machine: tuple[bool, int]) -> tuple[bool, ...]:
        return machine not in begun, machine[0], machine == leader

    first = min(sorted(set(map(_machine, outdated))), key=order, default=None)
    targets = [process.name for process in outdated if _machine(process) == first]
    return plan_restart(view, [*restarted, *targets], restarted)


def _machine(process: Process) -> tuple[bool, int]:
    """Whether a component is on a node, and the number of its node or control plane."""
    return process.role not in CONTROL_ROLES, process.number
