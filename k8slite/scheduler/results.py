"""The results and exceptions of plugins and the scheduling cycle. Pure."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from enum import Enum
from typing import Any, Final, NamedTuple

SCORE_MAX = 100
"""The highest score that a plugin gives a node."""


class Skip(Enum):
    SKIP = "nothing to say about this pod"


SKIP: Final = Skip.SKIP
"""Returned by `pre_filter` or `pre_score` if the plugin is irrelevant for a pod."""


class InvalidArgs(ValueError):
    """Raised when the plugin's arguments (pluginConfig) are wrong; the message names the field."""


class BindFailed(Exception):
    """PreBind or Bind failed; the pod is scheduled again."""


class Rejection(NamedTuple):
    """Why a pod is rejected. `resolvable` means that evicting other pods could help."""

    reasons: tuple[str, ...]
    resolvable: bool = False


class PreFilterResult(NamedTuple):
    """Returned by `pre_filter`: only these nodes are possible. `state` is passed to `filter`."""

    nodes: Collection[str]
    state: Any


class Wait(NamedTuple):
    """Returned by `permit`: the binding waits until the plugin allows it, at most for `seconds`."""

    seconds: float


class PostFilterResult(NamedTuple):
    """The result of a PostFilter plugin.

    `node` is the node to nominate, "" for no node, or None to keep the current nomination.

    `message` is added to the pod's own. `work` runs in the background (deleting victims); the pod
    is not tried again until it ends.
    """

    node: str | None
    message: str = ""
    work: Callable[[], Awaitable[None]] | None = None

    @property
    def made_room(self) -> bool:
        """Whether the result nominates a node for the pod."""
        return bool(self.node)


class Decision(NamedTuple):
    """The result of trying to find a node for a pod.

    `node` is "" if no node fits. In that case `message` says why, `plugins` names the filters that
    rejected nodes, and `resolvable` lists the nodes where preemption could help. `looked_at` is the
    number of nodes evaluated.
    """

    node: str
    message: str = ""
    plugins: tuple[str, ...] = ()
    looked_at: int = 0
    resolvable: tuple[str, ...] = ()
