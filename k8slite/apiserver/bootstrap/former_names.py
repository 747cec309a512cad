"""Finds objects that older servers created under a name that belongs to an add-on."""

from __future__ import annotations

from collections.abc import Iterator

from k8slite.api.kinds import CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, ROLE_BINDINGS
from k8slite.api.meta import Obj
from k8slite.apiserver.bootstrap.rbac import metrics_reader
from k8slite.apiserver.objects import storage_key
from k8slite.apiserver.registry.verbs.managed_fields import SERVER_MANAGER
from k8slite.apiserver.store.base import Write
from k8slite.apiserver.watching.watch_cache import WatchCache

METRICS_READER = "system:aggregated-metrics-reader"
"""metrics-server and prometheus-adapter ship a ClusterRole of this name."""


def deletions(watch_cache: WatchCache) -> Iterator[Write]:
    """Delete the former role, unless somebody has installed, changed or bound it."""
    entry = watch_cache.cache(CLUSTER_ROLES).get("", METRICS_READER)
    if entry is None or not _is_as_created(entry.parsed()):
        return
    for kind in (CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS):
        for binding in watch_cache.cache(kind).entries.values():
            role = binding.parsed()["roleRef"]
            if (role["kind"], role["name"]) == (CLUSTER_ROLES.kind, METRICS_READER):
                return
    yield Write(storage_key(CLUSTER_ROLES, "", METRICS_READER), None, entry.revision)


def _is_as_created(role: Obj) -> bool:
    ours = metrics_reader()
    metadata = role["metadata"]
    managers = {each.get("manager") for each in metadata.get("managedFields") or ()}
    return (
        managers <= {SERVER_MANAGER}
        and role.get("rules") == ours["rules"]
        and all(metadata.get(key) == ours["metadata"][key] for key in ("labels", "annotations"))
    )
