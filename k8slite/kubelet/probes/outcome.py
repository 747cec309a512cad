"""The outcome of a single probe."""

from __future__ import annotations

import os
from typing import Final, NamedTuple

BODY_MAX: Final = 10 * 1024


class Outcome(NamedTuple):
    """The result of one probe attempt.

    `text` explains a failure. `warning` is recorded as an event even though the probe succeeded.
    `has_run` is false if the probe could not be run, so that it says nothing about the container.
    """

    success: bool
    text: str
    warning: str = ""
    has_run: bool = True


def not_run(reason: str) -> Outcome:
    return Outcome(False, reason, has_run=False)


def os_words(error: OSError) -> str:
    """Return the operating system's error message, also for trio's errors after several
    attempts.
    """
    cause = error.__cause__
    if isinstance(cause, BaseExceptionGroup):
        cause = cause.exceptions[0]
    inner = cause if isinstance(cause, OSError) else error
    return os.strerror(inner.errno).lower() if inner.errno else str(inner)
