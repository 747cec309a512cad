"""Gauges of the API server's current state, with kube-apiserver's names."""

from __future__ import annotations

from k8slite.api.kinds import API_SERVICES
from k8slite.api.meta import condition_is
from k8slite.apiserver.core import Core
from k8slite.apiserver.version import VERSION

__all__ = ["gauges_of"]

_BUILD_LABELS = {
    "build_date": "buildDate",
    "compiler": "compiler",
    "git_commit": "gitCommit",
    "git_tree_state": "gitTreeState",
    "git_version": "gitVersion",
    "go_version": "goVersion",
    "major": "major",
    "minor": "minor",
    "platform": "platform",
}
_BUILD = ",".join(f'{label}="{VERSION[key]}"' for label, key in _BUILD_LABELS.items())


def gauges_of(core: Core) -> dict[str, float]:
    """Values by name and labels."""
    gauges = {"apiserver_store_revision": float(core.mirror.revision)}
    for cache in core.mirror.caches():
        resource = f"{cache.plural}.{cache.group}" if cache.group else cache.plural
        labels = f'group="{cache.group}",resource="{cache.plural}"'
        gauges[f'apiserver_storage_objects{{resource="{resource}"}}'] = float(len(cache.entries))
        gauges[f"apiserver_resource_objects{{{labels}}}"] = float(len(cache.entries))
        if watchers := len(cache.audiences.members()):
            labels = f'component="apiserver",{labels},verb="WATCH"'
            gauges[f"apiserver_longrunning_requests{{{labels}}}"] = watchers
    for level in core.flow.levels():
        label = f'{{priority_level="{level.name}"}}'
        gauges[f"apiserver_flowcontrol_current_executing_seats{label}"] = level.at_work
        gauges[f"apiserver_flowcontrol_current_inqueue_requests{label}"] = level.waiting
        gauges[f"apiserver_flowcontrol_dispatched_requests_total{label}"] = level.dispatched
        gauges[f"apiserver_flowcontrol_rejected_requests_total{label}"] = level.refused
    for entry in core.mirror.cache(API_SERVICES).entries.values():
        away = not condition_is(entry.parsed(), "Available")
        gauges[f'aggregator_unavailable_apiservice{{name="{entry.name}"}}'] = away
    gauges[f"kubernetes_build_info{{{_BUILD}}}"] = 1
    return gauges
