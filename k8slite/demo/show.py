"""The demo's output: steps with their durations."""

from __future__ import annotations

import contextlib
import sys
import time
from collections.abc import Iterator

import attrs

from raftkv.base.cli.colour import colour

__all__ = ["GuaranteeViolated", "Show"]


class GuaranteeViolated(Exception):
    """A guarantee of the demo was violated; the message is for the user."""


@attrs.define
class Show:
    """Prints steps and results."""

    started: float = attrs.field(factory=time.monotonic)

    def title(self, text: str) -> None:
        print(f"\n{colour(text, 'bold')}", flush=True)

    @contextlib.contextmanager
    def step(self, text: str) -> Iterator[list[str]]:
        """Print a step and its duration. Texts appended to the list are printed after it."""
        print(f"{self._now()}  {text} ...", end="", flush=True)
        began = time.monotonic()
        results: list[str] = []
        try:
            yield results
        except BaseException:
            print(colour(" failed", "red"), flush=True)
            raise
        took = f"{time.monotonic() - began:.1f} s"
        print(f" {colour(took, 'dim')}", flush=True)
        for result in results:
            self.lines(result)

    def lines(self, text: str) -> None:
        """Print the output of a program, or a result, separately from the steps."""
        for line in text.rstrip("\n").splitlines():
            print(f"           {line}", flush=True)

    def verdict(self, problem: str) -> None:
        if problem:
            words = colour(f"Failed: {problem}", "red", sys.stderr)
            sys.stderr.write(f"\n{words}\n")
        else:
            seconds = time.monotonic() - self.started
            print(
                f"\n{colour(f'All checks succeeded after {seconds:.0f} s.', 'green')}", flush=True
            )

    def _now(self) -> str:
        return colour(f"[{time.monotonic() - self.started:6.1f} s]", "dim")
