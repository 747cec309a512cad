"""The parser of command lines, and the error for a wrong one."""

from __future__ import annotations

import argparse
from typing import NoReturn

__all__ = ["Parser", "UsageError"]


class UsageError(Exception):
    """The command line is wrong; the message says what to do. Exit code 2."""


class Parser(argparse.ArgumentParser):
    """Reports a wrong command line in one sentence, without the whole usage."""

    error_prefix = "error"

    def error(self, message: str) -> NoReturn:
        self.exit(2, f"{self.error_prefix}: {message}\nSee `{self.prog} --help`.\n")
