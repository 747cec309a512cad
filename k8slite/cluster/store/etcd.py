"""Clusters with an external etcd as store: `up --store etcd=URL[,URL]`."""

from __future__ import annotations

import ssl

import trio

from k8slite.apiserver.config import EtcdConfig
from k8slite.apiserver.store.etcd.servers import read_servers
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store.opening import owner_of
from raftkv.base.duration import flag_seconds
from raftkv.base.linux.host import OsHost


def etcd_config(spec: ClusterSpec) -> EtcdConfig:
    """The etcd configuration of API servers. Raises ValueError, OSError, ssl.SSLError."""
    files = spec.etcd_cafile, spec.etcd_certfile, spec.etcd_keyfile
    return read_servers(spec.etcd_servers, *files, spec.etcd_prefix)


def compaction_seconds(spec: ClusterSpec) -> float:
    """Parse the etcd compaction interval, where 0 means never. Raises ValueError."""
    return flag_seconds(spec.etcd_compaction_interval, "--etcd-compaction-interval")


def check_etcd(spec: ClusterSpec) -> None:
    """Check URLs and files without connecting. Raises InvalidSpec."""
    try:
        etcd_config(spec)
        compaction_seconds(spec)
    except ssl.SSLError as error:
        files = f"{spec.etcd_cafile} {spec.etcd_certfile} {spec.etcd_keyfile}"
        raise InvalidSpec(f"certificates for etcd: {error.reason or error}: {files}") from error
    except OSError as error:
        raise InvalidSpec(f"certificates for etcd: {error}") from error
    except ValueError as error:
        raise InvalidSpec(str(error)) from error


def claim_objects(spec: ClusterSpec, layout: Layout) -> None:
    """Make the cluster the owner of its objects in etcd. Raises CannotUse, InvalidSpec, OSError.

    CannotUse means that etcd is unreachable, or that another cluster owns the objects.
    """
    from k8slite.apiserver.store.etcd.ownership import claim

    claimed = layout.data("etcd")
    owner = owner_of(spec, layout)
    is_new = not claimed.exists()
    trio.run(claim, etcd_config(spec), OsHost("etcd"), owner, is_new)
    claimed.touch()


def delete_objects(spec: ClusterSpec, layout: Layout) -> None:
    """Delete the cluster's objects, if it has any. Raises the same errors."""
    if not layout.data("etcd").exists():
        return
    from k8slite.apiserver.store.etcd.ownership import delete

    trio.run(delete, etcd_config(spec), OsHost("etcd"), owner_of(spec, layout))
