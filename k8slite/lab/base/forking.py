"""Forks worker processes that own a cluster, and clean up when they get SIGINT."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import signal
import warnings
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess

from raftkv.base.linux.syscalls import PR_SET_PDEATHSIG, libc

ENDING_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextlib.contextmanager
def holding_signals() -> Iterator[None]:
    """Delay the signals that end a command until the end of the block."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, ENDING_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def fork_worker(
    serve: Callable[[Connection], None], workers: dict[Connection, BaseProcess]
) -> Connection:
    """Run `serve` in a new process, add that to `workers`, and return the connection to it.

    The worker gets SIGINT if this process dies.
    """

    def main() -> None:
        os.setsid()  # Ctrl-C must arrive only once, as a second one would abort the cleanup
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGPIPE, signal.SIG_IGN)
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGINT, 0, 0, 0)
        for inherited in (ours, *workers):
            inherited.close()
        with contextlib.suppress(KeyboardInterrupt):
            signal.pthread_sigmask(signal.SIG_UNBLOCK, ENDING_SIGNALS)
            serve(theirs)
            signal.signal(signal.SIGINT, signal.SIG_IGN)

    context = multiprocessing.get_context("fork")
    ours, theirs = context.Pipe()
    process = context.Process(target=main)
    # A signal must wait until the worker can handle it, and until the parent knows the worker.
    with holding_signals():
        # The threads that a test runner may have are of no concern to a worker.
        with theirs, warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            process.start()
        workers[ours] = process
    return ours


def interrupt(worker: BaseProcess) -> None:
    if worker.pid and worker.is_alive():
        os.kill(worker.pid, signal.SIGINT)
