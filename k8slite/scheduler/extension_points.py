"""The extension points of the scheduler: one protocol for each. Pure.

They are those of kube-scheduler, in this order: PreEnqueue, QueueSort, PreFilter, Filter,
PostFilter, PreScore, Score (with NormalizeScore), Reserve, Permit, PreBind, Bind, PostBind.

Up to Permit, plugins do no I/O and look only at the snapshot. `pre_filter` and `pre_score` return
SKIP if the plugin is irrelevant for a pod; its `filter` or `score` is then not called.
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from typing import Any, Final, Protocol, runtime_checkable

from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import NodeInfo, Snapshot
from k8slite.scheduler.hints import QueueingHint
from k8slite.scheduler.results import (
    Decision,
    PostFilterResult,
    Rejection,
    Wait,
)

__all__ = [
    "Bind",
    "EXTENSION_POINTS",
    "Filter",
    "Permit",
    "Plugin",
    "PostBind",
    "PostFilter",
    "PreBind",
    "PreEnqueue",
    "PreFilter",
    "PreScore",
    "QueueSort",
    "Reserve",
    "Score",
    "wakes_of",
]


class Plugin(Protocol):
    @property
    def name(self) -> str: ...


@runtime_checkable
class PreEnqueue(Plugin, Protocol):
    def pre_enqueue(self, pod: PodInfo) -> Rejection | None:
        """A rejected pod stays out of the queue until one of the plugin's `wakes` occurs."""
        ...


@runtime_checkable
class QueueSort(Plugin, Protocol):
    def sort_key(self, pod: PodInfo) -> tuple[Any, ...]:
        """Pods with smaller keys are scheduled first; among equal ones, the oldest."""
        ...


@runtime_checkable
class PreFilter(Plugin, Protocol):
    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        """Return the state for `filter`, or a PreFilterResult, or SKIP, or a Rejection if no node
        is possible."""
        ...


@runtime_checkable
class Filter(Plugin, Protocol):
    """Whether a node is possible for a pod.

    The class attribute `local = True` says that the result depends only on the pod's shape
    (`PodInfo.shape`) and the node. It is then cached until the node changes.
    """

    def filter(self, state: Any, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        """Return None if the pod can run on the node."""


@runtime_checkable
class PostFilter(Plugin, Protocol):
    def post_filter(
        self, pod: PodInfo, failure: Decision
    ) -> PostFilterResult | Awaitable[PostFilterResult]:
        """Called if no node was found: try to make room, for instance by evicting pods."""


@runtime_checkable
class PreScore(Plugin, Protocol):
    def pre_score(self, pod: PodInfo, snapshot: Snapshot, nodes: Sequence[NodeInfo]) -> Any:
        """Return the state for `score`, or SKIP."""
        ...


@runtime_checkable
class Score(Plugin, Protocol):
    """How good a node is for a pod, from 0 to SCORE_MAX.

    A method `normalize(scores)` may map raw scores of all nodes to this range. The class attribute
    `absolute = True` says that scores are within the range and depend only on the pod's shape and
    the node.

    Two optional methods save time. `concerns(pod, snapshot) -> bool` returns False if all nodes
    would get the same score; if no plugin has to compare nodes, the best one is found without
    looking at the others. `score_all(state, pod, nodes) -> list[int]` scores all nodes at once.
    """

    def score(self, state: Any, pod: PodInfo, node: NodeInfo) -> int: ...


@runtime_checkable
class Reserve(Plugin, Protocol):
    def reserve(self, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        """The pod is going to this node: reserve what it needs there."""

    def unreserve(self, pod: PodInfo, node_name: str) -> None:
        """The pod does not go to this node. Also called if `reserve` was not."""
        ...


@runtime_checkable
class Permit(Plugin, Protocol):
    def permit(self, pod: PodInfo, node_name: str) -> Rejection | Wait | None:
        """Return None to allow the binding, or let it wait."""


@runtime_checkable
class PreBind(Plugin, Protocol):
    def needs_pre_bind(self, pod: PodInfo) -> bool:
        """Whether `pre_bind` has anything to do for this pod. It may take long."""
        ...

    async def pre_bind(self, pod: PodInfo, node_name: str) -> None:
        """Prepare the binding, for instance provision volumes. Raises BindFailed,
        REQUEST_ERRORS."""
        ...


@runtime_checkable
class Bind(Plugin, Protocol):
    async def bind(self, pod: PodInfo, node_name: str) -> bool:
        """Bind the pod. False: another plugin must do it. Raises BindFailed, REQUEST_ERRORS."""
        ...


@runtime_checkable
class PostBind(Plugin, Protocol):
    def post_bind(self, pod: PodInfo, node_name: str) -> None:
        """The pod is bound."""


EXTENSION_POINTS: Final[dict[str, type]] = {
    "preEnqueue": PreEnqueue,
    "queueSort": QueueSort,
    "preFilter": PreFilter,
    "filter": Filter,
    "postFilter": PostFilter,
    "preScore": PreScore,
    "score": Score,
    "reserve": Reserve,
    "permit": Permit,
    "preBind": PreBind,
    "bind": Bind,
    "postBind": PostBind,
}
"""By the names that a configuration uses."""


def wakes_of(plugin: Plugin) -> tuple[QueueingHint, ...] | None:
    """The changes after which a rejected pod is tried again; None: any change."""
    found = getattr(plugin, "wakes", None)
    return found if found is None else tuple(found)
