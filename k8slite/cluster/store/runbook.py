"""Carries out the steps of a procedure, and prints them for an operator of etcd.

Whichever process makes a step appends its instructions to `logs/runbook.txt` once the step has
ended. The k8slite command that asked for the change prints the new lines.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Iterable, Iterator
from pathlib import Path
from typing import TypeVar

import attrs

from k8slite.cluster.runbooks.steps import PREAMBLE, Step
from k8slite.cluster.state.layout import Layout

S = TypeVar("S", bound=Step)


def path_of(layout: Layout) -> Path:
    return layout.logs / "runbook.txt"


def _current_step_file(layout: Layout) -> Path:
    return layout.logs / ".runbook-step"


def lines_of(step: Step, result: str | None = None) -> list[str]:
    """Format a step as a part of a shell script (pure)."""
    lines = []
    for machine, words, commands in step.instructions():
        lines += [_comment(f"on {machine}: {words}"), *commands]
    return [*lines, _comment(f"in this rehearsal: {result}")] if result else lines


def _comment(text: str) -> str:
    return f"# {' '.join(text.split())}"  # a line break in an error or a name would end it


@attrs.frozen
class Runbook:
    """Follows lists of steps. raftkv makes the same steps, but they are not printed.

    `carry_out` makes one step, and may return a result for the reader. If it raises an error, the
    step is not printed, and the rest is not made.
    """

    _layout: Layout
    is_printed: bool = True

    def follow(self, steps: Iterable[S], carry_out: Callable[[S], str | None]) -> None:
        for step in steps:
            with self._announced(step):
                self._append(lines_of(step, carry_out(step)))

    async def follow_async(
        self, steps: Iterable[S], carry_out: Callable[[S], Awaitable[str | None]]
    ) -> None:
        for step in steps:
            with self._announced(step):
                self._append(lines_of(step, await carry_out(step)))

    def describe(self, steps: Iterable[Step], when: str) -> None:
        """Print steps that are made outside of this command, and say `when` they are."""
        lines = [line for step in steps for line in lines_of(step)]
        self._append([_comment(f"in this rehearsal: {when}"), *lines])

    @contextlib.contextmanager
    def _announced(self, step: Step) -> Iterator[None]:
        """Tell the waiting command what is being done, in case that takes long."""
        text = "; ".join(f"{words} ({machine})" for machine, words, _ in step.instructions())
        path = _current_step_file(self._layout)
        if self.is_printed:
            with contextlib.suppress(OSError):
                path.write_text(text)
        try:
            yield
        finally:
            with contextlib.suppress(OSError):
                if path.read_text() == text:  # another process may have begun a step since
                    path.unlink()

    def _append(self, lines: list[str]) -> None:
        if not (self.is_printed and lines):
            return
        # The change has been made, so a full disk must not make it seem to have failed.
        with contextlib.suppress(OSError), path_of(self._layout).open("a") as file:
            preamble = () if file.tell() else PREAMBLE
            file.write("".join(f"{line}\n" for line in (*preamble, *lines)))


def indented(line: str) -> str:
    """Format a line for display among the steps of a command."""
    return f"{'':11}{line}"


class Reader:
    """Reads the lines that are appended after its creation. They begin with the preamble."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._count = len(self._lines())
        self._preamble = PREAMBLE if self._count else ()
        with contextlib.suppress(OSError):  # a killed process may have left it
            _current_step_file(layout).unlink()

    def new_lines(self) -> list[str]:
        new = self._lines()[self._count :]
        if not new:
            return []
        self._count += len(new)
        preamble, self._preamble = self._preamble, ()
        return [*preamble, *new]

    def current_step(self) -> str:
        """Describe the step that is being made, or return ""."""
        try:
            return _current_step_file(self._layout).read_text(errors="replace")
        except OSError:
            return ""

    def _lines(self) -> list[str]:
        try:
            return path_of(self._layout).read_text(errors="replace").split("\n")[:-1]
        except OSError:
            return []
