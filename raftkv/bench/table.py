"""The benchmarks of the store by name, for `raftkv bench` and `k8slite bench`."""

from __future__ import annotations

import argparse
import importlib
from collections.abc import Mapping
from typing import Final, NamedTuple

__all__ = ["BENCHMARKS", "Benchmark", "add_benchmarks"]


class Benchmark(NamedTuple):
    """A subcommand, whose `module` has `add_arguments` and `run` and is imported on demand."""

    module: str
    purpose: str


_HERE: Final = "raftkv.bench.scenarios"
BENCHMARKS: Final = {
    "quorum": Benchmark(f"{_HERE}.quorum", "writes to the store and their latency, by quorum size"),
    "gets": Benchmark(f"{_HERE}.gets", "linearizable reads from the store per second"),
    "watch": Benchmark(f"{_HERE}.watch", "events that the store delivers to many watchers"),
    "start": Benchmark(f"{_HERE}.start", "time for the store to start with data, and its memory"),
    "catchup": Benchmark(f"{_HERE}.catchup", "latency of writes while a follower catches up"),
    "failover": Benchmark(f"{_HERE}.failover", "time without a leader of the store after a kill"),
    "etcd-api": Benchmark(f"{_HERE}.etcd_api", "the store through etcd's gRPC API, beside etcd"),
    "large": Benchmark(
        f"{_HERE}.large", "a store of a million keys at its maintenance, beside etcd"
    ),
    "promises": Benchmark(f"{_HERE}.targets", "all performance targets of the store, beside etcd"),
}


def add_benchmarks(parser: argparse.ArgumentParser, benchmarks: Mapping[str, Benchmark]) -> None:
    """Add a subcommand for each benchmark."""
    commands = parser.add_subparsers(metavar="BENCH", required=True)
    for name, benchmark in benchmarks.items():
        module = importlib.import_module(benchmark.module)
        command = commands.add_parser(
            name,
            help=benchmark.purpose,
            description=module.__doc__,
            formatter_class=argparse.RawDescriptionHelpFormatter,
        )
        module.add_arguments(command)
        command.set_defaults(run=module.run)
