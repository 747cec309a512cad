"""Gives flags the other names that users expect.

Call these functions when the parser has all its flags.
"""

from __future__ import annotations

import argparse
from typing import Final

REPETITIONS: Final = ("--repeat", "--runs", "--rounds")


def add_alias(parser: argparse.ArgumentParser, flag: str, alias: str) -> None:
    """Give a flag another name, unless that name is already a flag or abbreviates one."""
    actions = _by_flag(parser)
    if any(each.startswith(alias) for each in actions):
        return
    actions[flag].option_strings = [*actions[flag].option_strings, alias]
    parser._option_string_actions[alias] = actions[flag]


def add_usual_aliases(parser: argparse.ArgumentParser) -> None:
    """Accept every word for repetitions, and a name that says what kind of path --report takes."""
    for flag, action in _by_flag(parser).items():
        if flag == "--report" and action.metavar in ("DIR", "FILE"):
            add_alias(parser, flag, f"--report-{action.metavar}".lower())
        elif flag in REPETITIONS:
            for alias in REPETITIONS:
                add_alias(parser, flag, alias)


def _by_flag(parser: argparse.ArgumentParser) -> dict[str, argparse.Action]:
    return {flag: action for action in parser._actions for flag in action.option_strings}
