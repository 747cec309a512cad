"""Transcripts: shell commands with their expected output.

    # A comment.
    $ kubectl create configmap conf --from-literal=a=b
    configmap/conf created
    % kubectl get pods          repeat until the output matches
    NAME   READY   STATUS    RESTARTS   AGE
    x      1/1     Running   0          ...
    $ kubectl get nothing
    > | cat                     continues the command
    error: ...
    [1]                         the exit code, if it is not 0

Standard output and standard error are combined. `...` matches any text within a line; on its own
line it matches any lines. Repeated blanks count as one and empty lines are ignored, so columns need
not be aligned.
"""

from __future__ import annotations

import os
import re
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import attrs

PATIENCE_SECONDS: Final = 40.0
COMMAND_SECONDS: Final = 60.0
ANY: Final = "..."
NOISE: Final = re.compile(
    # The first message, which is empty to tell that all is well, came too early for kubectl.
    "Unknown stream id 1, discarding message"
    # The container of `kubectl run -i` ended before kubectl could attach.
    "|couldn't attach to pod/.*, falling back to streaming logs: .*it is exited"
    # `helm --wait` had seen enough, and canceled a request of its own that was still in flight.
    '|"Unexpected error when reading response body" err="context canceled"'
)
"""Lines that a client prints or not, depending on a race that it also has with Kubernetes."""


@attrs.frozen
class Step:
    """A command of a transcript, its line in the file, and the expected output."""

    line: int
    command: str
    wanted: tuple[str, ...]
    until: bool = False


def parse(text: str) -> list[Step]:
    """The steps of a transcript. Raises ValueError for output without a command."""
    steps: list[Step] = []
    for number, raw in enumerate(text.splitlines(), 1):
        mark, words = raw[:2], raw[2:]
        if mark in ("$ ", "% "):
            steps.append(Step(number, words, (), mark == "% "))
        elif not raw.strip() or mark in ("# ", "#"):
            continue
        elif not steps:
            raise ValueError(f"line {number}: no command said {raw!r}")
        elif mark == "> ":
            steps[-1] = attrs.evolve(steps[-1], command=f"{steps[-1].command}\n{words}")
        else:
            steps[-1] = attrs.evolve(steps[-1], wanted=(*steps[-1].wanted, _plain(raw)))
    return steps


def matches(wanted: tuple[str, ...], said: tuple[str, ...]) -> bool:
    """Whether the output matches."""
    pattern = "".join(
        r"(?:.*\n)*" if line == ANY else ".*".join(map(re.escape, line.split(ANY))) + "\n"
        for line in wanted
    )
    return re.fullmatch(pattern, "".join(f"{line}\n" for line in said)) is not None


def run(step: Step, environment: Mapping[str, str], directory: Path) -> tuple[str, ...]:
    """The command's final output as lines, with the exit code if it is not 0."""
    ends_at, pause = time.monotonic() + PATIENCE_SECONDS, 0.2
    while True:
        done = subprocess.run(
            ["/bin/sh", "-c", step.command],
            env={**os.environ, **environment},
            cwd=directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=COMMAND_SECONDS,
            text=True,
        )
        printed = filter(str.strip, done.stdout.splitlines())
        lines = [_plain(line) for line in printed if not NOISE.search(line)]
        said = (*lines, f"[{done.returncode}]") if done.returncode else tuple(lines)
        if not step.until or matches(step.wanted, said) or time.monotonic() > ends_at:
            return said
        time.sleep(pause)
        pause = min(2 * pause, 1.0)  # each kubectl takes processor time from the cluster


def check(transcript: Path, environment: Mapping[str, str], directory: Path) -> None:
    """Run all commands of a file. Raises AssertionError at the first unexpected output."""
    for step in parse(transcript.read_text()):
        said = run(step, environment, directory)
        where = f"{transcript.name}:{step.line}: {step.command}"
        assert matches(step.wanted, said), "\n".join((where, *said))


def _plain(line: str) -> str:
    return " ".join(line.split())
