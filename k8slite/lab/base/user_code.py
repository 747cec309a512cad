"""Turns an exception in a user's fault, workload or checker into a message with file and line."""

from __future__ import annotations

import contextlib
import inspect
import sysconfig
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from k8slite.grammar.fields import Invalid

_ROOT: Final = Path(__file__).parents[3]
_OURS: Final = tuple(f"{_ROOT / name}/" for name in ("k8slite", "raftkv", "netsim"))
_LIBRARIES: Final = ("<", *_OURS, *map(sysconfig.get_path, ("stdlib", "purelib")))
USER_MODULES: Final[set[str]] = set()
"""The modules of the classes that users have added to a table."""


class UserCodeError(Exception):
    """A user's Python code has failed. The message is for the user."""


def first_error(error: BaseException) -> BaseException:
    """The first error of a group. Several tasks often fail for one reason."""
    while isinstance(error, BaseExceptionGroup):
        error = (error.subgroup(Exception) or error).exceptions[0]
    return error


def place_of(cls: type) -> str:
    """Locate a class's definition as FILE:LINE, falling back to its module name."""
    try:
        return f"{inspect.getfile(cls)}:{inspect.getsourcelines(cls)[1]}"
    except (OSError, TypeError):
        return cls.__module__


def is_ours(cls: type) -> bool:
    return cls.__module__.startswith("k8slite.")


def error_text(error: BaseException, place: str = "", module: str = "") -> str:
    """An error with its last place in the user's code, such as "KeyError: 'x' (my.py:12)".

    `module` counts as the user's code. `place` is shown if the traceback has no such line.
    """
    text = str(error)
    for frame, line in traceback.walk_tb(error.__traceback__):
        file = frame.f_code.co_filename
        name = frame.f_globals.get("__name__")
        if name in (module, *USER_MODULES) or not file.startswith(_LIBRARIES):
            place = f"{file}:{line}"
    if isinstance(error, SyntaxError) and error.filename and error.lineno:
        text, place = error.msg, f"{error.filename}:{error.lineno}"
    return f"{type(error).__name__}{text and f': {text}'}{place and f' ({place})'}"


def user_error(error: BaseException) -> str:
    """The message for an exception that comes from a user's class; "" for any other."""
    if isinstance(error, UserCodeError):
        return str(error)
    frames = traceback.walk_tb(error.__traceback__)
    passed = any(frame.f_globals.get("__name__") in USER_MODULES for frame, _ in frames)
    return f"a plugin failed: {error_text(error)}" if passed and _is_mistake(error) else ""


def _is_mistake(error: BaseException) -> bool:
    """Whether an error is the user's to fix. `sys.exit(0)` is, as it would look like a pass."""
    return isinstance(error, Exception | SystemExit) and not isinstance(error, Invalid)


@contextlib.contextmanager
def as_invalid() -> Iterator[None]:
    """Raise Invalid for an exception of a user's class while a scenario is read or checked."""
    try:
        yield
    except (Exception, SystemExit) as error:
        if text := user_error(error):
            raise Invalid(text, "spec") from error
        raise


@contextlib.contextmanager
def blamed(what: str, cls: type) -> Iterator[None]:
    """Raise UserCodeError for an exception of the block, which calls methods of a user's class.

    For a class of k8slite the exception stays as it is, since it is our bug.
    """
    try:
        yield
    except BaseException as error:
        cause = first_error(error)
        if is_ours(cls) or not _is_mistake(cause) or isinstance(cause, UserCodeError):
            raise
        text = error_text(cause, place_of(cls), cls.__module__)
        raise UserCodeError(f"{what} failed: {text}") from cause
