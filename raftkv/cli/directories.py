"""Fills a new or empty data directory, so that it gets a complete log or none.

A new directory is made under another name, and appears when it is complete. One that exists is
never replaced, since it may be a mount point, or lie in a directory that cannot be written. Its
files are made in a subdirectory, and then moved up.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from raftkv.base.atomic_files import sync_directory
from raftkv.base.cli.parser import UsageError
from raftkv.base.linux.host import OsDisk
from raftkv.storage.locking import exclusively
from raftkv.storage.replay import is_own_file, is_segment

STAGING: Final = ".restoring"
OF_FILE_SYSTEM: Final = "lost+found"


def filling(target: Path) -> contextlib.AbstractContextManager[Path]:
    """Yield the directory in which to make the files. Raises UsageError, OSError, StorageFailed."""
    target = Path(os.path.realpath(target))
    if not target.exists():
        return _filling_new(target)
    if not target.is_dir():
        raise UsageError(f"{target} is not a directory: restore needs a new or empty one")
    return _filling_empty(target)


@contextlib.contextmanager
def _filling_new(target: Path) -> Iterator[Path]:
    staging = target.with_name(target.name + STAGING)
    _remove_unfinished(staging)
    if os.path.lexists(staging):
        raise UsageError(f"{staging} is in the way: move it elsewhere")
    try:
        yield staging
        staging.rename(target)
        sync_directory(target.parent)
    finally:
        _remove_unfinished(staging)


@contextlib.contextmanager
def _filling_empty(target: Path) -> Iterator[Path]:
    staging = target / STAGING

    def contents() -> list[Path]:
        return [each for each in target.iterdir() if each.name not in (STAGING, OF_FILE_SYSTEM)]

    not_empty = UsageError(f"{target} is not empty: restore needs a new directory")
    if any(is_segment(each.name) for each in contents()):
        raise not_empty
    with exclusively(OsDisk(target)):
        _remove_unfinished(staging, contents())
        if contents() or os.path.lexists(staging):
            raise not_empty
        try:
            yield staging
            # The log comes last, since a member takes a directory with a log for complete.
            for name in sorted(os.listdir(staging), key=is_segment):
                (staging / name).rename(target / name)
                sync_directory(target)
            staging.rmdir()
        finally:
            _remove_unfinished(staging, contents())


def _remove_unfinished(staging: Path, moved: list[Path] | None = None) -> None:
    """Clean up after a failed restore, unless that would delete other files or a moved log."""
    if staging.is_symlink() or not staging.is_dir():
        return
    if any(is_segment(each.name) for each in moved or ()):
        return
    files = [*(moved or ()), *staging.iterdir()]
    if all(is_own_file(each.name) for each in files):
        for each in files:
            each.unlink()
        staging.rmdir()
