"""Errors in the set-up of a pod, and their texts for events and statuses."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.runtime.interface import RuntimeFailure
from k8slite.recovery import report

EXPECTED: Final = (RuntimeFailure, OSError, ValueError, *REQUEST_ERRORS)
"""Python raises ValueError instead of OSError for a path or argument with a zero byte."""
MESSAGE_MAX: Final = 4096


class StartProblem(Exception):
    """Raised when a container cannot be started.

    `reason` and `message` are those of the container's status. `image` is the image that caused the
    error, if any. `exited` means that the container exists and has exited, so that its restart
    policy and back-off decide about the next attempt.
    """

    def __init__(self, reason: str, message: str, *, image: str = "", exited: bool = False) -> None:
        super().__init__(message)
        self.reason = reason
        self.message = _printable(message)
        self.image = image
        self.exited = exited


def describe(error: Exception) -> str:
    """Return the text of any error, for users.

    Unexpected errors are also logged with a traceback.
    """
    if isinstance(error, ExceptionGroup):
        return _printable("; ".join(dict.fromkeys(describe(each) for each in error.exceptions)))
    text = str(error)
    kind = type(error).__name__
    if isinstance(error, EXPECTED):
        return _printable(text or kind)
    report(error, "the work on a pod")
    return _printable(f"unexpected {kind}" + (f": {text}" if text else ""))


@contextmanager
def step(reason: str, warn: Callable[[str], None], *, image: str = "") -> Iterator[None]:
    """Turn every error of the block into a warning and a StartProblem with this reason.

    Errors of all types are caught: the steps run libraries and programs on what users supply, and
    ending the kubelet would hide the cause and stop the node's other pods from being managed. A
    StartProblem of the block passes unchanged, as its event is recorded already.
    """
    try:
        yield
    except StartProblem:
        raise
    except Exception as error:
        message = describe(error)
        warn(message)
        raise StartProblem(reason, message, image=image) from None


def _printable(text: str) -> str:
    """Return the text, short enough for a status, and without the surrogates of undecodable file
    names, which JSON cannot hold.
    """
    return text[:MESSAGE_MAX].encode(errors="backslashreplace").decode()
