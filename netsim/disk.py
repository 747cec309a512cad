"""A simulated host's disk: `raftkv.base.host.Disk` with the crash behaviour of a real one.

Owns the files, and which part of them is durable:

- If a process is killed, nothing is lost.
- After a power loss, a file has everything that was synced and a random part of the rest, possibly
  with zeros in a sector. Of the files created, renamed and deleted since the last directory sync, a
  random prefix of these operations remains, as with a journal.
- After a failed sync, the data is readable but never becomes durable, as on Linux.

Faults are attributes of `SimDisk`, which `netsim.faults` sets and resets.
"""

from __future__ import annotations

import errno
import io
import math
import os
import random
from collections.abc import Sequence
from typing import TYPE_CHECKING, BinaryIO

import trio

from netsim.fabric import Fabric
from netsim.life import CURRENT_LIFE, Incarnation, Machine

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

SECTOR = 512


class DiskSettings:
    """The duration of a sync: uniformly distributed between two bounds, in seconds."""

    __slots__ = ("sync_seconds_max", "sync_seconds_min")

    def __init__(self, sync_seconds_min: float = 0.0003, sync_seconds_max: float = 0.002) -> None:
        self.sync_seconds_min = sync_seconds_min
        self.sync_seconds_max = sync_seconds_max


