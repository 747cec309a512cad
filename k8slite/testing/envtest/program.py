"""Flag parsing, error reporting and signal handling shared by the two envtest servers."""

from __future__ import annotations

import argparse
import logging
import os
import signal
import sys
from collections.abc import Awaitable, Callable

import trio

from raftkv.base.nursery import first_leaf
from raftkv.errors import KvError

log = logging.getLogger("k8slite.envtest")


def run_program(
    parser: argparse.ArgumentParser, serve: Callable[[argparse.Namespace], Awaitable[None]]
) -> int:
    """Serve until a signal ends the process; return the exit code after an error.

    Unknown flags are only a warning: tests set many that tune what k8slite does not have, and
    envtest hides the message of a program that refuses to start.
    """
    logging.basicConfig(level=logging.WARNING, format=f"{parser.prog}: %(message)s")
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: os._exit(0))  # nothing is buffered, so nothing is lost
    arguments, unknown = parser.parse_known_args([word for word in sys.argv[1:] if word])
    if unknown:
        log.warning("k8slite ignores %s", " ".join(unknown))
    try:
        trio.run(serve, arguments)
    except* (OSError, ValueError, KvError) as errors:
        log.error("%s", first_leaf(errors))
    return 1
