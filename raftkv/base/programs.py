"""Tells a missing program from one that may not be run.

`execvp` and shells report "Permission denied" for a missing program if any directory on the PATH
cannot be searched. That is common after `su`, which keeps root's PATH.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Mapping


def is_missing(program: str, error: OSError, env: Mapping[str, str] | None = None) -> bool:
    """Return whether a program failed to start because it does not exist.

    `env` is the environment with the PATH that was searched; by default this process's.
    """
    if isinstance(error, FileNotFoundError):
        return True
    if "/" in program or not isinstance(error, PermissionError | NotADirectoryError):
        return False
    # The error may also be about the directory in which the program was to run.
    is_about_program = os.path.basename(os.fsdecode(error.filename or program)) == program
    places = (os.path.join(directory, program) for directory in os.get_exec_path(env))
    return is_about_program and not any(map(os.path.exists, places))


def why_not_started(program: str, error: OSError, env: Mapping[str, str] | None = None) -> str:
    """Return the reason in a program's start error, as it would be with a searchable PATH."""
    if is_missing(program, error, env):
        return os.strerror(errno.ENOENT)
    return error.strerror or str(error)


def with_searchable_path(env: Mapping[str, str]) -> dict[str, str]:
    """Return an environment whose PATH lacks the directories that this user may not search."""
    kept = [each for each in env.get("PATH", "").split(os.pathsep) if not _is_forbidden(each)]
    return {**env, "PATH": os.pathsep.join(kept)} if any(kept) else {**env}


def drop_forbidden_directories() -> None:
    """Apply `with_searchable_path` to this process and its children. Call it from entry points."""
    if path := with_searchable_path(os.environ).get("PATH"):
        os.environ["PATH"] = path


def _is_forbidden(directory: str) -> bool:
    if not os.path.isabs(directory):  # A child may run in another directory.
        return False
    try:
        os.stat(os.path.join(directory, "."))
    except OSError as error:
        return isinstance(error, PermissionError)
    return False
