"""Restores a seeded part of the unsynced data after a power loss, as a real disk might.

What a program has not synced is mostly still in the page cache, where no disk sees it. So the files
are copied before the loss, and compared afterwards. Only what a program wrote after its last sync
can differ, so nothing that it has synced is changed.
"""

from __future__ import annotations

import fcntl
import os
import random
import shutil
import stat
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from k8slite.cloud.disk_extents import Extent, data_ranges, extents_of, has_freed_blocks

SECTOR_BYTES: Final = 512
"""What a disk writes whole or not at all."""
CHUNK_BYTES: Final = 1 << 20
FS_IOC_GETVERSION: Final = 0x80087601


class Inode(NamedTuple):
    """A file's identity. ext4 reuses inode numbers, but with a new generation."""

    kind: int
    number: int
    generation: bytes


def inodes_in(directory: Path) -> dict[str, Inode]:
    """Return all entries below a directory by their relative paths, parents first.

    Follows no link.
    """
    found = {}
    for top, directories, files in os.walk(directory):
        for path in (os.path.join(top, name) for name in (*directories, *files)):
            status = os.lstat(path)
            generation = b""
            if stat.S_ISREG(status.st_mode):
                with open(path, "rb") as file:
                    generation = fcntl.ioctl(file, FS_IOC_GETVERSION, bytes(8))
            inode = Inode(stat.S_IFMT(status.st_mode), status.st_ino, generation)
            found[os.path.relpath(path, directory)] = inode
    return dict(sorted(found.items()))


class SavedFile(NamedTuple):
    """A file before the loss: its copy, where it had data, and its blocks."""

    copy: Path
    data: Sequence[range]
    extents: Sequence[Extent]


class Saved(NamedTuple):
    """A directory before the loss."""

    copy: Path
    inodes: dict[str, Inode]
    files: dict[Inode, SavedFile]


def save(directory: Path, copy: Path) -> Saved:
    """Fill `copy`, which has the directory's entries but empty files. Holes are not read."""
    saved = Saved(copy, inodes_in(directory), {})
    for inode, path in _files(saved.inodes).items():
        with open(directory / path, "rb") as file, open(copy / path, "wb") as target:
            fd = file.fileno()
            data = list(data_ranges(fd))
            size = target.truncate(os.fstat(fd).st_size)
            for start, length in _chunks(data, size):
                target.seek(start)
                target.write(os.pread(fd, length, start))
            saved.files[inode] = SavedFile(copy / path, data, extents_of(fd))
    return saved


def _files(inodes: dict[str, Inode]) -> dict[Inode, str]:
    """Return one name for each regular file."""
    return {inode: path for path, inode in inodes.items() if inode.kind == stat.S_IFREG}


def flushed_files(saved: Saved, image: int) -> set[Inode]:
    """Return the files that have a block in the image. Call this before remounting it."""

    def has_data(extent: Extent) -> bool:
        found = next(data_ranges(image, extent.physical), None) if extent.physical else None
        return found is not None and found.start < extent.physical + extent.length

    return {inode for inode, file in saved.files.items() if any(map(has_data, file.extents))}


def keep_part(
    directory: Path, saved: Saved, share: float, seed: str, flushed: Collection[Inode]
) -> int:
    """Restore a fraction of the directory's lost data, and return the bytes restored."""
    former = saved.inodes
    present = inodes_in(directory)
    kept = 0
    # ext4 commits changes of names in their order, which is not known here. So new names are kept
    # all together, and only if they were the only such changes.
    new = {path: inode for path, inode in former.items() if path not in present}
    are_added = present.items() <= former.items() and not set(new.values()) & set(present.values())
    if are_added and random.Random(seed).random() < share:
        _create(directory, saved.copy, new)
        present |= new
    for inode, path in _files(present).items():
        if (before := saved.files.get(inode)) is None:
            continue
        with open(directory / path, "r+b") as file, open(before.copy, "rb") as written:
            # What was written after a truncation went to other blocks, and is undone with it.
            if not has_freed_blocks(extents_of(file.fileno()), before.extents):
                rng = random.Random(os.fsencode(f"{seed}/{path}"))
                # With O_TMPFILE, a file can be synced before it has a name.
                is_whole = path in new and inode in flushed
                kept += keep_sectors(file, written, 1.0 if is_whole else share, rng, before.data)
    return kept


