"""Writes and reads files that are too large to hold in memory, on real and simulated disks."""

from __future__ import annotations

import contextlib
import io
from collections.abc import AsyncIterable, Callable, Sequence
from typing import BinaryIO, Final, Protocol, runtime_checkable

from raftkv.base.host import Disk
from raftkv.base.kv import thresholds

PIECES_PER_SYNC: Final = 4


class Draft(Protocol):
    """A new file, under a temporary name."""

    async def write(self, pieces: Sequence[bytes], beginning: bytes) -> None:
        """Append the pieces, overwrite the first bytes with `beginning`, and sync.

        Raises OSError.
        """
        ...

    def close(self) -> None: ...


@runtime_checkable
class LargeFiles(Protocol):
    """What a `Disk` should also offer. `Disk` itself is released, and so can gain no methods."""

    def open_draft(self, name: str) -> Draft:
        """Create an empty file, in place of any that has this name. Raises OSError."""
        ...

    def open_reading(self, name: str) -> BinaryIO:
        """Open a file for reading in pieces. Raises FileNotFoundError."""
        ...


def large_files(disk: Disk) -> LargeFiles:
    return disk if isinstance(disk, LargeFiles) else _WholeFiles(disk)


def read_part(disk: Disk, name: str, offset: int, size: int) -> bytes:
    """Read `size` bytes of a file, or fewer at its end. Raises OSError."""
    own: Callable[[str, int, int], bytes] | None = getattr(disk, "read_part", None)
    if own is not None:
        return own(name, offset, size)
    with large_files(disk).open_reading(name) as file:
        file.seek(offset)
        return file.read(size)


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
        with contextlib.closing(large_files(disk).open_draft(temporary)) as draft:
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


class _WholeFiles:
    """Adapts a `Disk` that lacks `LargeFiles`, at the cost of holding each file in memory."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk

    def open_draft(self, name: str) -> Draft:
        return _WholeDraft(self._disk, name)

    def open_reading(self, name: str) -> BinaryIO:
        return io.BytesIO(self._disk.read(name))


class _WholeDraft:
    def __init__(self, disk: Disk, name: str) -> None:
        disk.delete(name)
        self._file = disk.open_append(name)
        self._content = bytearray()

    async def write(self, pieces: Sequence[bytes], beginning: bytes) -> None:
        self._content += b"".join(pieces)
        if beginning:  # A `File` can only be appended to.
            self._content[: len(beginning)] = beginning
            self._file.truncate(0)
        self._file.append(self._content[self._file.size :])
        await self._file.sync()

    def close(self) -> None:
        self._file.close()
