"""Gauges of the API server's current state, with kube-apiserver's names."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from k8slite.api.kinds import API_SERVICES
from k8slite.api.meta import condition_is
from k8slite.apiserver.core import Core
from k8slite.apiserver.flow.levels import Level
from k8slite.apiserver.version import VERSION

__all__ = ["add_gauges"]

Values = Mapping[tuple[str, ...], float]

_BUILD = {
    "build_date": VERSION["buildDate"],
    "compiler": VERSION["compiler"],
    "git_commit": VERSION["gitCommit"],
    "git_tree_state": VERSION["gitTreeState"],
    "git_version": VERSION["gitVersion"],
    "go_version": VERSION["goVersion"],
    "major": VERSION["major"],
    "minor": VERSION["minor"],
    "platform": VERSION["platform"],
}
_OF_LEVELS: dict[str, Callable[[Level], int]] = {
    "nominal_limit_seats": lambda level: level.seats or 0,
    "current_limit_seats": lambda level: level.seats or 0,  # levels do not borrow seats
    "current_executing_seats": lambda level: level.at_work,
    "current_inqueue_requests": lambda level: level.waiting,
    "dispatched_requests_total": lambda level: level.dispatched,
    "rejected_requests_total": lambda level: level.refused,
}


def add_gauges(core: Core) -> None:
    """Register the gauges with the server's metrics."""
    gauge, caches, metrics = core.metrics.registry.gauge, core.watch_cache.caches, core.metrics
    gauge("kubernetes_build_info", tuple(_BUILD), lambda: {tuple(_BUILD.values()): 1})
    gauge("apiserver_store_revision", (), lambda: {(): core.watch_cache.revision})
    gauge(
        "apiserver_storage_objects",
        ("resource",),
        lambda: {(f"{c.plural}.{c.group}".removesuffix("."),): len(c.entries) for c in caches()},
    )
    gauge(
        "apiserver_resource_objects",
        ("group", "resource"),
        lambda: {(c.group, c.plural): len(c.entries) for c in caches()},
    )
    gauge(
        "apiserver_watch_cache_resource_version",
        ("group", "resource"),
        lambda: {(c.group, c.plural): c.revision for c in caches()},
    )
    gauge(
        "apiserver_longrunning_requests",
        ("component", "group", "resource", "verb"),
        partial(_watchers, core),
    )
    gauge(
        "apiserver_current_inflight_requests",
        ("request_kind",),
        lambda: {(kind,): count for kind, count in metrics.at_work.items()},
    )
    gauge(
        "apiserver_requested_deprecated_apis",
        ("group", "version", "resource", "subresource", "removed_release"),
        lambda: {(*api, ""): 1 for api in metrics.deprecated},
    )
    gauge("aggregator_unavailable_apiservice", ("name",), partial(_unavailable, core))
    for name, read in _OF_LEVELS.items():
        gauge(f"apiserver_flowcontrol_{name}", ("priority_level",), partial(_of_levels, core, read))


def _watchers(core: Core) -> Values:
    return {
        ("apiserver", cache.group, cache.plural, "WATCH"): count
        for cache in core.watch_cache.caches()
        if (count := len(cache.groups.members()))
    }


def _unavailable(core: Core) -> Values:
    entries = core.watch_cache.cache(API_SERVICES).entries.values()
    return {(entry.name,): not condition_is(entry.parsed(), "Available") for entry in entries}


def _of_levels(core: Core, read: Callable[[Level], int]) -> Values:
    return {(level.name,): read(level) for level in core.flow.levels()}
