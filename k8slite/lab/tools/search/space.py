"""Defines the search space: the groups of replicas, and the faults that can hit each. Pure."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import attrs

from k8slite.lab.tools.search.fault_kinds import profile_of
from k8slite.lab.tools.search.planned_fault import CONTROL_GROUPS


@attrs.frozen
class Group:
    """The replicas of an application or control plane component, and the faults allowed on them."""

    name: str
    kinds: tuple[str, ...]
    size: int = 0
    """The number of replicas. A size that a trial has observed takes precedence."""
    has_leader: bool = False
    weight: float = 1.0
    point_kinds: tuple[str, ...] = ()
    """The kinds of faults to inject at crash points."""
    tasks: tuple[str, ...] = ()
    """The user's maintenance tasks, which must succeed when there are no faults."""
    tasks_in_pods: tuple[str, ...] = ()
    """The subset of `tasks` that runs inside a single pod."""
    routines: tuple[str, ...] = ()
    """The built-in maintenance tasks, such as an eviction or a rolling restart."""
    options: tuple[tuple[str, tuple[tuple[str, Any], ...]], ...] = ()
    """The fixed options of each plugin fault, by kind."""

    def without(self, words: Collection[str]) -> Group:
        """Return a copy without the named fault kinds and tasks."""

        def others(names: tuple[str, ...]) -> tuple[str, ...]:
            return tuple(name for name in names if name not in words)

        return attrs.evolve(
            self,
            kinds=others(self.kinds),
            # All faults at points end with a kill or worse.
            point_kinds=() if "kill" in words else others(self.point_kinds),
            tasks=others(self.tasks),
            routines=others(self.routines),
        )


@attrs.frozen
class Space:
    """The groups and faults from which schedules are built."""

    groups: tuple[Group, ...]
    spares_majority: bool = True
    """Whether the unfair faults of a trial hit only one minority of each group."""


def roles_of(kind: str, group: Group, spares_majority: bool) -> list[str]:
    """List the roles in a group, such as `leader`, at which this kind of fault can be aimed."""
    profile = profile_of(kind)
    size, is_app = group.size, group.name not in CONTROL_GROUPS
    roles = ["leader", "follower"] if group.has_leader else ["any"]
    minority = ["minority"] if size >= 5 else []  # a smaller minority is a single member
    if not profile.is_fair and spares_majority:
        return roles + minority if size >= 3 else []
    if size == 1 or "target" in dict(dict(group.options).get(kind, ())):
        return ["all"]
    if not profile.has_shapes:
        roles.append("all")
    if is_app:
        roles.append("same")
    if size >= 3 and not profile.is_network:
        roles += ["majority", "followers"] if group.has_leader else ["majority"]
    roles += minority
    if profile.has_shapes and (is_app or group.name == "raft") and size >= 3:
        roles += ["bridge", "halves", "ring"] if size >= 4 else ["bridge"]
    return roles
