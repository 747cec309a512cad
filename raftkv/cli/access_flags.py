"""The flags of `raftkv serve` that concern users and tokens. They have etcd's names."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from raftkv.base.cli.credentials import add_credentials
from raftkv.base.cli.parser import UsageError, whole_units

if TYPE_CHECKING:
    from raftkv.server.tokens import Signer


def add_access_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("users").add_argument
    add(
        "--auth-token",
        default="simple",
        metavar="KIND",
        help="simple (default), or jwt,sign-method=RS256,priv-key=FILE[,pub-key=FILE,ttl=5m]",
    )
    add(
        "--auth-token-ttl",
        type=_ttl,
        default=300,
        metavar="SECONDS",
        help="how long a simple token lasts without use (default: 300)",
    )
    add(
        "--bcrypt-cost",
        type=_cost,
        default=10,
        metavar="N",
        help="bcrypt cost for new passwords, from 4 to 31; each step doubles the work (default: "
        "10)",
    )
    add_credentials(
        parser.add_argument_group("credentials for --join, if authentication is enabled")
    )


def _ttl(text: str) -> int:
    return 300 if text == "0" else whole_units("s")(text)


def _cost(text: str) -> int:
    if not (text.isdecimal() and 4 <= int(text) <= 31):
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number from 4 to 31")
    return int(text)


def signer_of(auth_token: str) -> Signer | None:
    """Build the signer for `--auth-token`, or None for simple tokens. Raises UsageError."""
    if auth_token == "simple":
        return None
    kind, _, options = auth_token.partition(",")
    if kind != "jwt":
        raise UsageError(f"--auth-token: {auth_token!r} is neither simple nor jwt,OPTIONS")
    from raftkv.server.json_web_tokens import JsonWebTokens  # here, as it takes time and memory

    try:
        return JsonWebTokens(options)
    except OSError as error:
        raise UsageError(f"--auth-token: {error.filename}: {error.strerror}") from None
    except ValueError as error:
        raise UsageError(f"--auth-token: {error}") from None
