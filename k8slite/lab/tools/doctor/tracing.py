"""Tests the pod tracer on a plain process. Both functions raise OSError if it has no effect."""

from __future__ import annotations

import contextlib
import errno
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any, Final

from k8slite.lab.injection.processes.pods import clock_tracer, vdso

DAY_SECONDS: Final = 86_400
PROGRAM: Final = """
import os, sys, time
file = os.open("file", os.O_CREAT | os.O_WRONLY)
for _ in sys.stdin:
    try:
        os.write(file, b"x")
        print(time.time(), flush=True)
    except OSError:
        print("null", flush=True)
"""
"""It answers each line with its time, or with null if it cannot write."""


def try_skew() -> None:
    vdso.layout()
    if _answer_under(offsets={"": 2 * DAY_SECONDS * 10**9}) < time.time() + DAY_SECONDS:
        raise OSError("the clock of a traced program did not move")


def try_points() -> None:
    if _answer_under(offsets={}, rules={"1": {"calls": ["write"], "error": errno.EIO}}):
        raise OSError("an injected syscall error had no effect")


def _answer_under(**request: Any) -> Any:
    """Send a request to a test program's tracer, and return the program's answer.

    As in a pod, the two are sibling processes.
    """
    with (
        tempfile.TemporaryDirectory() as directory,
        socket.create_server(f"\0k8slite-{os.urandom(8).hex()}", family=socket.AF_UNIX) as listener,
        _python("-c", PROGRAM, cwd=directory) as program,
        _python(
            clock_tracer.__file__, str(listener.fileno()), pass_fds=[listener.fileno()]
        ) as tracer,
    ):
        _ask(program, None)
        request["volumes"] = {os.path.realpath(directory): "/data"}
        answer = _ask(tracer, {**request, "pids": {"c": [program.pid]}, "isolated": False})
        if answer["refused"]:
            raise OSError(f"a pod cannot be traced, since {answer['refused']['c']}")
        return _ask(program, None)


@contextlib.contextmanager
def _python(*words: str, **options: Any) -> Iterator[subprocess.Popen[str]]:
    options |= dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([sys.executable, "-I", "-S", *words], text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def _ask(process: subprocess.Popen[str], request: object) -> Any:
    assert process.stdout is not None
    print(json.dumps(request), file=process.stdin, flush=True)
    if line := process.stdout.readline():
        return json.loads(line)
    last_words = process.communicate()[1].strip().rpartition("\n")[2]
    raise OSError(f"a process exited during tracing with code {process.returncode} {last_words}")
