"""Command-line parsing, usage errors and argument validation."""

from __future__ import annotations

import argparse
import copy
import os
import sys
from collections.abc import Callable, Collection
from typing import Any, NoReturn

from raftkv.base.cli import guidance
from raftkv.base.duration import seconds_of


class UsageError(Exception):
    """Raised for an invalid command line (exit code 2). The message explains how to fix it."""


class _HelpAll(argparse._HelpAction):
    def __call__(self, parser: Any, *_: Any) -> None:
        print(parser.format_full_help(), end="")
        parser.exit()


class Parser(argparse.ArgumentParser):
    """Reports a wrong command line in one sentence, and suggests what was meant.

    Its help opens with the purpose and the examples, instead of a list of all flags.
    """

    error_prefix = "error"
    advice_on: Callable[[str], str] | None = None
    """Says what a word that is no subcommand may mean, or returns "" to compare spellings."""
    _short_help: tuple[str | None, Collection[str] | None] | None = None

    def shorten_help(
        self, *, description: str | None = None, flags: Collection[str] | None = None
    ) -> None:
        """Limit `--help` to this description or these flags, and add `--help-all` for the rest."""
        rest = "command" if flags is None else "flag"
        self.add_argument("--help-all", action=_HelpAll, help=f"show every {rest} and exit")
        self._short_help = (description, flags)

    def error(self, message: str) -> NoReturn:
        self.exit(2, f"{self.error_prefix}: {message}\nSee `{self.prog} --help`.\n")

    def parse_args(self, args: Any = None, namespace: Any = None) -> Any:
        words = list(sys.argv[1:] if args is None else args)
        parsed, unknown = self.parse_known_args(words, namespace)
        if unknown:
            command = guidance.command_in(self, words)
            command.error(guidance.unknown_arguments(command, unknown))
        return parsed

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if action.choices is not None and value not in action.choices:
            advice = self.advice_on(value) if self.advice_on else ""
            self.error(guidance.invalid_choice(action, value, advice))

    def format_help(self) -> str:
        description, flags = self._short_help or (None, None)
        shown = copy.copy(self)
        shown.description = description or self.description
        if flags is not None:
            wanted = (*flags, "--help", "--help-all")
            options = copy.copy(self._optionals)
            options._group_actions = [self._option_string_actions[flag] for flag in wanted]
            shown._action_groups = [self._positionals, options]
        return shown.format_full_help()

    def format_full_help(self) -> str:
        """Format the help with all commands and flags."""
        shown = copy.copy(self)
        shown.usage = self.usage or guidance.short_usage(self)
        shown.description, shown.epilog = guidance.examples_first(self.description, self.epilog)
        return argparse.ArgumentParser.format_help(shown)


def seconds(text: str, *, unit: str = "s", endless: bool = False) -> float:
    """Parse a duration argument for argparse. See `seconds_of` for the options."""
    try:
        return seconds_of(text, unit=unit, endless=endless)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def whole_units(unit: str) -> Callable[[str], int]:
    """The type of an argument that is a duration, as a whole number of this unit from 1 on."""

    def parse(text: str) -> int:
        count = round(seconds(text, unit=unit) / seconds_of(1, unit=unit), 6)
        if count < 1 or count % 1:
            raise argparse.ArgumentTypeError(f"{text!r} is not a multiple of 1{unit}, from 1 on")
        return int(count)

    return parse


def check_writable(file: str | None, directory: str | None = None) -> None:
    """Raise ValueError if long work could not write this file at its end, or use this directory."""
    if file is not None and (not file or os.path.isdir(file) or file.endswith("/")):
        raise ValueError(f"{file!r} is not the name of a file")
    if file is not None and os.path.exists(file) and not os.access(file, os.W_OK):
        raise ValueError(f"{file} cannot be written")
    parent = os.path.dirname(file) or "." if file and not os.path.exists(file) else None
    for each in (parent, directory):
        if each is not None and not (os.path.isdir(each) and os.access(each, os.W_OK | os.X_OK)):
            raise ValueError(f"{each} is not a directory in which you can write")
