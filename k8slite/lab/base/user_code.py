"""Turns an exception in a user's fault, workload or checker into a message with file and line."""

from __future__ import annotations

import contextlib
import inspect
import sysconfig
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from k8slite.lab.base.fields import Invalid

__all__ = ["UserCodeError", "blamed", "error_text", "first_error", "place_of"]

_ROOT: Final = Path(__file__).parents[3]
_OURS: Final = tuple(f"{_ROOT / name}/" for name in ("k8slite", "raftkv", "netsim"))
_LIBRARIES: Final = ("<", *_OURS, *map(sysconfig.get_path, ("stdlib", "purelib")))


class UserCodeError(Exception):
    """A user's Python code has failed. The message is for the user."""


def first_error(error: BaseException) -> BaseException:
    """The first error of a group. Several tasks often fail for one reason."""
    while isinstance(error, BaseExceptionGroup):
        error = (error.subgroup(Exception) or error).exceptions[0]
    return error


def place_of(cls: type) -> str:
    """Where a class is defined, as FILE:LINE, or else its module."""
    try:
        return f"{inspect.getfile(cls)}:{inspect.getsourcelines(cls)[1]}"
    except (OSError, TypeError):
        return cls.__module__


def error_text(error: BaseException, place: str = "") -> str:
    """Such as "KeyError: 'x' (my.py:12)". `place` is the FILE or FILE:LINE that is suspected.

    The line is the last one of the traceback in that file, or else outside of all libraries.
    """
    text = str(error)
    if isinstance(error, SyntaxError) and error.lineno:
        return f"{type(error).__name__}: {error.msg} ({error.filename}:{error.lineno})"
    for frame in traceback.extract_tb(error.__traceback__):
        if frame.filename == place.partition(":")[0] or not frame.filename.startswith(_LIBRARIES):
            place = f"{frame.filename}:{frame.lineno}"
    return f"{type(error).__name__}{text and f': {text}'}{place and f' ({place})'}"


@contextlib.contextmanager
def blamed(what: str, cls: type) -> Iterator[None]:
    """Raise UserCodeError for an exception of the block, which calls methods of a user's class.

    For a class of k8slite the exception stays as it is, since it is our bug.
    """
    try:
        yield
    except BaseException as error:
        cause = first_error(error)
        is_ours = cls.__module__.startswith("k8slite.")
        is_mistake = isinstance(cause, Exception | SystemExit)
        if is_ours or not is_mistake or isinstance(cause, Invalid | UserCodeError):
            raise
        raise UserCodeError(f"{what} failed: {error_text(cause, place_of(cls))}") from cause
