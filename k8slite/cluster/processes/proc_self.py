"""Changes what /proc shows of a forked process, which would otherwise look like its parent.

The kernel reads `cmdline` and `environ` from the memory in which `exec` put them. So a new value
is written over the old one, and cannot be longer.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
from pathlib import Path
from typing import Final

ADDRESS_FIELDS: Final = {"cmdline": 48, "environ": 50}
"""The fields of /proc/self/stat with each area's start; see proc_pid_stat(5)."""


def set_title(process: str, cluster: str) -> None:
    """Name this process in `ps`, if the kernel allows it."""
    title = f"k8slite: {process} [{cluster}]".encode()
    with contextlib.suppress(OSError):
        room = len(_read("cmdline"))
        _overwrite("cmdline", 0, title[: room - 1].ljust(room, b"\0"))


def set_variable(name: str, value: str) -> None:
    """Replace a variable of the original environment by one that is no longer. Raises OSError."""
    prefix = os.fsencode(f"{name}=")
    entry = prefix + os.fsencode(value)
    offset = 0
    for old in _read("environ").split(b"\0"):
        if old.startswith(prefix) and len(old) >= len(entry):
            _overwrite("environ", offset, entry.ljust(len(old), b"\0"))
            return
        offset += len(old) + 1
    raise OSError(f"the environment has no room for {name}")


def _read(area: str) -> bytes:
    return Path("/proc/self", area).read_bytes()


def _overwrite(area: str, offset: int, data: bytes) -> None:
    # The second field is the name, in parentheses. It may contain spaces.
    from_third = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
    start, end = map(int, [*from_third[ADDRESS_FIELDS[area] - 3 :], b"0", b"0"][:2])
    if not start or start + offset + len(data) > end:
        raise OSError(f"the kernel does not say where /proc/self/{area} is")
    ctypes.memmove(start + offset, data, len(data))
