"""Runs an operator as a process that never outlives its test."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from k8slite.lab.clusters.base.start_failures import cause_of, last_error, not_listening
from k8slite.lab.clusters.base.surroundings import Surroundings
from raftkv.base.duration import Duration, seconds_of
from raftkv.base.programs import with_searchable_path

__all__ = ["Command", "Operator", "Request"]

Command = str | Sequence[str | os.PathLike[str]]
"""A line for the shell, or a program with its arguments."""

STOP_SECONDS: Final = 10.0
START_SECONDS: Final = 120.0
"""How long an operator may take until its first request: it may have to be compiled."""
LOOK_AGAIN_SECONDS: Final = 0.02
GUARD: Final = 'read _; kill -s KILL -- "-$0"'
"""A script that kills the operator's process group when its input ends, as when the test dies."""


class Request(NamedTuple):
    """A request that the API server answered. `time` is cluster time, in RFC 3339 format."""

    time: str
    verb: str
    uri: str
    code: int
    resource: str = ""
    """The resource with its subresource, such as `pods/status`; empty for discovery."""
    namespace: str = ""
    name: str = ""
    message: str = ""
    """Why it was refused."""

    def __str__(self) -> str:
        return f"{self.time[11:23]} {self.code} {self.verb} {self.uri} {self.message}".rstrip()


class Operator:
    """A handle to an operator process. Use `Cluster.run_operator` to create one.

    Signals go to its whole process group, so `go run` and shell scripts work too.
    """

    def __init__(
        self,
        command: Command,
        *,
        user: str,
        environment: Mapping[str, str],
        cwd: str | os.PathLike[str] | None,
        log: Path,
        surroundings: contextlib.AbstractContextManager[Surroundings] | None = None,
    ) -> None:
        self.user = user
        """The user name under which the API server knows the operator."""
        self.kubeconfig = Path(environment["KUBECONFIG"])
        self.log = log
        """The file with its standard output and error. It is deleted with the cluster."""
        self.command = command if isinstance(command, str) else shlex.join(map(str, command))
        self._arguments = _arguments_of(command, environment["PATH"], cwd)
        self._environment = with_searchable_path(environment)
        self._cwd = cwd
        self._process: subprocess.Popen[bytes] | None = None
        self._guard: subprocess.Popen[bytes] | None = None
        self._end_is_expected = False
        self._started_ns = 0
        self._stack = contextlib.ExitStack()
        self.surroundings = self._stack.enter_context(
            surroundings or contextlib.nullcontext(Surroundings())
        )
        """The webhooks that it serves, and its namespaces. They last until `close`."""
        if self.surroundings.namespaces is not None:
            self._arguments[:0] = self.surroundings.namespaces.prefix

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    @property
    def pid(self) -> int:
        """The PID of the operator's most recent process, which is also its process group ID."""
        assert self._process is not None, "run_operator has started it"
        return self._process.pid

    @property
    def returncode(self) -> int | None:
        """The exit code; None while the operator runs, and negative if a signal has ended it."""
        return None if self._process is None else self._process.poll()

    @property
    def has_failed(self) -> bool:
        """Whether the operator has ended with an error that the test did not cause or await."""
        return not self._end_is_expected and (self.returncode or 0) > 0

    def start(self) -> None:
        """Start the operator if it is not already running. Raises OSError."""
        if self._process is not None and self.returncode is None:
            return
        self.kill()  # what the last process has left of its group
        with self.log.open("ab") as output:
            self._process = subprocess.Popen(
                self._arguments,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=self._environment,
                cwd=self._cwd,
                start_new_session=True,
            )
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", GUARD, str(self.pid)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        self._end_is_expected, self._started_ns = False, time.time_ns()
        self.surroundings.rank(self._started_ns)

    def stop(self, timeout: Duration = STOP_SECONDS) -> int | None:
        """Send SIGTERM, and SIGKILL after `timeout`. Returns the exit code."""
        if self.returncode is None:
            self._end_is_expected = True
            self._signal(signal.SIGTERM)
            self._signal(signal.SIGCONT)
            with contextlib.suppress(TimeoutError):
                self.wait(timeout)
        self.kill()
        return self.returncode

    def kill(self) -> None:
        """Kill the operator with SIGKILL, to simulate a crash."""
        self._signal(signal.SIGKILL)
        self.surroundings.rank(0)
        guard, self._guard = self._guard, None
        if guard is not None:
            guard.kill()
            guard.communicate()
        if self._process is not None:
            self._process.wait()

    def close(self) -> None:
        """Kill the operator and release its resources. Test or cluster teardown calls this."""
        self.kill()
        self._stack.close()

    def restart(self) -> None:
        """Kill the operator and start it again."""
        self.kill()
        self.start()

    def pause(self) -> None:
        """Freeze the operator (SIGSTOP)."""
        self._signal(signal.SIGSTOP)
        self.surroundings.rank(0)

    def resume(self) -> None:
        """Let the operator continue after `pause`."""
        self._signal(signal.SIGCONT)
        self.surroundings.rank(self._started_ns)

    def wait(self, timeout: Duration = 30.0) -> int:
        """Wait until the operator ends by itself; return its exit code. Raises TimeoutError."""
        assert self._process is not None, "run_operator has started it"
        self._end_is_expected, seconds = True, seconds_of(timeout, endless=True)
        try:
            return self._process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise TimeoutError(f"`{self.command}` still runs after {seconds:g} s") from None

    def _signal(self, number: int) -> None:
        if self._guard is not None:  # afterwards the group's id may belong to others
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, number)

    def output(self) -> str:
        """Return the operator's combined stdout and stderr, across all restarts."""
        return self.log.read_text(errors="replace")

    def wait_for_output(self, text: str, timeout: Duration = 30.0) -> None:
        """Wait until the operator's output contains `text`. Raises TimeoutError."""
        seconds = seconds_of(timeout, endless=True)
        deadline = time.monotonic() + seconds
        while True:
            is_over = self.returncode is not None or time.monotonic() > deadline
            if text in self.output():
                return
            if is_over:
                when = f"in {seconds:g} s" if self.returncode is None else "before it ended"
                raise TimeoutError(f"`{self.command}` has not written {text!r} {when}")
            time.sleep(LOOK_AGAIN_SECONDS)

    @property
    def webhook_problem(self) -> str:
        """The reason why the operator's webhooks are unreachable, with advice, or else ""."""
        closed = self.surroundings.closed_ports(self.pid)
        return not_listening(closed) if closed else ""

    def describe_exit(self) -> str:
        """Describe the operator's exit code and last error, with advice for common causes."""
        output = self.output().rstrip()
        cause = cause_of(output)
        last = last_error(output)
        advice = f"; {cause.advice}" if cause else ""
        return f"`{self.command}` has ended with exit code {self.returncode}: {last}{advice}"

    def wait_for_webhooks(self, timeout: Duration = START_SECONDS) -> None:
        """Wait until the operator serves its webhooks, as after `restart`. Raises TimeoutError."""
        deadline = time.monotonic() + seconds_of(timeout, endless=True)
        while problem := self.webhook_problem:
            if self.returncode is not None:
                raise TimeoutError(self.describe_exit())
            if time.monotonic() > deadline:
                raise TimeoutError(problem)
            time.sleep(LOOK_AGAIN_SECONDS)

    def requests(self) -> list[Request]:
        """Read the operator's API requests from the audit logs. Watches count when they start."""
        found = []
        for path in self.log.parent.glob("*-audit.log"):
            for line in path.read_bytes().split(b"\n")[:-1]:
                event = json.loads(line)
                stage = "ResponseStarted" if event["verb"] == "watch" else "ResponseComplete"
                code = (event.get("responseStatus") or {}).get("code", 0)
                counts = event["stage"] == stage or (code >= 400 and event["verb"] == "watch")
                if counts and event["user"].get("username") == self.user:
                    found.append(_request_of(event))
        return sorted(found, key=lambda request: request.time)


