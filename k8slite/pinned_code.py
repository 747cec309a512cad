"""Keeps a long-running process from mixing two versions of k8slite.

Many modules are imported only when they are first needed, which may be after `pip install -U` or
`git pull` has replaced them. So a process can pin the files that were installed when it started.
From then on, it refuses to load a file whose content has changed.

Files are compared by their metadata, and read only if that differs. So the usual check is cheap,
and reinstalling identical code is no change. Added files do not count, since the pinned code does
not refer to them.
"""

from __future__ import annotations

import os
import sys
import zlib
from collections.abc import Iterator
from typing import Final

ROOT: Final = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
PACKAGES: Final = ("k8slite", "raftkv", "netsim")
SUFFIXES: Final = (".py", ".json", ".gz")

Manifest = dict[str, tuple[int, int, int]]
"""The size, change time and CRC-32 of each file, by its path relative to `ROOT`."""


class CodeChanged(OSError):
    """A pinned file has changed. It is no ImportError, which callers take for a missing package."""


def scan() -> Manifest:
    """List the installed files. Raises OSError."""
    manifest = {}
    for package in PACKAGES:
        for name in _files(package):
            found = os.stat(f"{ROOT}/{name}")
            manifest[name] = (found.st_size, found.st_ctime_ns, _checksum(name))
    return manifest


def _files(directory: str) -> Iterator[str]:
    with os.scandir(f"{ROOT}/{directory}") as entries:
        for entry in entries:
            if entry.name.startswith(".") or entry.name == "__pycache__":
                continue
            if entry.is_dir():
                yield from _files(f"{directory}/{entry.name}")
            elif entry.name.endswith(SUFFIXES) and entry.is_file():
                yield f"{directory}/{entry.name}"


def _checksum(name: str) -> int:
    with open(f"{ROOT}/{name}", "rb", buffering=0) as file:
        return zlib.crc32(file.readall())


def first_change(manifest: Manifest) -> str:
    """Return the name of a file that was changed or removed, or "" if there is none."""
    for name, (size, changed_at, checksum) in manifest.items():
        try:
            found = os.stat(f"{ROOT}/{name}")
            is_touched = found.st_ctime_ns != changed_at
            if found.st_size != size or (is_touched and _checksum(name) != checksum):
                return name
        except (FileNotFoundError, NotADirectoryError, IsADirectoryError):
            return name
    return ""


class _Guard:
    """An import hook that finds no modules, and only refuses those that have changed."""

    def __init__(self) -> None:
        self.manifest: Manifest = {}
        self.remedy = ""

    def find_spec(self, module: str, path: object = None, target: object = None) -> None:
        stem = module.replace(".", "/")
        self.check(f"{stem}.py", f"{stem}/__init__.py")

    def check(self, *names: str) -> None:
        if changed := first_change({n: self.manifest[n] for n in names if n in self.manifest}):
            raise CodeChanged(
                f"the installed version of k8slite has changed ({changed}): {self.remedy}"
            )


_GUARD: Final = _Guard()


def pin(manifest: Manifest, remedy: str) -> None:
    """Make this process and its forks refuse changed files, with an error that names `remedy`."""
    _GUARD.manifest, _GUARD.remedy = manifest, remedy
    if _GUARD not in sys.meta_path:
        sys.meta_path.insert(0, _GUARD)


def pinned() -> Manifest:
    """Return the files that this process has pinned, if any."""
    return _GUARD.manifest


def require_unchanged(path: str | os.PathLike[str] = ROOT) -> None:
    """Raise CodeChanged if this pinned file, or one in this directory, has changed.

    Call it before using code in another way than by importing it, such as running it as a script.
    """
    prefix = f"{os.path.abspath(path)}/".removeprefix(f"{ROOT}/")
    _GUARD.check(*(name for name in _GUARD.manifest if f"{name}/".startswith(prefix)))
