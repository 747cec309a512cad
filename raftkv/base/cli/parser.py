"""Command-line parsing, usage errors and argument validation."""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable
from typing import NoReturn

from raftkv.base.duration import seconds_of

__all__ = ["Parser", "UsageError", "check_writable", "seconds", "whole_units"]


class UsageError(Exception):
    """Raised for an invalid command line (exit code 2). The message explains how to fix it."""


class Parser(argparse.ArgumentParser):
    """Reports a wrong command line in one sentence, without the whole usage."""

    error_prefix = "error"

    def error(self, message: str) -> NoReturn:
        self.exit(2, f"{self.error_prefix}: {message}\nSee `{self.prog} --help`.\n")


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
