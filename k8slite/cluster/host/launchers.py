"""Writes shell scripts that stand in for other programs, without overwriting the real ones."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from raftkv.base.atomic_files import write_file
from raftkv.base.own_files import head_of

HEAD: Final = "#!/bin/sh\n# Written by `k8slite "


class NotOurs(Exception):
    """A file that would be overwritten is not a k8slite shim."""


def write_scripts(
    directory: Path, command: str, scripts: Mapping[str, str], *, force: bool = False
) -> None:
    """Write scripts by their names, for this command of k8slite. Raises NotOurs, OSError."""
    for name in scripts:
        path = directory / name
        if not force and (path.is_symlink() or (path.exists() and not is_launcher(path))):
            raise NotOurs(f"{path} exists, and is not from k8slite")
    directory.mkdir(parents=True, exist_ok=True)
    for name, script in scripts.items():
        write_file(directory / name, os.fsencode(f"{HEAD}{command}`.\n{script}"), 0o755)


def exec_line(command: list[str]) -> str:
    """Return a shell line that execs the command with the script's arguments."""
    return f'exec {shlex.join(command)} "$@"\n'


def is_launcher(path: Path) -> bool:
    return head_of(path).startswith(HEAD.encode())
