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
HELP = {
    "aggregator_unavailable_apiservice": "1 if the APIService is not available.",
    "apiserver_current_inflight_requests": "Requests in progress, except for streams.",
    "apiserver_flowcontrol_current_executing_seats": "Seats in use.",
    "apiserver_flowcontrol_current_inqueue_requests": "Requests that are waiting for a seat.",
    "apiserver_flowcontrol_current_limit_seats": "Seats that a priority level may use now.",
    "apiserver_flowcontrol_dispatched_requests_total": "Requests that were given a seat.",
    "apiserver_flowcontrol_nominal_limit_seats": "Seats configured for a priority level.",
    "apiserver_flowcontrol_rejected_requests_total": "Requests that were refused a seat.",
    "apiserver_longrunning_requests": "Open watches.",
    "apiserver_requested_deprecated_apis": "1 for each deprecated API that a client has used.",
    "apiserver_resource_objects": "Stored objects, by group and resource.",
    "apiserver_storage_objects": "Stored objects, by qualified resource name.",
    "apiserver_store_revision": "Latest store revision that this server has seen.",
    "apiserver_watch_cache_resource_version": "Revision of a resource's watch cache.",
    "kubernetes_build_info": "The server's version, as labels.",
}


def add_gauges(core: Core) -> None:
    """Register the gauges with the server's metrics."""
    gauge, caches, metrics = core.metrics.registry.gauge, core.watch_cache.caches, core.metrics
    metrics.registry.describe(HELP)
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
