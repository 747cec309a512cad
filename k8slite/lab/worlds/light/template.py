"""The process that light clusters are forked from. Its one argument is a file descriptor.

It imports all modules once. For each kind of cluster it also makes the certificates once, and runs
one cluster until its nodes are ready: later ones start from a copy of its store. The test process
sends one packet for each cluster, with the descriptor of a channel to it (see `process.py`):

    -> {"home": "/clusters", "root": "/clusters/test-7-1", "spec": {...}}  [channel]

The template ends when that socket is closed. Its clusters do not depend on it.
"""

from __future__ import annotations

import gc
import importlib
import json
import os
import signal
import socket
import sys
import tempfile
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.api.kinds import SERVICE_ACCOUNTS
from k8slite.api.openapi import v3
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.cluster.health.probe import probe
from k8slite.cluster.identity import pki
from k8slite.cluster.nodes import machines
from k8slite.cluster.settings.spec import APISERVER_FILES, ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.lab.worlds.light import process
from k8slite.lab.worlds.light.clock import MovableClock
from k8slite.lab.worlds.light.running import open_members

PACKET_BYTES: Final = 1 << 16
SEEDS_MAX: Final = 16
SETTLE_STEP_SECONDS: Final = 0.1
SETTLE_STEPS_MAX: Final = 50
"""The most steps to wait for a cluster to look ready. Without some controllers it never does."""
CERTIFICATES: Final = ("admin", "apiserver", "apiserver-kubelet-client", pki.FRONT_PROXY)


def _make_seed(spec: ClusterSpec) -> process.Seed:
    """Run a cluster until it is ready, and keep its files and store. Raises OSError, ValueError."""
    with tempfile.TemporaryDirectory(prefix="k8slite-") as directory, process.listen(0) as api:
        layout = Layout(Path(directory))
        place = process.place_of(spec, api.getsockname()[1])
        layout.claim(spec.name)
        wanted = pki.identities(spec, ["127.0.0.1", place.service_address(1)], [])
        pki.make_pki(layout.pki, [each for each in wanted if each.file in CERTIFICATES])
        pki.make_service_account_key(layout.pki)
        machines.write(layout, spec, place, set())
        files = [*layout.pki.iterdir(), layout.machines]
        seed = process.Seed(
            spec,
            {path.relative_to(layout.root): path.read_bytes() for path in files},
            MemoryStore(),
        )
        clock = MovableClock()
        trio.run(_settle, layout, seed, api, clock, clock=clock)
    return seed


async def _settle(
    layout: Layout, seed: process.Seed, api: socket.socket, clock: MovableClock
) -> None:
    spec = seed.spec
    place = process.place_of(seed.spec, api.getsockname()[1])
    async with open_members(layout, spec, place, api, seed.store, clock) as members:
        await members.wait_started()
        assert members.server is not None
        accounts = members.server.core.watch_cache.cache(SERVICE_ACCOUNTS)
        for _ in range(0 if spec.api_only else SETTLE_STEPS_MAX):
            await members.advance(SETTLE_STEP_SECONDS)
            problems = (await probe(members.server, spec))["nodes"]
            if not problems and accounts.get("default", "default"):
                break


def _key_of(spec: ClusterSpec) -> tuple[object, ...]:
    """Build a seed's cache key, including config file contents, which tests may rewrite."""
    files = (getattr(spec, setting) for setting in APISERVER_FILES)
    return spec, *(Path(path).read_bytes() for path in files if path)


def _warm_up() -> None:
    """Preload what each cluster needs for its first custom resource or `kubectl apply`."""
    importlib.import_module("k8slite.cluster.egress.webhooks")
    importlib.import_module("k8slite.api.cel.schema_types")  # with the CEL library
    for _ in v3.built_in_documents():
        continue


def _serve(sock: socket.socket) -> None:
    seeds: dict[tuple[object, ...], process.Seed] = {}
    while True:
        data, fds, _, _ = socket.recv_fds(sock, PACKET_BYTES, 1, socket.MSG_CMSG_CLOEXEC)
        if not data:
            return
        request = json.loads(data)
        spec = ClusterSpec.from_json(request["spec"])
        common = attrs.evolve(spec, name="light", port=0)
        with socket.socket(fileno=fds[0]) as channel, process.reporting(channel):
            if (key := _key_of(common)) not in seeds:
                if len(seeds) >= SEEDS_MAX:
                    del seeds[next(iter(seeds))]
                seeds[key] = _make_seed(common)
                gc.collect()
                gc.freeze()  # or each cluster's first collection would copy all memory
            if os.fork() == 0:
                try:
                    sock.close()
                    os.environ["K8SLITE_HOME"] = request["home"]  # the test may have changed it
                    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                    process.run(Layout(Path(request["root"])), spec, seeds[key], channel)
                finally:
                    os._exit(0)


def main(fd: int) -> None:
    """Serve requests for clusters on this socket."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the clusters
    _warm_up()
    with socket.socket(fileno=fd) as sock:
        _serve(sock)


if __name__ == "__main__":
    main(int(sys.argv[1]))
