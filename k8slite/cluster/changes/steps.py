"""The steps of a plan for changing a cluster (pure).

Each step's `words` is the progress message shown to the user.
"""

from __future__ import annotations

import attrs


@attrs.frozen
class Pod:
    """A pod that a drain must remove. It is `managed` if a controller will replace it."""

    namespace: str
    name: str
    uid: str
    node: str
    managed: bool = True
    terminating: bool = False

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@attrs.frozen
class Step:
    words: str


@attrs.frozen
class Wait(Step):
    """A step that waits and observes again. `draining` means it is waiting for pods to exit."""

    draining: bool = False


@attrs.frozen
class Refuse(Step):
    """A step that aborts the change, because waiting would not help."""


@attrs.frozen
class SaveSnapshot(Step):
    """Save a snapshot of etcd, to which the user can go back if the change goes wrong."""


@attrs.frozen
class Resize(Step):
    """Save the new size, and start or stop components to match it."""

    control_planes: int
    nodes: int


@attrs.frozen
class SetControlPlanes(Step):
    """Like `Resize`, but for control planes other than the highest or the lowest free number."""

    numbers: tuple[int, ...]


@attrs.frozen
class SetNodes(Step):
    """Like `Resize`, but for adding or removing nodes other than the highest-numbered."""

    numbers: tuple[int, ...]


@attrs.frozen
class Restart(Step):
    component: str


@attrs.frozen
class MoveLeader(Step):
    to: int


@attrs.frozen
class RemoveMember(Step):
    id: int


@attrs.frozen
class ReplaceMember(Step):
    """Start the component without data and with a new id. It then joins by itself."""

    component: str


@attrs.frozen
class ReplaceControlPlane(Step):
    """Like `ReplaceMember`, but restarts all components of the control plane."""

    number: int


@attrs.frozen
class ForceQuorum(Step):
    """Make the most advanced survivor the only voter, and replace all others."""

    survivor: int = 0
    """The number of the member to continue from instead, if the user has named one."""


@attrs.frozen
class Cordon(Step):
    nodes: tuple[str, ...]


@attrs.frozen
class Uncordon(Step):
    nodes: tuple[str, ...]


@attrs.frozen
class Evict(Step):
    pods: tuple[Pod, ...]


@attrs.frozen
class DeleteNodes(Step):
    """Delete the objects of nodes whose machines are gone."""

    nodes: tuple[str, ...]
