"""Grants what our own components need beyond upstream's default roles."""

from __future__ import annotations

from typing import Final

from k8slite.api.status import CONFLICT, NOT_FOUND, ignoring
from k8slite.apiserver.bootstrap.rbac import cluster_role_for, rbac_objects
from k8slite.apiserver.bootstrap.roles import EVENTS, READ
from k8slite.client.api import Api
from k8slite.cluster.upstream.credentials import CLOUD

FOR_NODES: Final = ("k8slite:node-network", "k8slite:dns")
"""The roles and bindings for a node's proxy, which also serves DNS and enforces policies."""
CHANGE: Final = f"{READ} patch update"
FOR_CLOUD: Final = (
    EVENTS,
    (f"{CHANGE} create", "coordination.k8s.io", "leases"),
    (f"{CHANGE} delete", "-", "nodes nodes/status"),
    (CHANGE, "-", "services services/status persistentvolumeclaims persistentvolumeclaims/status"),
    (f"{CHANGE} create delete", "-", "persistentvolumes"),
    (f"{READ} create", "storage.k8s.io", "storageclasses"),
    (READ, "-", "pods"),
    (READ, "apiextensions.k8s.io", "customresourcedefinitions"),
    ("*", "snapshot.storage.k8s.io", "*"),
)


async def grant(api: Api) -> None:
    """Create or update the roles and bindings. Raises the errors of requests.

    It writes only what differs, so that an API server also starts while etcd refuses writes.
    """
    ours = [(kind, obj) for kind, obj in rbac_objects() if obj["metadata"]["name"] in FOR_NODES]
    for kind, obj in (*ours, *cluster_role_for(CLOUD.user, FOR_CLOUD)):
        name = obj["metadata"]["name"]
        namespace = obj["metadata"].get("namespace")
        found = None
        with ignoring(NOT_FOUND):
            found = await api.get(kind, name, namespace)
        if found is None:
            with ignoring(CONFLICT):
                await api.create(kind, obj)
        elif found.get("rules") != obj.get("rules"):  # an earlier release may have granted less
            await api.patch(kind, name, namespace, {"rules": obj["rules"]})
