"""The commands by which an operator would make the same changes to etcd.

Whichever process changes etcd appends the equivalent command to `logs/runbook.txt` once the change
has succeeded. The k8slite command that asked for the change prints the new lines.
"""

from __future__ import annotations

import contextlib
import shlex
from pathlib import Path

from k8slite.cluster.state.layout import Layout


def path_of(layout: Layout) -> Path:
    return layout.logs / "runbook.txt"


def record(layout: Layout, *words: object) -> None:
    """Append a command."""
    _append(layout, shlex.join(map(str, words)))


def remark(layout: Layout, text: str) -> None:
    """Append a step that is no command, as a shell comment."""
    _append(layout, f"# {text}")


def _append(layout: Layout, line: str) -> None:
    # The change has been made, so a full disk must not make it seem to have failed.
    with contextlib.suppress(OSError), path_of(layout).open("a") as file:
        file.write(f"{line}\n")


def indented(line: str) -> str:
    """Format a line for display among the steps of a command."""
    return f"{'':11}{line}"


class Reader:
    """Reads the lines that are appended after its creation."""

    def __init__(self, layout: Layout) -> None:
        self._path = path_of(layout)
        self._count = 0
        self.new_lines()

    def new_lines(self) -> list[str]:
        try:
            *lines, _ = self._path.read_text(errors="replace").split("\n")
        except OSError:
            return []
        new = lines[self._count :]
        self._count = len(lines)
        return new
