"""Detects changed files from their stat metadata, without reading them."""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Iterable
from typing import Final

TICK_NANOSECONDS: Final = 10**7
"""Linux takes the times of files from a clock that advances at least this often."""
COARSE_TICK_NANOSECONDS: Final = 2 * 10**9
"""The same for file systems that store whole seconds."""


def digest_of(*values: object) -> str:
    """Return the SHA-256 digest of plain values, which must have no sets or objects among them."""
    return hashlib.sha256(ascii(values).encode()).hexdigest()


def fingerprint(paths: Iterable[str], since_ns: int, *, exact: bool = False) -> str:
    """Return a digest that changes when a file does, appears or goes, or a directory gets other
    entries.

    It is "" if a file has changed around or after the time `since_ns`, since a further change might
    then leave the same status. Links are followed and Python's bytecode is ignored, which Python
    checks by itself, unless `exact` is set.
    """
    states: list[object] = []
    for path in paths:
        if not exact and "/__pycache__" in path:
            continue
        try:
            status = os.stat(path, follow_symlinks=not exact)
            if stat.S_ISDIR(status.st_mode) and not exact:
                states.append((path, status.st_ino, sorted({*os.listdir(path)} - {"__pycache__"})))
                continue
        except OSError as error:
            states.append((path, error.errno))
            continue
        changed = status.st_ctime_ns  # unlike the time of modification, no program can set it back
        if changed + (TICK_NANOSECONDS if changed % 10**9 else COARSE_TICK_NANOSECONDS) > since_ns:
            return ""
        states.append((path, status.st_ino, status.st_size, status.st_mtime_ns, changed))
    return digest_of(states)
