"""Reads all objects of a running cluster from its store, for programs without an event loop."""

from __future__ import annotations

import trio

from k8slite.apiserver.config import EtcdConfig, StoreConfig
from k8slite.apiserver.store.base import Item
from k8slite.apiserver.store.open import open_store
from k8slite.cluster.backup import objects
from k8slite.cluster.layout import Layout
from k8slite.cluster.spec import ClusterSpec, Place
from raftkv.base.linux.host import OsHost, load_tls
from raftkv.errors import KvError

__all__ = ["CannotRead", "read_objects"]


class CannotRead(Exception):
    """The store does not answer; the message is for the user."""


def read_objects(layout: Layout, spec: ClusterSpec, place: Place) -> tuple[int, list[Item]]:
    """The store's revision and its keys, as stored. Raises CannotRead, OSError."""

    async def read() -> tuple[int, list[Item]]:
        async with open_store(_store_config(layout, spec, place), OsHost("backup")) as store:
            try:
                return await objects.read_all(store)
            except (KvError, trio.TooSlowError) as error:
                failure = error  # raised outside, so that it is not wrapped in a group
        raise failure

    if spec.store == "memory":
        raise CannotRead(
            "with --store memory its objects exist only in the API server; use --store raftkv"
        )
    try:
        return trio.run(read)
    except (KvError, trio.TooSlowError) as error:
        raise CannotRead(
            f"its store cannot be read ({str(error) or 'no answer'}): see "
            f"`k8slite status --name {spec.name}`"
        ) from error


def _store_config(layout: Layout, spec: ClusterSpec, place: Place) -> StoreConfig | EtcdConfig:
    if spec.store == "etcd":
        from k8slite.cluster.etcd import etcd_config

        return etcd_config(spec)
    tls = load_tls(
        ca=str(layout.pki / "store-ca.crt"),
        certificate=str(layout.pki / "store-client.crt"),
        key=str(layout.pki / "store-client.key"),
    )
    return StoreConfig(tuple(map(place.raft_client, spec.member_numbers)), tls)
