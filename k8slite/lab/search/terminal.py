"""Shows a search on the terminal: a line for each trial, and the verdict."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from typing import Final

from k8slite.lab.experiments.progress import say, several, show
from k8slite.lab.report.results.summary import COLOURS, printable
from k8slite.lab.search.results import SearchResult
from k8slite.lab.search.run import Progress
from raftkv.base.cli.colour import colour

__all__ = ["TerminalProgress", "summary"]

QUIET_SECONDS: Final = 30.0
"""In a log, the runs that go on get a line after so long without any."""


class TerminalProgress(Progress):
    """Writes to standard error. On a terminal, the last line has the time and the current runs."""

    def __init__(self) -> None:
        self._began = self._said = time.monotonic()

    def say(self, text: str) -> None:
        self._said = time.monotonic()
        say(text)

    def waiting(self, runs: Sequence[str]) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self._began), 60)
        names = runs if len(runs) == 1 else [each.partition(":")[0] for each in runs]
        text = printable(f"{minutes}:{seconds:02} running {', '.join(names)}")
        if sys.stderr.isatty():
            show(text)
        elif time.monotonic() > self._said + QUIET_SECONDS:
            self.say(text)


def summary(result: SearchResult) -> str:
    """What was covered and left out, and at the end the result with its headline."""
    lines = []
    if not result.failing and result.parts[0].unit == "trial":
        if covered := result.covered():
            lines.append("Faults that took effect:")
        for kind, roles in covered.items():
            lines.append(f"  {kind:11}{', '.join(f'{role} {n}' for role, n in roles.items())}")
        speed = f"{result.trials_per_minute:.1f} trials a minute"
        lines.append(f"Leaders changed {several(result.elections, 'time')}; {speed}.")
        lines += ["Left out:"] * bool(result.left_out)
        lines += [f"  {printable(text)}" for text in result.left_out]
    word = colour(result.result.upper(), COLOURS[result.result])
    name = "" if result.failing and result.failing[0].failure else f"{printable(result.name)}: "
    lines.append(f"{word} {name}{printable(result.headline)}{':' * bool(result.command)}")
    lines += [f"    {printable(result.command)}"] * bool(result.command)
    return "\n".join(lines)
