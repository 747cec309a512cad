"""Runs functions on all cores, each in a fork of this process.

A fork needs no imports, takes its garbage with it, and cannot leave state for the next simulation.
"""

from __future__ import annotations

import multiprocessing
import os
import signal
import traceback
import warnings
from collections.abc import Callable, Generator, Iterable
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Any, TypeVar

from k8slite.grammar.fields import Invalid

__all__ = ["WorkerFailed", "cores", "in_parallel"]

A = TypeVar("A")
T = TypeVar("T")


class WorkerFailed(Exception):
    """A worker was killed or had a bug. The text is its traceback, if there is one."""


def cores() -> int:
    """Return the number of CPUs that this process may use."""
    return len(os.sched_getaffinity(0))


def in_parallel(function: Callable[[A], T], items: Iterable[A]) -> Generator[T, None, None]:
    """The results for the items, in their order. Closing the generator kills the workers.

    Raises WorkerFailed, or the Invalid that the function has raised.
    """
    waiting = enumerate(items)
    running: dict[Any, tuple[int, BaseProcess]] = {}
    done: dict[int, T | Exception] = {}
    position = 0
    try:
        while True:
            while len(running) < cores() and (numbered := next(waiting, None)):
                reading, process = _start(function, numbered[1])
                running[reading] = numbered[0], process
            if not running:
                return
            for connection in wait(list(running)):
                index, process = running.pop(connection)
                done[index] = _receive(connection, process)
            while position in done:
                result = done.pop(position)
                if isinstance(result, Exception):
                    raise result
                position += 1
                yield result
    finally:
        for connection, (_, process) in running.items():
            process.kill()
            process.join()
            connection.close()


def _start(function: Callable[[A], T], item: A) -> tuple[Connection, BaseProcess]:
    context = multiprocessing.get_context("fork")
    reading, writing = context.Pipe(duplex=False)
    process = context.Process(target=_work, args=(function, item, writing))
    with writing, warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        process.start()  # a test runner may have threads, but a simulation needs none of them
    return reading, process


def _work(function: Callable[[A], T], item: A, parent: Connection) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent handles Ctrl-C
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # without a parent, end quietly
    result: T | Exception
    try:
        result = function(item)
    except Invalid as error:
        result = error
    except Exception:
        result = WorkerFailed(traceback.format_exc())
    parent.send(result)


def _receive(connection: Any, process: BaseProcess) -> Any:
    try:
        with connection:
            return connection.recv()
    except EOFError:
        process.join()
        return WorkerFailed(f"a worker ended with the code {process.exitcode}")
    finally:
        process.join()
