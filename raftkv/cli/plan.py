"""`raftkv plan`: passes its arguments to the planner, which is imported only then."""

from __future__ import annotations

import argparse
from typing import Any

from raftkv.base.cli.spellings import add_usual_aliases
from raftkv.cli.bench import NOTHING_IS_A_FLAG
from raftkv.cli.flags import Parser


def add_command(commands: Any) -> None:
    parser = commands.add_parser(
        "plan",
        help="compare sizes and placements of a quorum",
        prefix_chars=NOTHING_IS_A_FLAG,
        add_help=False,
    )
    parser.add_argument("words", nargs="*", help="see `raftkv plan --help`")
    parser.set_defaults(run=run, full_parser=build_parser)


def build_parser() -> argparse.ArgumentParser:
    from raftkv.plan import command

    parser = Parser(
        prog="raftkv plan",
        description=command.__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    command.add_arguments(parser)
    add_usual_aliases(parser)
    return parser


def run(arguments: argparse.Namespace) -> int:
    from raftkv.plan import command

    given = build_parser().parse_args(arguments.words)
    given.words = arguments.words
    return command.run(given)
