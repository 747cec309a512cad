"""The extension points of the scheduler: one protocol for each. Pure.

They are those of kube-scheduler, in this order: PreEnqueue, QueueSort, PreFilter, Filter,
PostFilter, PreScore, Score (with NormalizeScore), Reserve, Permit, PreBind, Bind, PostBind.

Up to Permit, plugins do no I/O and look only at the snapshot. `pre_filter` and `pre_score` return
SKIP if the plugin is irrelevant for a pod; its `filter` or `score` is then not called.
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from typing import Any, Final, Protocol, runtime_checkable

from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.hints import QueueingHint
from k8slite.scheduler.results import (
    Decision,
    PostFilterResult,
    Rejection,
    Wait,
)


class Plugin(Protocol):
    """What every plugin has. It adds the methods of the extension points that it uses."""

    @property
    def name(self) -> str:
        """The name by which a configuration enables the plugin."""
        ...


@runtime_checkable
class PreEnqueue(Plugin, Protocol):
    """A plugin that decides whether a pod may enter the scheduling queue."""

    def pre_enqueue(self, pod: PodInfo) -> Rejection | None:
        """Return None to admit the pod, or a Rejection to hold it until one of `wakes`."""
        ...


@runtime_checkable
class QueueSort(Plugin, Protocol):
    """A plugin that orders the scheduling queue."""

    def sort_key(self, pod: PodInfo) -> tuple[Any, ...]:
        """Return the pod's key.

        Smaller keys are scheduled first; among equal ones, the oldest pod.
        """
        ...


@runtime_checkable
class PreFilter(Plugin, Protocol):
    """A plugin that examines a pod once, before the nodes are filtered."""

    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        """Return the state for `filter`, a PreFilterResult, SKIP, or a Rejection of all nodes."""
        ...


@runtime_checkable
class Filter(Plugin, Protocol):
    """A plugin that decides whether a pod can run on a node.

    The class attribute `local = True` says that the result depends only on the pod's shape
    (`PodInfo.shape`) and the node. It is then cached until the node changes.
    """

    def filter(self, state: Any, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        """Return None if the pod fits the node, else a Rejection. `state` is `pre_filter`'s."""


@runtime_checkable
class PostFilter(Plugin, Protocol):
    """A plugin that acts when no node fits a pod, as preemption does."""

    def post_filter(
        self, pod: PodInfo, failure: Decision
    ) -> PostFilterResult | Awaitable[PostFilterResult]:
        """Try to make room for a pod that fits on no node, for example by evicting pods."""


@runtime_checkable
class PreScore(Plugin, Protocol):
    """A plugin that examines a pod and its feasible nodes once, before they are scored."""

    def pre_score(self, pod: PodInfo, snapshot: Snapshot, nodes: Sequence[NodeInfo]) -> Any:
        """Return the state for `score`, or SKIP."""
        ...


@runtime_checkable
class Score(Plugin, Protocol):
    """A plugin that rates how good a node is for a pod, from 0 to SCORE_MAX.

    A method `normalize(scores)` may map raw scores of all nodes to this range. The class attribute
    `absolute = True` says that scores are within the range and depend only on the pod's shape and
    the node.

    Two optional methods save time. `concerns(pod, snapshot) -> bool` returns False if all nodes
    would get the same score; if no plugin has to compare nodes, the best one is found without
    looking at the others. `score_all(state, pod, nodes) -> list[int]` scores all nodes at once.
    """

    def score(self, state: Any, pod: PodInfo, node: NodeInfo) -> int:
        """Return the node's score for the pod; higher is better. `state` is `pre_score`'s."""
        ...


@runtime_checkable
class Reserve(Plugin, Protocol):
    """A plugin that reserves resources on the chosen node before the pod is bound."""

    def reserve(self, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        """Reserve what the pod needs on the node. Return None, or a Rejection if that fails."""

    def unreserve(self, pod: PodInfo, node_name: str) -> None:
        """Undo `reserve`, as the pod does not go to this node. Called even without `reserve`."""
        ...


@runtime_checkable
class Permit(Plugin, Protocol):
    """A plugin that allows, delays or refuses the binding of a pod."""

    def permit(self, pod: PodInfo, node_name: str) -> Rejection | Wait | None:
        """Return None to allow the binding, Wait to delay it, or a Rejection to refuse it."""


@runtime_checkable
class PreBind(Plugin, Protocol):
    """A plugin that prepares the binding of a pod, and may do I/O for that."""

    def needs_pre_bind(self, pod: PodInfo) -> bool:
        """Return whether `pre_bind` has anything to do for this pod. It may take long."""
        ...

    async def pre_bind(self, pod: PodInfo, node_name: str) -> None:
        """Prepare the binding, as by provisioning volumes. Raises BindFailed or REQUEST_ERRORS."""
        ...


@runtime_checkable
class Bind(Plugin, Protocol):
    """A plugin that binds a pod to its node."""

    async def bind(self, pod: PodInfo, node_name: str) -> bool:
        """Bind the pod, or return False to defer to the next plugin.

        Raises BindFailed or REQUEST_ERRORS.
        """
        ...


@runtime_checkable
class PostBind(Plugin, Protocol):
    """A plugin that is told of each binding."""

    def post_bind(self, pod: PodInfo, node_name: str) -> None:
        """React to the pod having been bound to this node."""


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
"""The protocol of each extension point, by the name that a configuration uses."""


def wakes_of(plugin: Plugin) -> tuple[QueueingHint, ...] | None:
    """Return the changes after which a rejected pod is tried again, or None for any change."""
    found = getattr(plugin, "wakes", None)
    return found if found is None else tuple(found)
