"""`raftkv bench`: the benchmarks of the store. The default one is `quorum`."""

from __future__ import annotations

import argparse
import sys

from raftkv.base.cli.parser import Parser
from raftkv.bench.hosts import agent
from raftkv.bench.table import BENCHMARKS, FOR_DEVELOPERS, add_benchmarks


def build_parser() -> argparse.ArgumentParser:
    parser = Parser(
        prog="raftkv bench",
        description="Benchmark the store. Use an otherwise idle machine. The default benchmark is "
        "`quorum`; see `raftkv bench quorum --help` for its flags.",
        epilog="To choose a cluster size, run: raftkv bench --sizes 3,5,7 --failures",
    )
    add_benchmarks(parser, BENCHMARKS, unlisted=FOR_DEVELOPERS)
    return parser


def main(words: list[str]) -> int:
    """Run the command line. Returns the exit code."""
    if words == ["agent"]:  # Only --hosts runs this, so the help does not list it.
        return agent.main()
    if not words or (words[0].startswith("-") and words[0] not in ("-h", "--help")):
        words = ["quorum", *words]
    arguments = build_parser().parse_args(words)
    code: int = arguments.run(arguments)
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
