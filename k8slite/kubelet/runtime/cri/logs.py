"""Rotation of logs that a CRI runtime writes, with the same file names as in `shim.log`."""

from __future__ import annotations

import contextlib
import os

from k8slite.kubelet.runtime.local.runtime import LOG_FILES_MAX, LOG_SIZE_MAX


def is_full(path: str) -> bool:
    try:
        # cri-dockerd puts a link to Docker's own log here, and cannot reopen that log.
        return os.lstat(path).st_size > LOG_SIZE_MAX
    except OSError:
        return False


def rotate(path: str) -> None:
    """Rename `PATH` to `PATH.1` (the newest old log). The runtime must then reopen its log."""
    for number in range(LOG_FILES_MAX - 1, 0, -1):
        with contextlib.suppress(FileNotFoundError):
            os.rename(path if number == 1 else f"{path}.{number - 1}", f"{path}.{number}")