def _request_of(event: dict[str, Any]) -> Request:
    status = event.get("responseStatus") or {}
    target = event.get("objectRef") or {}
    return Request(
        event["stageTimestamp"],
        event["verb"],
        event["requestURI"],
        status.get("code", 0),
        "/".join(filter(None, (target.get("resource"), target.get("subresource")))),
        target.get("namespace", ""),
        target.get("name", ""),
        status.get("message", ""),
    )


def _arguments_of(command: Command, path: str, cwd: str | os.PathLike[str] | None) -> list[str]:
    """Build a command's argv, using a shell only if needed, since a shell hides how it exits."""
    if not isinstance(command, str):
        words = [os.fspath(word) for word in command]
    elif re.search(r"[|&;<>()$`*?~#\n]|^\s*\w+=", command):
        return ["/bin/sh", "-c", command]
    else:
        words = shlex.split(command)
    if not words:
        raise ValueError("the operator's command is empty")
    if "/" not in words[0] and shutil.which(words[0], path=path) is None:
        raise FileNotFoundError(f"{words[0]} was not found on PATH or beside {sys.executable}")
    if "/" in words[0] and shutil.which(program := os.path.join(cwd or ".", words[0])) is None:
        error = PermissionError if os.path.exists(program) else FileNotFoundError
        raise error(f"{os.path.abspath(program)} is no executable file: build the operator first")
    return words
