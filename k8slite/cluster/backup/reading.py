"""Reads all objects of a running cluster from its store, for programs without an event loop."""

from __future__ import annotations

import tempfile
from typing import Final

import trio

from k8slite.apiserver.config import EtcdConfig, StoreConfig
from k8slite.apiserver.store.base import Item
from k8slite.cluster.backup import objects
from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.requests import SaveEtcdSnapshot
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.settings.store_backends import find_store
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store.opening import open_cluster_store
from raftkv.base.linux.host import OsHost, load_tls
from raftkv.errors import KvError
from raftkv.recovery import summarize_etcd

SNAPSHOT_SECONDS: Final = 300.0


class CannotRead(Exception):
    """The store does not answer; the message is for the user."""


def read_objects(layout: Layout, spec: ClusterSpec, place: Place) -> tuple[int, list[Item]]:
    """The store's revision and its keys, as stored. Raises CannotRead, OSError."""

    async def read() -> tuple[int, list[Item]]:
        connection = _store_config(layout, spec, place)
        async with open_cluster_store(layout, spec, connection, OsHost("backup")) as store:
            try:
                return await objects.read_all(store)
            except (KvError, trio.TooSlowError) as error:
                failure = error  # raised outside, so that it is not wrapped in a group
        raise failure

    if problem := find_store(spec.store).problem:
        raise CannotRead(problem)
    if not spec.backend.is_shared:
        raise CannotRead(
            f"with --store {spec.store}, only the API server can read its objects; "
            "use --store raftkv"
        )
    try:
        return trio.run(read)
    except (KvError, trio.TooSlowError) as error:
        raise _unreadable(spec, str(error)) from error


def read_snapshot(layout: Layout, spec: ClusterSpec) -> tuple[int, bytes]:
    """The revision and a snapshot of an upstream cluster's etcd. Raises CannotRead, OSError."""
    with tempfile.NamedTemporaryFile(dir=layout.data(""), prefix=".snapshot-") as file:
        request = SaveEtcdSnapshot(file.name)
        try:
            control.ask(layout.socket, request, seconds=SNAPSHOT_SECONDS)
            data = file.read()
            return summarize_etcd(data).revision, data
        except (control.Refused, control.NotRunning, KvError, TimeoutError) as error:
            raise _unreadable(spec, str(error).removeprefix(f"{request.op}: ")) from error


def _unreadable(spec: ClusterSpec, why: str) -> CannotRead:
    advice = f"see `k8slite status --name {spec.name}`"
    return CannotRead(f"its store cannot be read ({why or 'no answer'}): {advice}")


def _store_config(layout: Layout, spec: ClusterSpec, place: Place) -> StoreConfig | EtcdConfig:
    if spec.backend.has_etcd_options:
        from k8slite.cluster.store.etcd import etcd_config

        return etcd_config(spec)
    if not spec.backend.has_members:
        return StoreConfig()
    tls = load_tls(
        ca=str(layout.pki / "store-ca.crt"),
        certificate=str(layout.pki / "store-client.crt"),
        key=str(layout.pki / "store-client.key"),
    )
    return StoreConfig(tuple(map(place.raft_client, spec.member_numbers)), tls)
