"""Walks the parsers of a command line."""

import argparse
from collections.abc import Iterator


def parsers_below(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield a parser and those of all its subcommands, including the ones that are built late."""
    if deferred := parser.get_default("full_parser"):
        parser = deferred()
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for child in dict.fromkeys(action.choices.values()):
                yield from parsers_below(child)
