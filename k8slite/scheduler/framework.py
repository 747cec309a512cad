"""The API of scheduler plugins: everything that a plugin of another package needs.

A plugin is one class, with a method for each extension point that it uses (`extension_points.py`).
The scheduler makes one instance for each profile, by `factory(args, handle)`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from attrs import field, frozen

from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.extension_points import (
    EXTENSION_POINTS,
    Bind,
    Filter,
    Permit,
    Plugin,
    PostBind,
    PostFilter,
    PreBind,
    PreEnqueue,
    PreFilter,
    PreScore,
    QueueSort,
    Reserve,
    Score,
    wakes_of,
)
from k8slite.scheduler.hints import Action, Change, QueueingHint
from k8slite.scheduler.plugin_api import Services
from k8slite.scheduler.results import (
    SCORE_MAX,
    SKIP,
    BindFailed,
    Decision,
    InvalidArgs,
    PostFilterResult,
    PreFilterResult,
    Rejection,
    Wait,
)

__all__ = [
    "Action", "Bind", "BindFailed", "Change", "Decision", "EXTENSION_POINTS", "Factory", "Filter",
    "Handle", "InvalidArgs", "NodeInfo", "Permit", "Plugin", "PodInfo", "PostBind", "PostFilter",
    "PostFilterResult", "PreBind", "PreEnqueue", "PreFilter", "PreFilterResult", "PreScore",
    "QueueSort", "QueueingHint", "Rejection", "Reserve", "SCORE_MAX", "SKIP", "Score", "Services",
    "Snapshot", "Wait", "scale_to_max", "wakes_of",
]  # fmt: skip


@frozen
class Handle:
    """The scheduler facilities available to a plugin. Unit tests need only a snapshot."""

    snapshot: Snapshot = field(factory=Snapshot)
    scheduler_name: str = "default-scheduler"
    services: Services | None = None
    """What the scheduler does for plugins that bind, preempt or wait."""


Factory = Callable[[Mapping[str, Any], Handle], Plugin]
"""Makes a plugin of its pluginConfig args. Raises InvalidArgs."""


def scale_to_max(scores: list[int], *, reverse: bool = False) -> list[int]:
    """Scale scores so that the largest is SCORE_MAX; with `reverse` it becomes 0."""
    largest = max(scores, default=0)
    if largest <= 0:
        return [SCORE_MAX if reverse else 0] * len(scores)
    scaled = [score * SCORE_MAX // largest for score in scores]
    return [SCORE_MAX - score for score in scaled] if reverse else scaled
