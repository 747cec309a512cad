"""The process of one light cluster, forked from the template.

It sends one line to its owner on the channel: `{"ready": true}` or `{"error": "..."}`. When the
owner closes the channel or dies, the process deletes the cluster's directory and ends, unless the
owner has sent "detach". `k8slite down` ends it in any case.
"""

from __future__ import annotations

import contextlib
import gc
import json
import logging
import os
import socket
import traceback
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NoReturn

import attrs
import trio

from k8slite.apiserver.store.memory import MemoryStore
from k8slite.cluster.control_socket import control
from k8slite.cluster.identity.kubeconfig import kubeconfig
from k8slite.cluster.launcher.allocate import SLOTS
from k8slite.cluster.processes.logs import open_log
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import FORMAT, Layout, register, unregister
from k8slite.lab.worlds.light.clock import MovableClock
from k8slite.lab.worlds.light.control import Operations
from k8slite.lab.worlds.light.running import open_members
from raftkv.base.nursery import first_leaf

log = logging.getLogger(__name__)

BACKLOG: Final = 1024
GC_THRESHOLDS: Final = (50_000, 20, 50)
FIRST_PORT: Final = 26_000


@attrs.frozen
class Seed:
    """The files and the store that new clusters with one spec are copied from."""

    spec: ClusterSpec
    files: Mapping[Path, bytes]
    store: MemoryStore


def listen(port: int) -> socket.socket:
    """The API server's socket. Raises OSError."""
    return socket.create_server(("127.0.0.1", port), backlog=BACKLOG)


def place_of(spec: ClusterSpec, port: int) -> Place:
    """The addresses of a light cluster. Only the API's is real, so all can have the same slot."""
    return Place(
        port=port, slot=SLOTS, first_port=FIRST_PORT, relayed=False, services=spec.service_cidr
    )


@contextlib.contextmanager
def reporting(channel: socket.socket) -> Iterator[None]:
    """Send errors of the block to the cluster's owner, instead of raising them."""
    try:
        yield
    except Exception as error:
        cause = first_leaf(error)
        expected = isinstance(cause, (OSError, ValueError, lock.Held))
        log.critical("the cluster has failed", exc_info=not expected)
        _tell(channel, error=str(cause) if expected else traceback.format_exc())


def _tell(channel: socket.socket, **message: Any) -> None:
    with contextlib.suppress(OSError):  # the owner is gone
        channel.sendall(json.dumps(message).encode() + b"\n")


def run(layout: Layout, spec: ClusterSpec, seed: Seed, channel: socket.socket) -> None:
    """Run the cluster. Returns only if it fails."""
    os.setsid()
    gc.set_threshold(*GC_THRESHOLDS)
    with reporting(channel):
        api = listen(spec.port)
        place = place_of(spec, api.getsockname()[1])
        layout.claim(spec.name)
        lock.take(layout.lock)  # held until this process ends
        register(spec.name, layout)
        _write_files(layout, spec, place, seed)
        open_log("cluster", layout.log("cluster"))
        clock = MovableClock()
        trio.run(_live, layout, seed, api, channel, clock, clock=clock)


def _write_files(layout: Layout, spec: ClusterSpec, place: Place, seed: Seed) -> None:
    """Write the cluster's directory, without the syncs of a cluster that must outlive a crash."""

    def write(path: Path, data: bytes) -> None:
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
            file.write(data)

    for path, data in seed.files.items():
        write(layout.root / path, data)
    write(layout.kubeconfig, kubeconfig(spec.name, place.api, layout.pki).encode())
    stored = {"format": FORMAT, "spec": spec.to_json(), "place": place.to_json()}
    write(draft := layout.root / "run" / layout.config.name, json.dumps(stored).encode())
    draft.rename(layout.config)


async def _live(
    layout: Layout, seed: Seed, api: socket.socket, channel: socket.socket, clock: MovableClock
) -> None:
    place = place_of(seed.spec, api.getsockname()[1])
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_follow_owner, layout, channel)
        async with open_members(layout, seed.spec, place, api, seed.store, clock) as members:
            listener = control.listen(layout.socket)
            _tell(channel, ready=True)
            await control.serve(listener, Operations(members, nursery).handle)


async def _follow_owner(layout: Layout, channel: socket.socket) -> None:
    await trio.lowlevel.wait_readable(channel)
    with contextlib.suppress(OSError):
        if channel.recv(64) == b"detach":
            return
    _delete_and_exit(layout)


def _delete_and_exit(layout: Layout) -> NoReturn:
    try:
        name = layout.owner()
        layout.delete()
        if layout.root.name != name:  # its directory was chosen by the user
            unregister(name)
    finally:
        os._exit(0)
