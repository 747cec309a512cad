"""Gauges of the API server's current state, with kube-apiserver's names."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from k8slite.api.kinds import API_SERVICES
from k8slite.api.meta import condition_is
from k8slite.apiserver.core import Core
from k8slite.apiserver.flow.control import Tally
from k8slite.apiserver.flow.levels import Level
from k8slite.client.build_info import export_build_info

Values = Mapping[tuple[str, ...], float]

_OF_LEVELS: dict[str, Callable[[Level], int]] = {
    "nominal_limit_seats": lambda level: level.seats or 0,
    "current_limit_seats": lambda level: level.seats or 0,  # levels do not borrow seats
}
_OF_FLOWS: dict[str, Callable[[Tally], int]] = {
    "current_executing_seats": lambda tally: tally.seats,
    "current_inqueue_requests": lambda tally: tally.waiting,
    "dispatched_requests_total": lambda tally: tally.dispatched,
}
_FLOW = ("flow_schema", "priority_level")
HELP = {
    "aggregator_unavailable_apiservice": "1 if the APIService is not available.",
    "apiserver_current_inflight_requests": "Requests in progress, except for streams.",
    "apiserver_flowcontrol_current_executing_seats": "Seats in use.",
    "apiserver_flowcontrol_current_inqueue_requests": "Requests that are waiting for a seat.",
    "apiserver_flowcontrol_current_limit_seats": "Seats that a priority level may use now.",
    "apiserver_flowcontrol_dispatched_requests_total": "Requests that were given a seat.",
    "apiserver_flowcontrol_nominal_limit_seats": "Seats configured for a priority level.",
    "apiserver_flowcontrol_rejected_requests_total": "Requests that were refused a seat.",
    "apiserver_requested_deprecated_apis": "1 for each deprecated API that a client has used.",
    "apiserver_resource_objects": "Stored objects, by group and resource.",
    "apiserver_storage_objects": "Stored objects, by qualified resource name.",
    "apiserver_store_revision": "Latest store revision that this server has seen.",
    "apiserver_watch_cache_resource_version": "Revision of a resource's watch cache.",
}


def add_gauges(core: Core) -> None:
    """Register the gauges with the server's metrics."""
    gauge, caches, metrics = core.metrics.registry.gauge, core.watch_cache.caches, core.metrics
    metrics.registry.describe(HELP)
    export_build_info(metrics.registry)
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
    for name, count in _OF_FLOWS.items():
        gauge(f"apiserver_flowcontrol_{name}", _FLOW, partial(_of_flows, core, count))
    rejected = "apiserver_flowcontrol_rejected_requests_total"
    gauge(rejected, (*_FLOW, "reason"), partial(_rejections, core))


def _unavailable(core: Core) -> Values:
    entries = core.watch_cache.cache(API_SERVICES).entries.values()
    return {(entry.name,): not condition_is(entry.parsed(), "Available") for entry in entries}


def _of_flows(core: Core, count: Callable[[Tally], int]) -> Values:
    return {flow: count(tally) for flow, tally in core.flow.tallies.items()}


def _rejections(core: Core) -> Values:
    return {
        (*flow, reason): count
        for flow, tally in core.flow.tallies.items()
        for reason, count in tally.rejected.items()
    }


def _of_levels(core: Core, read: Callable[[Level], int]) -> Values:
    return {(level.name,): read(level) for level in core.flow.levels()}
