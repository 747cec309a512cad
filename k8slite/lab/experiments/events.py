"""The progress events of a job, which reach the display as values even from another process."""

from __future__ import annotations

import contextlib
import io
from collections.abc import Callable, Iterator

import attrs


@attrs.frozen
class Printed:
    """A line that the job printed to standard error. It is only ever shown."""

    text: str


@attrs.frozen
class Warned:
    """A problem that the user must see, even where a job's other lines are left out."""

    text: str


@attrs.frozen
class Doing:
    """What the job is doing now, in a few words."""

    text: str


@attrs.frozen
class ClusterUp:
    """The job's cluster is running, so another cluster may start."""


Event = Printed | Warned | Doing | ClusterUp
Listener = Callable[[Event], None]

_listeners: list[Listener] = []
"""The innermost listener is the last. This is no ContextVar, because a job's threads emit too."""


def emit(event: Event) -> bool:
    """Pass an event to the current listener. Returns False if nobody listens."""
    if _listeners:
        _listeners[-1](event)
    return bool(_listeners)


@contextlib.contextmanager
def listening(listener: Listener) -> Iterator[None]:
    """Pass the block's events to `listener`, including each line that it prints to stderr."""
    _listeners.append(listener)
    try:
        with contextlib.redirect_stderr(_LineWriter(listener)):
            yield
    finally:
        _listeners.pop()


class _LineWriter(io.StringIO):
    def __init__(self, listener: Listener) -> None:
        super().__init__()
        self._listener = listener
        self._unfinished = ""

    def write(self, text: str) -> int:
        *lines, self._unfinished = (self._unfinished + text).split("\n")
        for line in lines:
            self._listener(Printed(line))
        return len(text)
