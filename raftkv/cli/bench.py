"""`raftkv bench`: passes its arguments to the benchmarks, which are imported only then."""

from __future__ import annotations

import argparse
from typing import Any

NOTHING_IS_A_FLAG = "\0"
"""With this prefix character, all arguments are passed on, including `--help`."""


def add_command(commands: Any) -> None:
    parser = commands.add_parser(
        "bench",
        help="benchmark quorum sizes and failovers on this machine",
        prefix_chars=NOTHING_IS_A_FLAG,
        add_help=False,
    )
    parser.add_argument(
        "words",
        nargs="*",
        metavar="BENCH",
        help="a benchmark of the store, and its flags (default: quorum)",
    )
    parser.set_defaults(run=run, full_parser=_full_parser)


def _full_parser() -> argparse.ArgumentParser:
    from raftkv.bench.__main__ import build_parser

    return build_parser()


def run(arguments: argparse.Namespace) -> int:
    from raftkv.bench.__main__ import main

    return main(arguments.words)
