"""Shows what a suite's tests are doing: live lines on a terminal, and a few lines in a log."""

from __future__ import annotations

import contextlib
import os
import shutil
import time
from collections.abc import Callable, Sequence
from typing import Final, TextIO

import attrs

from k8slite.lab.experiments.events import Event, Printed, Warned
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.results.summary import COLOURS, printable
from raftkv.base.cli.colour import colour

LOG_SECONDS: Final = 30.0
WAITING: Final = "waiting"
RUNNING: Final = "running"


@attrs.define
class _Line:
    state: str = WAITING
    """WAITING, RUNNING or a result."""
    began: float = 0.0
    seconds: float = 0.0
    activity: str = ""


class SuiteProgress:
    """The progress of the tests with these names. Call `refresh` often, and `close` at the end."""

    def __init__(
        self,
        names: Sequence[str],
        stream: TextIO,
        *,
        is_verbose: bool = False,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._lines = {name: _Line() for name in names}
        self._width = max(map(len, names), default=0)
        self._stream = stream
        self._is_verbose = is_verbose
        self._is_live = stream.isatty() and os.environ.get("TERM") != "dumb" and not is_verbose
        self._clock = clock
        self._began = self._logged_at = clock()
        self._drawn: list[str] = []
        self._warnings: set[str] = set()

    def start(self, name: str, *, is_repeat: bool = False) -> None:
        self._lines[name] = _Line(RUNNING, self._clock())
        if is_repeat:
            self.say(f"{name}: repeating it, because it lacked CPU time")
        elif not self._is_live:
            self.say(f"{name}: started")
        self.refresh()

    def report(self, name: str, event: Event) -> None:
        """Show an event of a running test."""
        match event:
            case Printed():
                self._lines[name].activity = event.text.strip()
                if self._is_verbose:
                    self.say(f"{name:{self._width}} | {event.text}")
            case Warned():
                self.warn(event.text)
        self.refresh()

    def warn(self, text: str) -> None:
        """Print a warning, unless another test has already given it."""
        if text not in self._warnings:
            self._warnings.add(text)
            self.say(f"warning: {text}")

    def finish(self, name: str, result: Result) -> None:
        line = self._lines[name]
        seconds = self._clock() - line.began if line.state == RUNNING else 0.0
        self._lines[name] = _Line(result.value, seconds=seconds)
        if not self._is_live:
            self.say(f"[{self._finished}/{len(self._lines)}] {name}: {result}")
        self.refresh()

    @property
    def _finished(self) -> int:
        return sum(line.state not in (WAITING, RUNNING) for line in self._lines.values())

    def say(self, text: str) -> None:
        """Print a line that stays."""
        self._write([], f"{printable(text)}\n")

    def refresh(self) -> None:
        now = self._clock()
        running = [name for name, line in self._lines.items() if line.state == RUNNING]
        for name in running:
            self._lines[name].seconds = now - self._lines[name].began
        if self._is_live:
            self._draw()
        elif running and not self._is_verbose and now >= self._logged_at + LOG_SECONDS:
            self._logged_at = now
            done = f"{self._finished} of {len(self._lines)} tests done"
            self.say(f"after {_minutes(now - self._began)}: {done}, running {', '.join(running)}")
            for name in running:
                if activity := self._lines[name].activity:
                    self.say(f"  {name}: {activity}")

    def close(self) -> None:
        """Remove the live lines, since the table of results follows."""
        self._write([])

    def _draw(self) -> None:
        columns, height = self._terminal_size()
        names = list(self._lines)
        if len(names) >= height:  # the cursor cannot return to lines that have scrolled away
            names.sort(key=lambda name: self._lines[name].state != RUNNING)
        lines = [self._format(name, columns - 1) for name in names[: height - 1]]
        if lines != self._drawn:
            self._write(lines)

    def _terminal_size(self) -> os.terminal_size:
        """Measure our own stream, because standard output may be redirected."""
        with contextlib.suppress(OSError):
            if all(size := os.get_terminal_size(self._stream.fileno())):
                return size
        return shutil.get_terminal_size()

    def _format(self, name: str, columns: int) -> str:
        line = self._lines[name]
        elapsed = _minutes(line.seconds) if line.seconds else ""
        text = printable(f"{name:{self._width}}   {line.state:12} {elapsed:>5}   {line.activity}")
        # Wide characters would make the line wrap.
        text = text.encode("ascii", "replace").decode()[:columns].rstrip()
        shade = {**COLOURS, WAITING: "dim"}.get(line.state)
        return colour(text, shade, self._stream) if shade else text

    def _write(self, live: list[str], permanent: str = "") -> None:
        erase = f"\r\x1b[{len(self._drawn)}A\x1b[J" if self._drawn else ""
        self._drawn = live
        with contextlib.suppress(OSError):  # a closed terminal must not prevent the cleanup
            self._stream.write(erase + permanent + "".join(f"{line}\n" for line in live))
            self._stream.flush()


def _minutes(seconds: float) -> str:
    return "{}:{:02}".format(*divmod(int(seconds), 60))
