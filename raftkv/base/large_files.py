"""Writes files that are too large to hold in memory, on real and simulated disks."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterable, Callable
from typing import Final

from raftkv.base.host import Disk
from raftkv.base.kv import thresholds

PIECES_PER_SYNC: Final = 4


async def replace_in_pieces(
    disk: Disk, name: str, pieces: AsyncIterable[bytes], beginning: Callable[[], bytes]
) -> None:
    """Write a file atomically and durably. At the end, `beginning` overwrites the first bytes.

    It syncs as it goes, since one long sync would delay those of a log on the same disk.
    Raises OSError.
    """
    temporary = f"{name}.tmp"
    batch_bytes = PIECES_PER_SYNC * thresholds.current.snapshot_piece_bytes
    try:
        with contextlib.closing(disk.open_draft(temporary)) as draft:
            batch, size = [], 0
            async for piece in pieces:
                batch.append(piece)
                if (size := size + len(piece)) >= batch_bytes:
                    await draft.write(batch, b"")
                    batch, size = [], 0
            await draft.write(batch, beginning())
        disk.rename(temporary, name)
    except BaseException:
        disk.delete(temporary)
        raise
    await disk.sync_directory()