class _Inode:
    """The content of a file, without its name."""

    __slots__ = ("content", "number", "poisoned", "previous", "synced")

    def __init__(self, number: int) -> None:
        self.number = number
        self.content = bytearray()
        self.synced = 0
        # The durable content, if it was truncated or overwritten and that is not synced yet.
        self.previous: bytes | None = None
        self.poisoned = False

    def truncate(self, size: int) -> None:
        if size < self.synced:
            self._keep_previous()
            self.synced = size
        del self.content[size:]

    def overwrite_beginning(self, data: bytes) -> None:
        if self.synced:
            self._keep_previous()
        self.content[: len(data)] = data

    def _keep_previous(self) -> None:
        if self.previous is None:
            self.previous = bytes(self.content[: self.synced])

    def made_durable(self, size: int) -> None:
        """Record a successful sync that began when the file had `size` bytes."""
        if not self.poisoned:
            self.synced = max(self.synced, min(size, len(self.content)))
            self.previous = None

    def lose_power(self, rng: random.Random) -> None:
        """Reduce the content to what survives a power loss."""
        unsynced = len(self.content) - self.synced
        if self.previous is not None and rng.random() < 0.5:
            self.content = bytearray(self.previous)
        elif unsynced and not self.poisoned:
            self._tear(rng, unsynced)
        else:
            del self.content[self.synced :]
        self.synced = len(self.content)
        self.previous = None
        self.poisoned = False

    def _tear(self, rng: random.Random, unsynced: int) -> None:
        kind = rng.randrange(4)
        if kind == 0:
            kept = 0
        elif kind == 1:
            kept = unsynced
        else:
            kept = rng.randrange(unsynced + 1)
        end = self.synced + kept
        del self.content[end:]
        if kind == 3 and kept:
            # The new size was written, but one sector of the data was not.
            start = max(self.synced, (end - 1) // SECTOR * SECTOR)
            self.content[start:end] = bytes(end - start)


class _Reader(io.RawIOBase):
    """Reads an inode's current content, even after the file was renamed or deleted."""

    def __init__(self, inode: _Inode) -> None:
        self._inode = inode
        self._position = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = offset + (0, self._position, len(self._inode.content))[whence]
        return self._position

    def readinto(self, buffer: WriteableBuffer) -> int:
        view = memoryview(buffer)
        data = self._inode.content[self._position : self._position + len(view)]
        view[: len(data)] = data
        self._position += len(data)
        return len(data)


class SimDisk:
    """A directory of a simulated disk. It survives crashes of its machine."""

    def __init__(
        self, fabric: Fabric, machine: Machine, label: str, settings: DiskSettings
    ) -> None:
        self._fabric = fabric
        self._machine = machine
        self._label = label
        self._rng = fabric.random(f"disk {label}")
        self._names: dict[str, _Inode] = {}
        self._durable: dict[str, _Inode] = {}
        # Changes of names since the last directory sync: (name, inode, or None if deleted).
        self._journal: list[list[tuple[str, _Inode | None]]] = []
        self._inodes = 0
        self.settings = settings
        self.limits: list[float] = []
        """Capacities in bytes, of which the smallest applies. An append beyond it writes what fits
        and fails with ENOSPC."""
        self.sync_fails = 0
        """If above 0, every sync fails with EIO."""
        self.slowdown = 0.0
        """Additional seconds per sync."""
        self.hung: trio.Event | None = None
        """If set, syncs wait for this event."""
        self.hangs = 0
        """The number of faults that keep `hung` set."""
        self.syncs = 0
        self.held_up = 0
        """How often a fault has made a sync wait."""
        self.refused = 0
        """How many appends have failed with ENOSPC."""

    # The Disk protocol, for one incarnation of the process

    def opened_by(self, life: Incarnation) -> LifeDisk:
        """The directory as one incarnation of a process uses it."""
        return LifeDisk(self, life)

    def names(self) -> list[str]:
        """The names of the files, sorted."""
        return sorted(self._names)

    def read(self, name: str) -> bytes:
        """The current contents of a file, synced or not. Raises FileNotFoundError."""
        return bytes(self._inode(name).content)

    def open_reading(self, name: str) -> BinaryIO:
        """Open a file, whose later damage a reader also sees. Raises FileNotFoundError."""
        return io.BufferedReader(_Reader(self._inode(name)), SECTOR)

    def _inode(self, name: str) -> _Inode:
        inode = self._names.get(name)
        if inode is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), name)
        return inode

    def open_inode(self, name: str) -> _Inode:
        """The inode of a file, which is created if it does not exist."""
        inode = self._names.get(name)
        if inode is None:
            self._inodes += 1
            inode = _Inode(self._inodes)
            self._change([(name, inode)])
        return inode

    def rename(self, old: str, new: str) -> None:
        """Rename a file, replacing any that has the new name. Raises FileNotFoundError."""
        inode = self._inode(old)
        if old != new:
            self._change([(new, inode), (old, None)])

    def delete(self, name: str) -> None:
        """Delete a file if it exists."""
        if name in self._names:
            self._change([(name, None)])

    def _change(self, changes: list[tuple[str, _Inode | None]]) -> None:
        _apply(self._names, changes)
        self._journal.append(changes)

    def append(self, inode: _Inode, data: bytes | bytearray | memoryview) -> None:
        """Append to a file. If the disk fills up, write what fits and raise OSError (ENOSPC)."""
        room = min(self.limits) - self.used if self.limits else math.inf
        if len(data) > room:
            self.refused += 1
            inode.content += bytes(data)[: max(0, int(room))]
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), self._label)
        inode.content += data

    @property
    def used(self) -> int:
        """Bytes in named files."""
        return sum(len(inode.content) for inode in self._names.values())

    async def sync(self, inode: _Inode | None, life: Incarnation) -> None:
        """Make a file's current contents durable, or the directory's if `inode` is None."""
        size = len(inode.content) if inode is not None else len(self._journal)
        epoch = self._machine.boots
        await self._take_time()
        if not life.kernel_alive or epoch != self._machine.boots:
            raise OSError(errno.EIO, os.strerror(errno.EIO), self._label)
        if self.sync_fails:
            if inode is not None:
                inode.poisoned = True
            self._fabric.note(f"disk {self._label} sync fails")
            raise OSError(errno.EIO, os.strerror(errno.EIO), self._label)
        self.syncs += 1
        if inode is not None:
            inode.made_durable(size)
            self._fabric.note_detail(f"disk {self._label} sync {inode.number} {size}")
        else:
            for changes in self._journal[:size]:
                _apply(self._durable, changes)
            del self._journal[:size]

    async def _take_time(self) -> None:
        low, high = self.settings.sync_seconds_min, self.settings.sync_seconds_max
        self.held_up += self.slowdown > 0
        await self._fabric.sleep(self._rng.uniform(low, high) + self.slowdown)
        while self.hung is not None:
            self.held_up += 1
            await self.hung.wait()

    # Faults

    def lose_power(self) -> None:
        """Simulate power loss: keep all durable data and a random part of the unsynced data."""
        rng = self._rng
        kept = rng.randrange(len(self._journal) + 1) if self._journal else 0
        for changes in self._journal[:kept]:
            _apply(self._durable, changes)
        self._journal.clear()
        self._names = dict(self._durable)
        for inode in self._names.values():
            inode.lose_power(rng)
        state = " ".join(f"{name}:{len(inode.content)}" for name, inode in self._names.items())
        self._fabric.note(f"disk {self._label} after power loss {state}")

    def flip_bit(self, name: str, bit: int | None = None) -> int:
        """Flip a bit of a file, by default a random one. Returns its number from the start."""
        content = self._inode(name).content
        if bit is None:
            bit = self._rng.randrange(len(content) * 8)
        content[bit // 8] ^= 1 << bit % 8
        self._fabric.note(f"disk {self._label} flip {name} {bit}")
        return bit

    def misdirect(self, name: str) -> bool:
        """Overwrite a random sector of a file by another one. False if this changes nothing."""
        content = self._inode(name).content
        sectors = range(0, len(content) - SECTOR + 1, SECTOR)
        if len(sectors) < 2:
            return False
        source, target = self._rng.sample(sectors, 2)
        changed = content[source : source + SECTOR] != content[target : target + SECTOR]
        content[target : target + SECTOR] = content[source : source + SECTOR]
        self._fabric.note(f"disk {self._label} misdirect {name} {source} to {target}")
        return changed

    def wipe(self) -> None:
        """Delete everything, as if the disk was replaced."""
        self._names.clear()
        self._durable.clear()
        self._journal.clear()
        self._fabric.note(f"disk {self._label} wiped")


def _apply(names: dict[str, _Inode], changes: list[tuple[str, _Inode | None]]) -> None:
    for name, inode in changes:
        if inode is None:
            names.pop(name, None)
        else:
            names[name] = inode


class SimFile:
    """An open file that ignores writes once the process that opened it has ended."""

    __slots__ = ("_closed", "_disk", "_inode", "_life")

    def __init__(self, disk: SimDisk, life: Incarnation, inode: _Inode) -> None:
        self._disk = disk
        self._life = life
        self._inode = inode
        self._closed = False

    @property
    def size(self) -> int:
        return len(self._inode.content)

    def append(self, data: bytes | bytearray | memoryview) -> None:
        self._require_open()
        if self._life.alive:
            self._disk.append(self._inode, data)

    def begin_sync(self) -> None:
        """Check that the file is open. The simulated sync itself happens in `sync`."""
        self._require_open()

    async def sync(self) -> None:
        self._require_open()
        await self._disk.sync(self._inode, self._life)

    async def write(self, pieces: Sequence[bytes], beginning: bytes) -> None:
        """Append the pieces, overwrite the first bytes with `beginning`, and sync."""
        self.append(b"".join(pieces))
        if beginning and self._life.alive:
            self._inode.overwrite_beginning(beginning)
        await self.sync()

    def truncate(self, size: int) -> None:
        self._require_open()
        if self._life.alive:
            self._inode.truncate(size)

    def close(self) -> None:
        self._closed = True

    def _require_open(self) -> None:
        if self._closed:
            raise OSError(errno.EBADF, os.strerror(errno.EBADF))


class LifeDisk:
    """A directory as accessed by one incarnation of a process."""

    __slots__ = ("_disk", "_life")

    def __init__(self, disk: SimDisk, life: Incarnation) -> None:
        self._disk = disk
        self._life = life

    @property
    def _writable(self) -> bool:
        current = CURRENT_LIFE.get()
        return self._life.alive and (current is None or current.alive)

    def names(self) -> list[str]:
        return self._disk.names()

    def read(self, name: str) -> bytes:
        return self._disk.read(name)

    def open_append(self, name: str) -> SimFile:
        if not self._writable:
            raise OSError(errno.EIO, os.strerror(errno.EIO), name)
        return SimFile(self._disk, self._life, self._disk.open_inode(name))

    def open_draft(self, name: str) -> SimFile:
        self.delete(name)
        return self.open_append(name)

    def open_reading(self, name: str) -> BinaryIO:
        return self._disk.open_reading(name)

    def read_part(self, name: str, offset: int, size: int) -> bytes:
        with self.open_reading(name) as file:
            file.seek(offset)
            return file.read(size)

    async def replace(self, name: str, data: bytes) -> None:
        temporary = f"{name}.tmp"
        await self.open_draft(temporary).write([data], b"")
        self.rename(temporary, name)
        await self.sync_directory()

    def rename(self, old: str, new: str) -> None:
        if self._writable:
            self._disk.rename(old, new)

    def delete(self, name: str) -> None:
        if self._writable:
            self._disk.delete(name)

    async def sync_directory(self) -> None:
        await self._disk.sync(None, self._life)