def _create(directory: Path, copy: Path, entries: dict[str, Inode]) -> None:
    """Create entries like those of the copy. Files are empty."""
    created: dict[Inode, Path] = {}
    for name, inode in entries.items():
        source, path = copy / name, directory / name
        status = source.lstat()
        if inode.kind == stat.S_IFDIR:
            path.mkdir()
        elif inode.kind == stat.S_IFLNK:
            path.symlink_to(source.readlink())
        elif inode in created:
            path.hardlink_to(created[inode])
        else:
            os.mknod(path, status.st_mode, status.st_rdev)
            created[inode] = path
        os.lchown(path, status.st_uid, status.st_gid)
        shutil.copystat(source, path, follow_symlinks=False)


def keep_sectors(
    file: BinaryIO,
    written: BinaryIO,
    share: float,
    rng: random.Random,
    data: Sequence[range] | None = None,
) -> int:
    """Restore some of a file's lost sectors from `written`, and return the bytes restored.

    Each overwritten sector is kept with the probability `share`. Of what was appended, a beginning
    is kept, whose mean length is that share. A file that was given a greater length has the old or
    the new one. A file that had been shortened stays as it is. `data` gives the parts of `written`
    that are no holes.
    """
    size, full = (each.seek(0, os.SEEK_END) for each in (file, written))
    if full < size:
        return 0
    if data is None:
        data = [range(full)]
    grew_by_hole = full > size and not any(size in part and part.stop == full for part in data)
    if grew_by_hole or _grew_by_zeros(written, size, full):
        end = full if rng.random() < share else size
    else:
        end = _end_of_torn_append(size, full, share, rng)
    kept = 0
    for offset, sector in _differences(file, written, _chunks(data, end)):
        is_appended = offset + len(sector) > size and not grew_by_hole
        if is_appended or rng.random() < share:
            file.seek(offset)
            kept += file.write(sector)
    if end > size:
        file.truncate(end)
    return kept


def _grew_by_zeros(written: BinaryIO, size: int, full: int) -> bool:
    """Return whether the new part ends with zeros.

    Within a block, a greater length leaves no hole.
    """
    written.seek(max(size, full - SECTOR_BYTES))
    return not any(written.read())


def _end_of_torn_append(size: int, full: int, share: float, rng: random.Random) -> int:
    if share == 1:
        return full
    end = size + (full - size) * rng.random() ** (1 / share - 1)
    rounded = int(end / SECTOR_BYTES + rng.random()) * SECTOR_BYTES
    return min(max(rounded, size), full)


def _chunks(data: Iterable[range], end: int) -> Iterator[tuple[int, int]]:
    """Yield the offsets and lengths with which to read the data before `end`."""
    for part in data:
        stop = min(part.stop, end)
        for start in range(part.start, stop, CHUNK_BYTES):
            yield start, min(CHUNK_BYTES, stop - start)


def _differences(
    file: BinaryIO, written: BinaryIO, chunks: Iterable[tuple[int, int]]
) -> Iterator[tuple[int, bytes]]:
    """Yield the sectors of these chunks of `written` that the file lacks."""
    for start, length in chunks:
        for each in (file, written):
            each.seek(start)
        new = written.read(length)
        old = file.read(len(new)).ljust(len(new), b"\0")
        for at in range(0, len(new), SECTOR_BYTES) if new != old else ():
            if (sector := new[at : at + SECTOR_BYTES]) != old[at : at + SECTOR_BYTES]:
                yield start + at, sector
