"""Entry points of the benchmarks, whose code is in `raftkv.bench` and `k8slite.bench`.

Many projects have a `bench` of their own, which this installed package must not hide. So it gives
way to a module or package of that name, and shares the name with plain folders.
"""

import os
import sys
from importlib.machinery import PathFinder
from importlib.util import module_from_spec
from pkgutil import iter_modules
from typing import Final

from raftkv.base import aliases

MODULES: Final[dict[str, str]] = {
    "bench.catchup": "raftkv.bench.scenarios.catchup",
    "bench.cells": "raftkv.bench.cells",
    "bench.check_perf": "raftkv.bench.scenarios.check_perf",
    "bench.children": "raftkv.bench.children",
    "bench.cluster": "k8slite.bench",
    "bench.cluster.api": "k8slite.bench.api",
    "bench.cluster.api_load": "k8slite.bench.api_load",
    "bench.cluster.api_watchers": "k8slite.bench.api_watchers",
    "bench.cluster.clusters": "k8slite.bench.clusters",
    "bench.cluster.connections": "k8slite.bench.connections",
    "bench.cluster.controllers": "k8slite.bench.controllers",
    "bench.cluster.hollow": "k8slite.bench.hollow",
    "bench.cluster.nodes": "k8slite.bench.nodes",
    "bench.cluster.proxy": "k8slite.bench.proxy",
    "bench.cluster.rounds": "k8slite.bench.rounds",
    "bench.cluster.scheduler": "k8slite.bench.scheduler",
    "bench.cluster.servers": "k8slite.bench.servers",
    "bench.cluster.startup": "k8slite.bench.startup",
    "bench.command": "raftkv.bench.command",
    "bench.comparison": "raftkv.bench.report.comparison",
    "bench.dialects": "raftkv.bench.load.protocols",
    "bench.etcd": "raftkv.bench.stores.etcd",
    "bench.failover": "raftkv.bench.scenarios.failover",
    "bench.filling": "raftkv.bench.stores.filling",
    "bench.gets": "raftkv.bench.scenarios.gets",
    "bench.grpc_frames": "raftkv.bench.load.grpc_frames",
    "bench.latency": "raftkv.bench.latency",
    "bench.load": "raftkv.bench.load.closed_loop",
    "bench.members": "raftkv.bench.stores.members",
    "bench.plot": "raftkv.bench.report.plot",
    "bench.processes": "raftkv.bench.processes",
    "bench.progress": "raftkv.base.cli.progress",
    "bench.promises": "raftkv.bench.scenarios.targets",
    "bench.protobuf": "raftkv.bench.load.protobuf",
    "bench.quorum": "raftkv.bench.scenarios.quorum",
    "bench.quorum_plot": "raftkv.bench.report.quorum_plot",
    "bench.sources": "raftkv.bench.load.sources",
    "bench.start": "raftkv.bench.scenarios.start",
    "bench.steady_load": "raftkv.bench.load.steady",
    "bench.stores": "raftkv.bench.stores.table",
    "bench.watch": "raftkv.bench.scenarios.watch",
    "bench.watch_receiver": "raftkv.bench.load.watch_receiver",
    "bench.wires": "raftkv.bench.stores.links",
}
"""The present module for each former one. The former names also work with `python -m`."""


def _install() -> None:
    """Add the former names, except where the user has a module of the same name."""
    home = os.path.realpath(os.path.dirname(__path__[0]))
    places = list(dict.fromkeys([*map(os.path.realpath, sys.path), home]))
    hidden = PathFinder.find_spec("bench", places[places.index(home) + 1 :])
    if hidden and hidden.loader:
        sys.modules["bench"] = module = module_from_spec(hidden)
        hidden.loader.exec_module(module)
        return
    __path__[:] = filter(os.path.isdir, (os.path.join(place, "bench") for place in places))
    taken = {module.name for module in iter_modules(__path__)}
    aliases.install(
        {old: new for old, new in MODULES.items() if old.split(".")[1] not in taken}, {}
    )


_install()
