"""Resolves the target names of `k8slite restart`, `remove` and `replace` (pure)."""

from __future__ import annotations

import re
from collections.abc import Iterable

from k8slite.cluster.changes.view import View
from k8slite.cluster.settings.spec import CONTROL_ROLES, LEADERS


class NoTarget(Exception):
    """Raised when a target does not exist. The message is shown to the user."""


def split_targets(texts: Iterable[str]) -> list[str]:
    """Split lists such as `raftkv-1,raftkv-2`, which the commands of `k8slite chaos` accept too."""
    return [name.strip() for text in texts for name in re.split("[+,]", text)]


def control_plane_of(view: View, target: str) -> int:
    """The number of the control plane that a name of it or its member means. Raises NoTarget."""
    planes = {f"control-plane-{number}": number for number in view.plane_numbers}
    members = {member.name: member.number for member in view.members}
    if number := planes.get(target) or members.get(target):
        return number
    if target in ("raft-leader", "control-plane-leader"):
        if view.leader is None:
            raise NoTarget(f"there is no {target} now: see `k8slite status`")
        return view.leader.number
    is_node = target in map(view.node_name, view.node_numbers())
    advice = ". To remove nodes, use `k8slite scale --nodes N`" if is_node else ""
    raise NoTarget(f"there is no control plane {target!r}; there are {', '.join(planes)}{advice}")


def components_of(view: View, target: str) -> list[str]:
    """The names of the components. Raises NoTarget."""
    groups: dict[str, list[str]] = {}
    for process in view.processes:
        names = [process.name, process.role]
        if process.role in CONTROL_ROLES:
            names += ["control-plane", f"control-plane-{process.number}"]
        elif process.role != "fleet":
            names += {f"node-{process.number}", view.node_name(process.number)}
        if process is view.leader:
            names.append("raft-leader")
        elif process.leads and process.role != "raftkv":
            names.append(f"{process.role}-leader")
        for name in names:
            groups.setdefault(name, []).append(process.name)
    if target in groups:
        return groups[target]
    if target in LEADERS:
        raise NoTarget(f"there is no {target} now: see `k8slite status`")
    raise NoTarget(f"there is no target {target!r}; there are {', '.join(sorted(groups))}")
