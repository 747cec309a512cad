"""Simulates a full disk: appends to logs fail as if there were no space left."""

from __future__ import annotations

import errno
import os

from raftkv.base.host import Disk, File
from raftkv.base.linux.host import OsDisk, OsHost

__all__ = ["FullableHost"]


class FullableHost(OsHost):
    """`disk_is_full` applies to all disks opened here."""

    disk_is_full: bool = False

    def disk(self, directory: str) -> Disk:
        return _Disk(directory, self)

    def check_room(self) -> None:
        """Raises OSError if the disk is full."""
        if self.disk_is_full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


class _Disk(OsDisk):
    def __init__(self, directory: str, host: FullableHost) -> None:
        super().__init__(directory)
        self._host = host

    def open_append(self, name: str) -> File:
        return _File(super().open_append(name), self._host)

    async def replace(self, name: str, data: bytes) -> None:
        self._host.check_room()
        await super().replace(name, data)


class _File:
    def __init__(self, file: File, host: FullableHost) -> None:
        self._file = file
        self._host = host
        self.begin_sync = file.begin_sync
        self.sync = file.sync
        self.truncate = file.truncate
        self.close = file.close

    @property
    def size(self) -> int:
        return self._file.size

    def append(self, data: bytes | bytearray | memoryview) -> None:
        self._host.check_room()
        self._file.append(data)
