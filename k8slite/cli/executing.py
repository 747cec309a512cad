"""Shared by `k8slite node` and `k8slite store`, which run the user's programs in a cluster."""

from __future__ import annotations

import argparse
import os
import signal
import sys
from collections.abc import Sequence
from typing import Any, NoReturn

from k8slite.cli.output import CommandFailed
from raftkv.base.cli.parser import Parser


class ProgramParser(Parser):
    """Passes a program's arguments on unchanged: argparse would drop a `--` among them."""

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        end = args.index("--") + 2 if "--" in args else len(args)
        parsed, unknown = super().parse_known_args(args[:end], namespace)
        vars(parsed).get("program", unknown).extend(args[end:])
        return parsed, unknown


def add_program(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "program", nargs="+", metavar="COMMAND", help="the program and its arguments, after --"
    )


def enter_network(zygote: int, namespace: str, owner: str) -> None:
    """Move this process into the network namespace of `owner`. Raises CommandFailed."""
    from k8slite.cluster.host.joining import join_network

    try:
        join_network(zygote, namespace)
    except FileNotFoundError:
        raise CommandFailed(f"{owner} has no network now: see `k8slite status`") from None
    except OSError as error:
        raise CommandFailed(f"cannot enter the network of {owner}: {error.strerror}") from error


def execute(program: Sequence[str]) -> NoReturn:
    """Replace this process by a program, or exit as a shell does if that fails."""
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, which is inherited
        signal.signal(number, signal.SIG_DFL)
    # `raftkv` is installed beside Python, which may not be on PATH.
    os.environ["PATH"] += os.pathsep + os.path.dirname(sys.executable)
    try:
        os.execvp(program[0], list(program))
    except (FileNotFoundError, ValueError):
        sys.stderr.write(f"error: {program[0]!r} was not found on PATH\n")
        sys.exit(127)
    except OSError as error:
        sys.stderr.write(f"error: cannot run {program[0]!r}: {error.strerror}\n")
        sys.exit(126)
