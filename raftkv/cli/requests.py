"""Shared by the commands that use a running store: endpoints, timeout, TLS, ranges.

They fail after --timeout seconds and report the last problem, except those that run until they are
interrupted (`arguments.endless`).
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Awaitable, Callable
from typing import Any

import trio

from raftkv.base.cli.credentials import add_credentials, credentials_of
from raftkv.base.cli.parser import UsageError, seconds
from raftkv.base.linux.host import OsHost
from raftkv.base.nursery import open_background
from raftkv.cli.flags import add_tls, address_of, tls_of
from raftkv.client import KvClient, open_client, prefix_end
from raftkv.client.types import FROM_KEY
from raftkv.errors import NotCapable, UnknownOutcome, UserEmpty

Command = Callable[[KvClient, argparse.Namespace], Awaitable[int]]
ENDPOINTS = "RAFTKV_ENDPOINTS"
TLS_FILES = ("RAFTKV_TLS_CA", "RAFTKV_TLS_CERT", "RAFTKV_TLS_KEY")
DEFAULT_ENDPOINT = "127.0.0.1:2379"


def add_request(
    commands: Any,
    name: str,
    what: str,
    function: Command,
    *,
    endless: bool = False,
    limits_itself: bool = False,
) -> argparse.ArgumentParser:
    """Add a subcommand that talks to a running store, with `what` as its help text.

    `limits_itself`: the function applies --timeout to each of its steps.
    """
    description = f"{what[0].upper()}{what[1:]}."
    parser: argparse.ArgumentParser = commands.add_parser(name, help=what, description=description)
    parser.set_defaults(run=lambda arguments: trio.run(_run, function, arguments), endless=endless)
    parser.set_defaults(limits_itself=limits_itself, prepare=None)
    parser.add_argument(
        "-o",
        "--output",
        choices=("table", "json"),
        default="table",
        help="output format (default: table)",
    )
    connection = parser.add_argument_group(
        "connection", f"Without --tls flags, the files come from ${', $'.join(TLS_FILES)}."
    )
    connection.add_argument(
        "--endpoints",
        metavar="HOST:PORT,...",
        help=f"client addresses of members (default: ${ENDPOINTS}, else {DEFAULT_ENDPOINT})",
    )
    connection.add_argument(
        "--timeout",
        type=seconds,
        default=5.0,
        metavar="SECONDS",
        help="how long to wait for an answer (default: 5)",
    )
    add_tls(connection, "--tls", "client ")
    add_credentials(connection)
    return parser


def add_range(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("key", metavar="KEY", help="the key, or the first one of a range")
    group = parser.add_mutually_exclusive_group()
    group.add_argument("--prefix", action="store_true", help="all keys that start with KEY")
    group.add_argument("--from-key", action="store_true", help="KEY and all keys after it")
    group.add_argument(
        "--end", metavar="END", help="all keys from KEY up to, but not including, END"
    )


def prefix_range(prefix: str) -> tuple[bytes, bytes]:
    """The range of all keys with a prefix. An empty prefix means all keys."""
    key = os.fsencode(prefix)
    return (key, prefix_end(key)) if key else (b"\0", FROM_KEY)


def range_of(arguments: argparse.Namespace) -> tuple[bytes, bytes | None]:
    if arguments.prefix:
        return prefix_range(arguments.key)
    key = os.fsencode(arguments.key)
    if arguments.from_key:
        return key or b"\0", FROM_KEY
    return key, os.fsencode(arguments.end) if arguments.end else None


def lease_id(value: str) -> int:
    """Parse a lease id in hexadecimal, as in etcdctl. Raises UsageError."""
    try:
        if not 0 <= int(value, 16) < 2**63:
            raise ValueError
        return int(value, 16)
    except ValueError:
        raise UsageError(
            f"{value!r} is not a lease id: `raftkv lease grant` prints them, in hexadecimal"
        ) from None


async def _run(function: Command, arguments: argparse.Namespace) -> int:
    given = arguments.endpoints or os.environ.get(ENDPOINTS) or DEFAULT_ENDPOINT
    endpoints = [address_of(each, "--endpoints") for each in given.split(",") if each]
    if not endpoints:
        raise UsageError("--endpoints names no member")
    host = OsHost()
    if not (arguments.tls_ca or arguments.tls_cert or arguments.tls_key):
        arguments.tls_ca, arguments.tls_cert, arguments.tls_key = map(os.environ.get, TLS_FILES)
    tls = tls_of(arguments, "tls", optional="certificate")
    user, password = credentials_of(arguments)
    if arguments.prepare:
        arguments.prepare(arguments)
    async with open_client(
        endpoints, host.net, tls=tls, rng=host.rng, user=user, password=password
    ) as kv:
        try:
            if arguments.endless:
                async with open_background() as nursery:
                    nursery.start_soon(_warn_if_unanswered, kv, given, arguments.timeout)
                    return await function(kv, arguments)
            if arguments.limits_itself:
                return await function(kv, arguments)
            with trio.fail_after(arguments.timeout):
                return await function(kv, arguments)
        except UserEmpty as error:
            hint = "" if user else f"; the store at {given} has users, so give --user"
            raise UserEmpty(f"{error}{hint}") from None
        except NotCapable as error:
            if not str(error).startswith("unknown operation"):
                raise
            advice = "its leader runs an older version; upgrade every member first"
            raise NotCapable(f"the store at {given} cannot do that: {advice}") from None
        except trio.TooSlowError:
            why = _last_problem(kv)
            if kv.unresolved_writes:
                raise UnknownOutcome(f"{UnknownOutcome.text}; last problem: {why}") from None
            raise trio.TooSlowError(
                f"no answer within {arguments.timeout:g} s from {given}; last problem: {why}"
            ) from None


def _last_problem(kv: KvClient) -> str:
    return kv.last_problem or "a member accepts connections, but it is stopped or has no quorum"


async def _warn_if_unanswered(kv: KvClient, endpoints: str, seconds: float) -> None:
    """Say why a command that waits without a limit is silent."""
    with trio.move_on_after(seconds):
        await kv.current_revision()
        return
    sys.stderr.write(f"raftkv: still waiting for {endpoints}; last problem: {_last_problem(kv)}\n")
