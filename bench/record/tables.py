"""The published tables: their commands, and how to read the commands' JSON output."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import attrs

from k8slite.bench import growth, startup
from k8slite.bench.pods import requirements
from k8slite.bench.rounds import K8SLITE, KUBERNETES
from k8slite.codegen.comparisons import Comparison
from raftkv.bench.report import decision
from raftkv.bench.scenarios import etcd_api, sustained

Json = dict[str, Any]
CONTROL_PLANE: Final = ("kube-apiserver", "kube-scheduler", "kube-controller-manager", "etcd")


@attrs.frozen(kw_only=True)
class Table:
    """A table shows either a comparison with a peer, or the text that its command prints.

    Below a comparison, `show` adds Markdown rows in which neither side is better.
    """

    command: str
    trial: str
    """Flags that override the command's sizes for `--trial`."""
    seconds: int
    """The usual duration on two cores."""
    programs: tuple[str, ...] = ()
    """The programs that it needs, starting with the peer."""
    compare: Callable[[Json], Iterable[Comparison]] = lambda data: ()
    show: Callable[[Json], str] = lambda data: ""
    exit_codes: tuple[int, ...] = (0,)
    check_requirements: Callable[[], None] = lambda: None
    """Raises BenchFailed if anything but `programs` is missing."""


def _row(data: Json, **wanted: object) -> Json:
    rows: list[Json] = data["results"]
    (row,) = (each for each in rows if wanted.items() <= each.items())
    return row


def _etcd_api(data: Json) -> Iterator[Comparison]:
    for row in data["results"]:
        if (what := row["what"]) != etcd_api.LATENCY:  # Leader and follower have their own rows.
            sides = row["raftkv_by_round"], row["etcd_by_round"]
            is_throughput = what in (*etcd_api.LOADS, etcd_api.WATCH_EVENTS, sustained.THROUGHPUT)
            yield Comparison(what, *sides, higher_is_better=is_throughput)


def _snapshots(data: Json) -> str:
    ours, theirs = (
        etcd_api.snapshots_of(data, store) for store in (etcd_api.OURS, etcd_api.THEIRS)
    )
    return f"| {etcd_api.SNAPSHOTS} | {ours} | {theirs} |"


def _native(data: Json) -> Iterator[Comparison]:
    ours = _row(data, store="raftkv")
    theirs = _row(data, store="etcd")
    for what, field in (("puts/s", "per_second"), ("p99 put latency in ms", "p99_ms")):
        yield Comparison(
            f"{what}, {ours['clients']} clients at the leader",
            ours[f"{field}_by_round"],
            theirs[f"{field}_by_round"],
            higher_is_better=field == "per_second",
        )


def _outages(data: Json) -> Iterator[Comparison]:
    for fault, state in (("kill", "killed"), ("freeze", "frozen"), ("partition", "partitioned")):
        for store, protocol in (("raftkv-grpc", "etcd's API"), ("raftkv", "native protocol")):
            yield Comparison(
                f"outage in ms, leader {state}, {protocol}",
                _row(data, fault=fault, store=store)["gaps_ms"],
                _row(data, fault=fault, store="etcd")["gaps_ms"],
                higher_is_better=False,
                is_paired=False,
            )


def _servers(data: Json, work: str, field: str, **wanted: object) -> Comparison:
    ours, theirs = (
        [each[field] for each in _row(data, server=server, **wanted)["by_round"]]
        for server in (K8SLITE, KUBERNETES)
    )
    return Comparison(work, ours, theirs, higher_is_better=field.endswith("per_second"))


def _api(data: Json) -> Iterator[Comparison]:
    for work, field, load in (
        ("pod creates/s, 1 client", "per_second", "create a pod, 1 client"),
        ("pod creates/s, 32 clients", "per_second", "create distinct pods, 32 clients"),
        ("pod gets/s, 32 clients", "per_second", "get a pod, 32 clients"),
        ("pod updates/s, 32 clients", "per_second", "get then put a pod, 32 clients"),
        ("memory in MB with 4,000 pods", "megabytes", "get a pod, 32 clients"),
    ):
        yield _servers(data, work, field, load=load)


def _scheduler(data: Json) -> Iterator[Comparison]:
    yield _servers(data, "pods/s created and bound, with events", "with_events_per_second")


def _pods(data: Json) -> Iterator[Comparison]:
    for row in data["results"]:
        action, _, quantity = row["measurement"].replace(" (WebSocket)", "").rpartition(": ")
        if quantity != "CPU":
            work = f"{action}, {quantity} in {row['unit']}"
            yield Comparison(work, row[K8SLITE], row[KUBERNETES], higher_is_better=False)


TABLES: Final = {
    "sustained": Table(
        command="raftkv bench etcd-api --sustained --rounds 3",
        trial="--seconds 4 --rounds 1",
        seconds=400,
        programs=("etcd",),
        compare=_etcd_api,
        show=_snapshots,
    ),
    "etcd-api": Table(
        command="raftkv bench etcd-api --seconds 3 --rounds 5",
        trial="--seconds 0.3 --rounds 1",
        seconds=650,
        programs=("etcd",),
        compare=_etcd_api,
        exit_codes=(0, 1),  # A missed performance target is still a result.
    ),
    "native": Table(
        command="raftkv bench --sizes 3 --clients 64 --compare etcd --protocol raftkv "
        "--seconds 3 --rounds 5",
        trial="--seconds 0.3 --rounds 2",
        seconds=60,
        programs=("etcd",),
        compare=_native,
    ),
    "outages": Table(
        command="raftkv bench failover --faults kill,freeze,partition --compare etcd --kills 10 "
        "--election-timeout 500ms",
        trial="--kills 1",
        seconds=150,
        programs=("etcd",),
        compare=_outages,
    ),
    "startup": Table(
        command="k8slite bench startup --compare kubernetes --measure 4",
        trial="--runs 1 --idle 1 --measure 1",
        seconds=150,
        programs=CONTROL_PLANE,
        show=startup.show,
    ),
    "api": Table(
        command="k8slite bench api --compare kubernetes --etcd-members 3 --only create,read "
        "--seconds 2 --rounds 5",
        trial="--seconds 1 --rounds 1",
        seconds=330,
        programs=("kube-apiserver", "etcd"),
        compare=_api,
    ),
    "scheduler": Table(
        command="k8slite bench scheduler --compare kubernetes --members 3 --nodes 100 --pods 1000 "
        "--rounds 5",
        trial="--pods 100 --rounds 1",
        seconds=110,
        programs=CONTROL_PLANE,
        compare=_scheduler,
    ),
    "growth": Table(
        command="k8slite bench nodes --growth --nodes 500 --pods 5000",
        trial="--nodes 200 --pods 100",
        seconds=700,
        show=growth.show,
    ),
    "pods": Table(
        command="k8slite bench pods --compare kubernetes --only scale,exec,port-forward "
        "--protocols websocket --pods 10 --repeats 5 --megabytes 200 --idle-seconds 1 --rounds 5",
        trial="--megabytes 40 --rounds 1",
        seconds=300,
        programs=(*CONTROL_PLANE, "kubelet", "containerd"),
        compare=_pods,
        check_requirements=lambda: requirements.check_requirements(compare=True),
    ),
    "failures": Table(
        command="raftkv bench --sizes 3,5,7 --failures --seconds 1",
        trial="--sizes 5 --rounds 1",
        seconds=330,
        show=decision.show,
    ),
}
