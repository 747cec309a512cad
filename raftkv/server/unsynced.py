"""A disk that does not sync, for tests and measurements only.

Passes on everything except `File.sync`.
"""

from __future__ import annotations

from typing import BinaryIO

import attrs
import trio

from raftkv.base.host import Disk, Draft, File


@attrs.frozen
class UnsyncedFile:
    file: File

    @property
    def size(self) -> int:
        return self.file.size

    def append(self, data: bytes | bytearray | memoryview) -> None:
        self.file.append(data)

    def begin_sync(self) -> None:
        """Do nothing, since this file is never synced."""

    async def sync(self) -> None:
        """Yield to other tasks without syncing, so proposals still batch as on a real disk.

        Data survives the end of the process, but not of the machine.
        """
        await trio.lowlevel.checkpoint()

    def truncate(self, size: int) -> None:
        self.file.truncate(size)

    def close(self) -> None:
        self.file.close()


@attrs.frozen
class UnsyncedDisk:
    disk: Disk

    def names(self) -> list[str]:
        return self.disk.names()

    def read(self, name: str) -> bytes:
        return self.disk.read(name)

    def read_part(self, name: str, offset: int, size: int) -> bytes:
        return self.disk.read_part(name, offset, size)

    def open_reading(self, name: str) -> BinaryIO:
        return self.disk.open_reading(name)

    def open_draft(self, name: str) -> Draft:
        return self.disk.open_draft(name)

    def open_append(self, name: str) -> File:
        return UnsyncedFile(self.disk.open_append(name))

    async def replace(self, name: str, data: bytes) -> None:
        await self.disk.replace(name, data)

    def rename(self, old: str, new: str) -> None:
        self.disk.rename(old, new)

    def delete(self, name: str) -> None:
        self.disk.delete(name)

    async def sync_directory(self) -> None:
        """Do nothing, since this disk is never synced."""
