"""The file `data-lost`, which marks the directory of a member that has lost acknowledged data.

Such a member has a valid log, and learns of the loss only from its peers. It must still know after
a restart, when they may be down: two such members of three could elect each other.

The file holds the reason as text. Only its existence matters.
"""

from __future__ import annotations

from typing import Final

from raftkv.base.host import Disk

FILE: Final = "data-lost"


def recorded_loss(disk: Disk) -> str:
    """Why this member's data is lost; empty if it is not."""
    if FILE not in disk.names():
        return ""
    return disk.read(FILE).decode(errors="replace").strip() or "this member has lost its data"


async def record_loss(disk: Disk, reason: str) -> None:
    await disk.replace(FILE, f"{reason}\n".encode())
