"""Chooses a directory on a disk for the members' data, and measures its fsync."""

from __future__ import annotations

import contextlib
import os
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

PERSISTENT_TEMPORARY: Final = "/var/tmp"
"""Unlike /tmp, it has to survive a reboot, so it is rarely in memory."""
MEMORY_FILE_SYSTEMS: Final = ("tmpfs", "ramfs", "devtmpfs", "rootfs")
MEMORY_DEVICES: Final = ("/dev/ram", "/dev/zram")
FSYNC_MS_MIN: Final = 0.005
"""No device answers sooner. This finds memory below an overlay, and an fsync that is ignored."""
SYNCS, PROBE_SECONDS = 21, 0.25


class Disk(NamedTuple):
    """The storage below a directory. `file_system` is empty if it is unknown."""

    directory: str
    file_system: str
    fsync_ms: float
    in_memory: bool


def data_parent(given: str | None) -> str:
    """Return the user's directory, or else a temporary directory that is on a disk if possible."""
    if given:
        return given
    usual = tempfile.gettempdir()
    usable = [each for each in (usual, PERSISTENT_TEMPORARY) if os.access(each, os.W_OK | os.X_OK)]
    return next((each for each in usable if not _is_memory(*_mount_of(each))), usual)


def probe_disk(directory: str) -> Disk:
    """Measure the median fsync after an append of 4 KiB. Raises OSError."""
    times: list[float] = []
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        while len(times) < 3 or (len(times) < SYNCS and sum(times) < PROBE_SECONDS):
            file.write(os.urandom(4096))
            began = time.perf_counter()
            os.fsync(file.fileno())
            times.append(time.perf_counter() - began)
    file_system, device = _mount_of(directory)
    fsync_ms = 1000 * median(times)
    in_memory = _is_memory(file_system, device) or fsync_ms < FSYNC_MS_MIN
    return Disk(directory, file_system, round(fsync_ms, 3), in_memory)


def _is_memory(file_system: str, device: str) -> bool:
    return file_system in MEMORY_FILE_SYSTEMS or device.startswith(MEMORY_DEVICES)


def _mount_of(directory: str) -> tuple[str, str]:
    """Return the type and the device of a directory's file system, or empty strings."""
    with contextlib.suppress(OSError):
        number = os.stat(directory).st_dev
        for line in Path("/proc/self/mountinfo").read_bytes().splitlines():
            if line.split()[2] == b"%d:%d" % (os.major(number), os.minor(number)):
                file_system, device, *_ = os.fsdecode(line.partition(b" - ")[2]).split(" ")
                return file_system, device
    return "", ""
