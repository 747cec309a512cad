"""The parser of command lines, the error for a wrong one, and checks of arguments."""

from __future__ import annotations

import argparse
import math
import os
from typing import NoReturn

from raftkv.base.duration import parse_duration

__all__ = ["Parser", "UsageError", "check_writable", "seconds"]


class UsageError(Exception):
    """The command line is wrong; the message says what to do. Exit code 2."""


class Parser(argparse.ArgumentParser):
    """Reports a wrong command line in one sentence, without the whole usage."""

    error_prefix = "error"

    def error(self, message: str) -> NoReturn:
        self.exit(2, f"{self.error_prefix}: {message}\nSee `{self.prog} --help`.\n")


def seconds(text: str) -> float:
    """The type of an argument that is a time, such as 500ms or 2m. A bare number means seconds."""
    try:
        value = parse_duration(text.strip()) if text.strip()[-1:].isalpha() else float(text)
    except ValueError:
        value = math.nan
    if value < 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a time of at least 0")
    if not value < math.inf:
        raise argparse.ArgumentTypeError(f"{text!r} is not a time such as 500ms, 5s or 2m")
    return value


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
