"""Adds the aliases of flags to the parsers."""

from __future__ import annotations

import argparse
from typing import Final

from raftkv.base.cli.spellings import add_alias, add_usual_aliases

ALIASES: Final = {
    "chaos service": {"--setup": "--setup-command"},
    "chaos leader": {"--setup": "--setup-command"},
    "chaos database": {"--setup": "--setup-command"},
    "chaos operator": {"--setup": "--setup-files", "--workload": "--workload-files"},
    "chaos run": {"--keep": "--keep-cluster"},
    "chaos power-loss": {"--keep": "--keep-unsynced"},
    "image prune": {"--keep": "--keep-size"},
    "bench pods": {"--repeats": "--samples"},
}
"""An unambiguous name for each flag that means something else in another command."""


def add_spellings(parser: argparse.ArgumentParser) -> None:
    """Add the aliases to a complete parser and to all its subcommands."""
    command = parser.prog.partition(" ")[2]
    for flag, alias in ALIASES.get(command, {}).items():
        add_alias(parser, flag, alias)
    add_usual_aliases(parser)
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for child in action.choices.values():
                add_spellings(child)
