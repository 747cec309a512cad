"""Opens a cluster's store through its backend, for API servers and backups."""

from __future__ import annotations

import hashlib
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.settings.store_backends import StoreSettings
from k8slite.cluster.state.layout import Layout
from raftkv.base.host import Host

if TYPE_CHECKING:
    from k8slite.apiserver.config import EtcdConfig, StoreConfig
    from k8slite.apiserver.store.base import Store


def owner_of(spec: ClusterSpec, layout: Layout) -> str:
    """Identify a cluster to its store by name and by a hash of its CA, as names are not unique."""
    digest = hashlib.sha256((layout.pki / "ca.crt").read_bytes()).hexdigest()
    return f"{spec.name} {digest}"


def open_cluster_store(
    layout: Layout, spec: ClusterSpec, connection: StoreConfig | EtcdConfig, host: Host
) -> AbstractAsyncContextManager[Store]:
    """Open the store. Raises OSError, ValueError, and whatever a plugin raises."""
    directory = layout.data("store")
    if spec.store_package:  # built-in stores keep no files there
        directory.mkdir(mode=0o700, exist_ok=True)
    settings = StoreSettings(
        directory=directory,
        argument=spec.etcd_servers or spec.store_argument,
        host=host,
        connection=connection,
    )
    return spec.backend.open(settings)
