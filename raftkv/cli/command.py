"""`raftkv`: the parser, and the conversion of errors to messages and exit codes.

Expected errors are reported without a stack trace. A broken invariant is a bug and has one.
"""

from __future__ import annotations

import argparse
import errno
import os
import sys
from collections.abc import Sequence

import trio

from raftkv.base.cli.guidance import add_examples
from raftkv.base.cli.parser import UsageError
from raftkv.base.programs import drop_forbidden_directories
from raftkv.base.version import VERSION
from raftkv.cli import (
    bench,
    completion,
    data,
    hashing,
    locks,
    members,
    plan,
    recovery,
    serve,
    snapshots,
    transactions,
    users,
)
from raftkv.cli.examples import ARGUMENTS
from raftkv.cli.flags import Parser
from raftkv.cli.output import keep_bytes
from raftkv.errors import (
    Corrupt,
    KvError,
    MemberRemoved,
    NotApplied,
    StorageFailed,
    UnknownOutcome,
    WrongCluster,
)

REFUSED, USAGE, UNAVAILABLE, UNKNOWN = 1, 2, 3, 4

DESCRIPTION = """\
A small replicated key-value store that behaves like etcd: revisions, transactions, watches, leases.
A write is acknowledged once it is on the disks of a majority of the members.
"""

EPILOG = """\
examples:
  raftkv serve --data-dir /tmp/kv       run a store with one member
  raftkv plan --sizes 3,5               predict latency and availability for each quorum size
  raftkv bench quorum --sizes 3,5       measure them on this machine

Start one member, and use it from a second terminal:
  raftkv serve --data-dir /tmp/kv
  raftkv put greeting hello
  raftkv get greeting
  raftkv watch greet --prefix

Start three members, each in its own terminal, with the same --peers:
  PEERS=m1=127.0.0.1:2380,m2=127.0.0.1:2381,m3=127.0.0.1:2382
  raftkv serve --name m1 --data-dir /tmp/m1 --peers $PEERS --client-listen 127.0.0.1:2379
  raftkv serve --name m2 --data-dir /tmp/m2 --peers $PEERS --client-listen 127.0.0.1:2479
  raftkv serve --name m3 --data-dir /tmp/m3 --peers $PEERS --client-listen 127.0.0.1:2579
  export RAFTKV_ENDPOINTS=127.0.0.1:2379,127.0.0.1:2479,127.0.0.1:2579

Exit codes: 0 success, 1 refused or not found, 2 wrong usage, 3 no member answered in time,
4 the outcome of a write is unknown, 5 a lock may be lost, 130 interrupted
"""


def build_parser() -> argparse.ArgumentParser:
    parser = Parser(
        prog="raftkv",
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--version", action="version", version=f"raftkv {VERSION}", help="show the version and exit"
    )
    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    serve.add_command(commands)
    plan.add_command(commands)
    bench.add_command(commands)
    data.add_commands(commands)
    transactions.add_commands(commands)
    locks.add_commands(commands)
    members.add_commands(commands)
    users.add_commands(commands)
    hashing.add_commands(commands)
    snapshots.add_commands(commands)
    recovery.add_command(commands)
    completion.add_command(commands)
    add_examples(parser, ARGUMENTS)
    return parser


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command. Returns the exit code."""
    drop_forbidden_directories()
    try:
        parser = build_parser()
        completion.answer_if_asked(parser)
        arguments = parser.parse_args(argv)
        keep_bytes()
        code: int = arguments.run(arguments)
        sys.stdout.flush()
        return code
    except UsageError as error:
        return _complain(str(error), USAGE)
    except trio.TooSlowError as error:
        return _complain(str(error) or "no answer in time", UNAVAILABLE)
    except NotApplied as error:
        return _complain(str(error), UNAVAILABLE)
    except UnknownOutcome as error:
        return _complain(str(error), UNKNOWN)
    except (Corrupt, MemberRemoved, WrongCluster, StorageFailed) as error:
        return _complain(_about_data(arguments, error), REFUSED)
    except KvError as error:
        return _complain(str(error), REFUSED)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return REFUSED
    except OSError as error:
        return _complain(_about_system(arguments, error), REFUSED)


def _complain(message: str, code: int) -> int:
    sys.stderr.write(f"raftkv: {message}\n")
    return code


def _about_data(arguments: argparse.Namespace, error: KvError) -> str:
    directory = getattr(arguments, "data_dir", "")
    words = str(error)
    return words if directory in words else f"data directory {directory}: {words}"


def _about_system(arguments: argparse.Namespace, error: OSError) -> str:
    words = error.strerror or str(error)
    if error.filename:
        words = f"{error.filename}: {words}"
    if error.errno == errno.EADDRINUSE and hasattr(arguments, "client_listen"):
        return (
            f"{words}. Is another member running? Choose another address with --client-listen, "
            "--peers or --etcd-listen"
        )
    return words
