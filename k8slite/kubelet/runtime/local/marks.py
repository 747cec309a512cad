"""Finds the processes of containers by a variable in their environment."""

from __future__ import annotations

from typing import Final

from raftkv.base.linux.processes import process_files

MARK: Final = "K8SLITE_CONTAINER"


def marked(mark: str) -> list[int]:
    """Return the processes whose environment contains a variable that starts with `mark`."""
    start = b"\0" + mark.encode()
    return sorted(pid for pid, data in process_files("environ") if start in b"\0" + data)
