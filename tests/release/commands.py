"""Finds the commands of `k8slite` and `raftkv`, with their flags and other arguments."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from tests.release import defaults
from tests.release.record import Fact

COUNTS = {None: "1..1", "?": "0..1", "*": "0..inf", "+": "1..inf", argparse.REMAINDER: "0..inf"}


def offered() -> Iterator[Fact]:
    from k8slite.cli.command import parser
    from raftkv.cli.command import build_parser

    yield from facts_of("> k8slite", parser())
    yield from facts_of("> raftkv", build_parser())


def facts_of(command: str, parser: argparse.ArgumentParser) -> Iterator[Fact]:
    """An argument without a flag is known by its position: `1`, `2` and so on."""
    required, position, values = [], 0, {}
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, subcommand in action.choices.items():
                yield from facts_of(f"{command} {name}", subcommand)
        elif not isinstance(action, argparse._HelpAction):
            position += not action.option_strings
            names = action.option_strings or [str(position)]
            count = COUNTS.get(action.nargs, f"{action.nargs}..{action.nargs}")
            detail = " ".join(["values", count, *sorted(map(str, action.choices or ()))])
            yield from (Fact(command, name, detail) for name in names)
            if action.default is not argparse.SUPPRESS:
                values.update(dict.fromkeys(names, action.default))
            if action.required and not count.startswith("0"):
                required.append(next((n for n in names if n.startswith("--")), names[0]))
    yield Fact(command)
    yield Fact(command, "(required)", " ".join(["requires", *required]))
    yield Fact(command, "(defaults)", defaults.written(values))


def parsers_below(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield a parser and those of all its subcommands, including the ones that are built late."""
    if deferred := parser.get_default("full_parser"):
        parser = deferred()
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for child in dict.fromkeys(action.choices.values()):
                yield from parsers_below(child)
