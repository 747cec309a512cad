"""A disk whose syncs take longer, for measurements."""

from __future__ import annotations

import attrs
import trio

from raftkv.base.host import Disk, File
from raftkv.server.config import ServerConfig
from raftkv.server.unsynced import UnsyncedDisk, UnsyncedFile


@attrs.frozen
class SlowFile(UnsyncedFile):
    seconds: float

    def begin_sync(self) -> None:
        self.file.begin_sync()

    async def sync(self) -> None:
        await self.file.sync()
        await trio.sleep(self.seconds)


@attrs.frozen
class SlowDisk(UnsyncedDisk):
    """A disk that waits for `seconds` after each real sync."""

    seconds: float

    def open_append(self, name: str) -> File:
        return SlowFile(self.disk.open_append(name), self.seconds)

    async def sync_directory(self) -> None:
        await self.disk.sync_directory()


def log_disk(disk: Disk, config: ServerConfig) -> Disk:
    """The disk for the log, with the syncs that the configuration asks for."""
    disk = disk if config.fsync else UnsyncedDisk(disk)
    return SlowDisk(disk, config.slow_sync_seconds) if config.slow_sync_seconds else disk
