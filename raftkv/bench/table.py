"""The benchmarks of the store by name, for `raftkv bench` and `k8slite bench`."""

from __future__ import annotations

import argparse
import importlib
from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from raftkv.base.cli.spellings import add_usual_aliases


class Benchmark(NamedTuple):
    """A subcommand, whose `module` has `add_arguments` and `run` and is imported on demand."""

    module: str
    purpose: str


_HERE: Final = "raftkv.bench.scenarios"
BENCHMARKS: Final = {
    "quorum": Benchmark(
        f"{_HERE}.quorum", "write throughput, latency and failures by cluster size"
    ),
    "gets": Benchmark(f"{_HERE}.gets", "linearizable read throughput of the store"),
    "watch": Benchmark(f"{_HERE}.watch", "watch throughput of the store with many watchers"),
    "start": Benchmark(f"{_HERE}.start", "start-up time and memory of a store with data"),
    "catchup": Benchmark(f"{_HERE}.catchup", "latency of writes while a follower catches up"),
    "failover": Benchmark(f"{_HERE}.failover", "client outage when the store's leader fails"),
    "etcd-api": Benchmark(
        f"{_HERE}.etcd_api", "the store through etcd's gRPC API, compared with etcd"
    ),
    "large": Benchmark(
        f"{_HERE}.large", "maintenance of a store with a million keys, compared with etcd"
    ),
    "promises": Benchmark(
        f"{_HERE}.targets", "all performance targets of the store, compared with etcd"
    ),
}
FOR_DEVELOPERS: Final = frozenset({"gets", "watch", "start", "catchup", "promises"})
"""The benchmarks that bench/README.md lists instead of the help."""


def add_benchmarks(
    parser: argparse.ArgumentParser,
    benchmarks: Mapping[str, Benchmark],
    *,
    unlisted: Collection[str] = (),
) -> None:
    """Add a subcommand for each benchmark. The parser's help leaves out the `unlisted` names."""
    commands = parser.add_subparsers(metavar="BENCH", required=True)
    for name, benchmark in benchmarks.items():
        module = importlib.import_module(benchmark.module)
        # argparse lists every subcommand that is given a `help`, even None.
        listing: dict[str, Any] = {} if name in unlisted else {"help": benchmark.purpose}
        command = commands.add_parser(
            name,
            description=module.__doc__,
            formatter_class=argparse.RawDescriptionHelpFormatter,
            **listing,
        )
        module.add_arguments(command)
        add_usual_aliases(command)
        command.set_defaults(run=module.run)
