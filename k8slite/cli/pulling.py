"""`k8slite image pull`: credentials and progress bars."""

from __future__ import annotations

import sys
import time
from types import TracebackType
from typing import Final, TextIO

from humanize import naturalsize

from k8slite.kubelet.images.credentials import Credential
from k8slite.kubelet.images.logins import login_sources, read_logins
from k8slite.kubelet.images.pull import Progress
from raftkv.base.cli.progress import meter

REDRAW_SECONDS: Final = 0.1


def credentials_for(repository: str, username: str, password: str) -> list[Credential]:
    """Return the given credentials, or else Podman's and Docker's."""
    if username:
        return [Credential(username, password)]
    saved = read_logins(login_sources(), lambda text: print(f"warning: {text}", file=sys.stderr))
    return [each for logins in saved for each in logins.for_registry(repository)]


def credentials_for_others(repository: str) -> list[Credential]:
    """Read the saved credentials for other hosts, which a mirror or redirect may lead to."""
    saved = read_logins(login_sources(), lambda text: None)  # `credentials_for` has warned.
    return [each for logins in saved for each in logins.for_other_hosts(repository)]


class Bars:
    """Shows a progress bar per layer, or a line per finished layer if output is not a terminal."""

    def __init__(self, out: TextIO) -> None:
        self._out = out
        self._live = out.isatty()
        self._layers: dict[str, Progress] = {}
        self._drawn = 0
        self._drawn_at = 0.0

    def __enter__(self) -> Bars:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._live:
            self._draw()

    def show(self, progress: Progress) -> None:
        self._layers[progress.digest] = progress
        if not self._live:
            if progress.done == progress.total:
                self._out.write(f"{progress.digest[7:19]}: {naturalsize(progress.done)}\n")
        elif time.monotonic() >= self._drawn_at + REDRAW_SECONDS:
            self._draw()

    def warn(self, text: str) -> None:
        """Print a line; the bars continue below it."""
        self._out.write(f"{text}\n")
        self._out.flush()
        self._drawn = 0

    def _draw(self) -> None:
        self._drawn_at = time.monotonic()
        up = f"\x1b[{self._drawn}A" if self._drawn else ""
        lines = "".join(f"\x1b[2K{_bar(progress)}\n" for progress in self._layers.values())
        self._out.write(up + lines)
        self._out.flush()
        self._drawn = len(self._layers)


def _bar(progress: Progress) -> str:
    name, done, total = progress.digest[7:19], progress.done, progress.total
    if not total:
        return f"{name}: {naturalsize(done)}"
    return f"{name}: {meter(done / total)} {naturalsize(done)} of {naturalsize(total)}"
