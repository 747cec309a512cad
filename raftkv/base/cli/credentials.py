"""The etcdctl-compatible flags for logging in to the store."""

from __future__ import annotations

import argparse
import getpass
import os
import sys
from typing import Final

from raftkv.base.cli.parser import UsageError

VARIABLE: Final = "RAFTKV_USER"


def add_credentials(parser: argparse._ActionsContainer) -> None:
    parser.add_argument(
        "--user",
        metavar="NAME[:PASSWORD]",
        help=f"log in as this user; a missing password is asked for (default: ${VARIABLE})",
    )
    parser.add_argument("--password", help="the password; with this flag, --user is only the name")


def credentials_of(arguments: argparse.Namespace) -> tuple[str | None, str]:
    """The user, None if none is given, and the password. Raises UsageError."""
    user = arguments.user or os.environ.get(VARIABLE)
    password = arguments.password
    if not user:
        if password is not None:
            raise UsageError("--password needs --user")
        return None, ""
    if password is None:
        user, colon, password = user.partition(":")
        if not colon:
            if not sys.stdin.isatty():
                raise UsageError(
                    f"give the password of {user}: --user NAME:PASSWORD, or --password"
                )
            password = read_password(f"Password of {user}: ")
    return utf8(user), utf8(password)


def read_password(prompt: str) -> str:
    """Ask on a terminal, or else read a line of standard input. Raises UsageError."""
    try:
        return utf8(getpass.getpass(prompt) if sys.stdin.isatty() else input())
    except (EOFError, UnicodeError):
        raise UsageError("no password could be read from standard input") from None


def utf8(text: str) -> str:
    """Check that a name or password is valid UTF-8, and return it. Raises UsageError."""
    try:
        text.encode()
    except UnicodeError:
        raise UsageError("names and passwords must be valid UTF-8") from None
    return text
