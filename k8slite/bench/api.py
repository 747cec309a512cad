"""Requests per second of one API server, with three store members, TLS and JSON.

Members, API server and load generators are separate processes. Each part of the benchmark gets
fresh servers. With `--compare kubernetes`, the same part then runs against kube-apiserver, so that
other work on the machine affects both. With `--compare stores`, both servers are kube-apiserver:
one on raftkv's etcd API, one on etcd, each with `--members`.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import product
from typing import Any

import attrs

from k8slite.bench.clusters import Cluster
from k8slite.bench.connections import PROTOBUF
from k8slite.bench.rounds import K8SLITE, KUBERNETES, Row, medians
from k8slite.bench.servers import find_program, open_apiserver, open_kubernetes
from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.progress import open_progress
from raftkv.bench.children import Child, open_child
from raftkv.bench.command import conclude, names_among, numbers
from raftkv.bench.processes import resident_bytes
from raftkv.bench.report.columns import table

LISTED = 4_000
STORED = 10_000
STORES = "stores"
ON_RAFTKV, ON_ETCD = "kubernetes on raftkv", "kubernetes on etcd"
LOAD = "k8slite.bench.api_load"
COLUMNS = {
    "LOAD": "load",
    "SERVER": "server",
    "PER SECOND": "per_second",
    "RATIO": "ratio",
    "P50 MS": "p50_ms",
    "P99 MS": "p99_ms",
    "SERVER US": "apiserver_us",
    "STORE US": "store_us",
    "MB": "megabytes",
    "": "note",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--members", type=int, default=3, metavar="N", help="store members (default: %(default)s)")
    add(
        "--store",
        choices=("raftkv", "etcd"),
        default="raftkv",
        help="storage backend (default: %(default)s)",
    )
    add(
        "--compare",
        choices=(KUBERNETES, STORES),
        help="kubernetes: compare with kube-apiserver from the PATH; stores: compare "
        "kube-apiserver on raftkv and on etcd",
    )
    add("--etcd-members", type=int, default=1, metavar="N", help="for kube-apiserver (default: 1)")
    add(
        "--seconds",
        type=time_argument,
        default=5.0,
        metavar="S",
        help="length of each load (default: 5)",
    )
    add(
        "--rounds",
        type=int,
        default=1,
        metavar="N",
        help="report the median of N rounds (default: 1)",
    )
    add(
        "--only",
        type=names_among(PARTS),
        default=list(PARTS),
        metavar="PART,...",
        help=",".join(PARTS),
    )
    add(
        "--watchers",
        type=numbers,
        default="100,500",
        metavar="N,...",
        help="numbers of watchers (default: %(default)s)",
    )
    add(
        "--writers",
        type=numbers,
        default="1,32",
        metavar="N,...",
        help="numbers of concurrent writers (default: %(default)s)",
    )
    add(
        "--write-rate",
        type=_rate,
        default=20,
        metavar="N",
        help="writes per second in the `events` part (default: 20)",
    )
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def _rate(text: str) -> int:
    return numbers(text)[0]


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    return conclude(
        "api",
        partial(run_api, arguments),
        lambda found: table(COLUMNS, found["results"]),
        arguments.output,
    )


async def run_api(options: argparse.Namespace) -> dict[str, Any]:
    """Benchmark the API server under each load.

    `results` has one row per load and server, taken from the round with the median throughput.

    Raises BenchFailed.
    """
    ours, theirs = (ON_RAFTKV, ON_ETCD) if options.compare == STORES else (K8SLITE, KUBERNETES)
    openers = {
        K8SLITE: lambda: open_apiserver(options.members, options.store),
        KUBERNETES: lambda: open_kubernetes(options.etcd_members),
        ON_RAFTKV: lambda: open_kubernetes(options.members, store="raftkv-grpc"),
        ON_ETCD: lambda: open_kubernetes(options.members),
    }
    servers = [ours]
    if options.compare:
        find_program("kube-apiserver")
        servers.append(theirs)
    steps = list(product(options.only, range(options.rounds), servers))
    step_seconds = 4 * (options.seconds + 1)
    measured: list[Row] = []
    async with open_progress(len(steps) * step_seconds) as progress:
        for part, _, server in steps:
            with progress.step(f"{part}: {server}", step_seconds):
                async with openers[server]() as cluster:
                    async with open_child(LOAD, [json.dumps(cluster.api.target)]) as generator:
                        session = Session(cluster, generator, options)
                        await PARTS[part](session)
            measured += [{**row, "server": server} for row in session.rows]
    return {"results": medians(measured, "load", ours=ours, theirs=theirs)}


@attrs.define
class Session:
    """A server, a load generator, and the results so far."""

    cluster: Cluster
    generator: Child
    options: argparse.Namespace
    rows: list[Row] = attrs.field(factory=list)

    async def ask(self, run: str, **arguments: Any) -> Row:
        """Call a method of `api_load.Load`."""
        await self.generator.send(json.dumps([run, arguments]))
        return await self.generator.said()

    async def measure(
        self, load: str, run: str, receiver: Child | None = None, **arguments: Any
    ) -> None:
        """Record a run, or what a `receiver` saw of it, with the CPU time per request."""
        before = self.cluster.processor_seconds()
        row = await self.ask(run, seconds=self.options.seconds, **arguments)
        if receiver is not None:
            row = await receiver.said()
        if requests := row.get("requests"):
            used = {n: now - before[n] for n, now in self.cluster.processor_seconds().items()}
            row["apiserver_us"] = round(used.pop("apiserver") / requests * 1e6, 1)
            row["store_us"] = round(sum(used.values()) / requests * 1e6, 1)
        self.record(load, row)

    def record(self, load: str, row: Row) -> None:
        megabytes = round(resident_bytes(self.cluster.pids["apiserver"]) / 1e6)
        self.rows.append({"load": load, **row, "megabytes": megabytes})


async def _create(session: Session) -> None:
    await session.ask("enter", namespace="one")
    await session.measure("create a pod, 1 client", "create", clients=1)
    await session.ask("enter", namespace="many")
    await session.measure("create a pod, 32 clients", "create", clients=32)
    await session.ask("enter", namespace="distinct")
    await session.measure("create distinct pods, 32 clients", "create", clients=32, distinct=True)


async def _read(session: Session) -> None:
    await session.ask("enter", namespace="bench")
    await session.ask("fill", count=LISTED)
    await session.measure("get a pod, 32 clients", "get", clients=32, count=LISTED)
    await session.measure("get then put a pod, 32 clients", "get_put", clients=32)
    await session.measure(f"list {LISTED} pods, 4 clients", "lists", clients=4)
    await session.measure(f"list {LISTED} pods as protobuf", "lists", clients=4, accept=PROTOBUF)


async def _watch(session: Session) -> None:
    """Measure watch throughput while the writers run at full speed."""
    for writers in session.options.writers:
        name = f"{writers} writers" if writers > 1 else "1 writer"
        await _deliver(session, name, "write", writers=writers)


async def _events(session: Session) -> None:
    """The same events for both servers, which then differ in CPU time and latency."""
    rate = session.options.write_rate
    await _deliver(session, f"{rate} writes/s", "write_at", rate=rate)


async def _deliver(session: Session, writing: str, run: str, **arguments: Any) -> None:
    """Measure how fast watchers receive the events of a write load.

    Writers and watchers run in separate processes, so neither waits for the other.
    """
    async with open_child(LOAD, [json.dumps(session.cluster.api.target)]) as receiver:
        for watchers in session.options.watchers:
            namespace = f"w{len(session.rows)}"
            await session.ask("enter", namespace=namespace)
            wanted = {"namespace": namespace, "watchers": watchers}
            await receiver.send(json.dumps(["watch", wanted]))
            await receiver.said()
            load = f"events to {watchers} watchers, {writing}"
            await session.measure(load, run, receiver, **arguments)


async def _nodes(session: Session) -> None:
    await session.ask("enter", namespace="bench")
    nodes = max(session.options.watchers)
    load = f"create a pod, 32 clients, {nodes} nodes watching"
    await session.measure(load, "create_beside", nodes=nodes, clients=32)


async def _memory(session: Session) -> None:
    await session.ask("enter", namespace="bench")
    await session.ask("fill", count=STORED)
    session.record(f"memory with {STORED} pods", {})


PARTS: dict[str, Callable[[Session], Awaitable[None]]] = {
    "create": _create,
    "read": _read,
    "watch": _watch,
    "events": _events,
    "nodes": _nodes,
    "memory": _memory,
}
