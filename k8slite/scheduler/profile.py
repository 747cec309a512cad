"""A profile (pure): the plugins of one scheduler name, sorted by extension point."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from attrs import field, frozen

from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.extension_points import (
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
from k8slite.scheduler.hints import QueueingHint


class FilterEntry(NamedTuple):
    """One plugin of PreFilter, Filter or both."""

    name: str
    plugin: Any
    prepares: bool
    filters: bool
    local: bool


class ScoreEntry(NamedTuple):
    """One plugin of Score."""

    name: str
    plugin: Any
    weight: int
    prepares: bool
    normalizes: bool
    absolute: bool
    scores_all: bool
    concerns: Callable[[PodInfo, Snapshot], bool]


def _always(pod: PodInfo, snapshot: Snapshot) -> bool:
    return True


@frozen(eq=False, kw_only=True)
class Profile:
    """Plugins by extension point, in the order in which they are called.

    `percentage` says how many of the nodes must pass the filters before the search ends, or is 0
    for kube-scheduler's default.
    """

    scheduler_name: str = "default-scheduler"
    percentage: int = 0
    sort: QueueSort
    pre_enqueue: tuple[PreEnqueue, ...] = ()
    filters: tuple[FilterEntry, ...] = ()
    post_filters: tuple[PostFilter, ...] = ()
    scores: tuple[ScoreEntry, ...] = ()
    reserves: tuple[Reserve, ...] = ()
    permits: tuple[Permit, ...] = ()
    pre_binds: tuple[PreBind, ...] = ()
    binds: tuple[Bind, ...] = ()
    post_binds: tuple[PostBind, ...] = ()
    wakes: Mapping[str, tuple[QueueingHint, ...] | None] = field(factory=dict)
    """By plugin; None: any change."""


def make_profile(
    points: Mapping[str, Iterable[Plugin]],
    *,
    scheduler_name: str = "default-scheduler",
    weights: Mapping[str, int] | None = None,
    percentage: int = 0,
) -> Profile:
    """Create a profile from the plugins at each extension point. Raises ValueError unless there are
    exactly one QueueSort plugin and at least one Bind plugin.
    """
    weights = weights or {}
    at = {point: tuple(plugins) for point, plugins in points.items()}

    def those(point: str, kind: Any) -> tuple[Any, ...]:
        found = at.get(point, ())
        for plugin in found:
            if not isinstance(plugin, kind):
                raise ValueError(f"plugin {plugin.name!r} does not extend {point}")
        return found

    sorts = those("queueSort", QueueSort)
    if len(sorts) != 1:
        names = ", ".join(plugin.name for plugin in sorts)
        raise ValueError(f"profile {scheduler_name!r}: one queue sort plugin required, not {names}")
    binds = those("bind", Bind)
    if not binds:
        raise ValueError(f"profile {scheduler_name!r}: at least one bind plugin is needed")
    preparing = those("preFilter", PreFilter)
    filtering = those("filter", Filter)
    scoring = those("score", Score)
    pre_scoring = those("preScore", PreScore)
    all_plugins = {plugin.name: plugin for plugins in at.values() for plugin in plugins}
    return Profile(
        scheduler_name=scheduler_name,
        percentage=percentage,
        sort=sorts[0],
        pre_enqueue=those("preEnqueue", PreEnqueue),
        filters=tuple(
            FilterEntry(
                plugin.name,
                plugin,
                plugin in preparing,
                plugin in filtering,
                bool(getattr(plugin, "local", False)),
            )
            for plugin in dict.fromkeys((*filtering, *preparing))
        ),
        post_filters=those("postFilter", PostFilter),
        scores=tuple(
            ScoreEntry(
                plugin.name,
                plugin,
                weights.get(plugin.name, 0) or 1,
                plugin in pre_scoring,
                hasattr(plugin, "normalize"),
                bool(getattr(plugin, "absolute", False)),
                hasattr(plugin, "score_all"),
                getattr(plugin, "concerns", _always),
            )
            for plugin in scoring
        ),
        reserves=those("reserve", Reserve),
        permits=those("permit", Permit),
        pre_binds=those("preBind", PreBind),
        binds=binds,
        post_binds=those("postBind", PostBind),
        wakes={own: wakes_of(plugin) for own, plugin in all_plugins.items()},
    )
