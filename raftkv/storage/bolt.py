"""Reads and writes files of bbolt, the B+tree database of etcd. Pure.

The format is version 2 of bbolt. Files are written with pages of 4 KiB and read with any page size.
A file is a sequence of pages. Pages 0 and 1 hold two copies of the metadata, of which the one with
the higher transaction number is valid. A bucket is a tree of branch and leaf pages, and the buckets
are the entries of the root tree. A node larger than a page continues on the following ones. All
numbers are little-endian.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

from raftkv.errors import SnapshotDamaged

Pair = tuple[bytes, bytes]

PAGE_BYTES: Final = 4096
PAGE: Final = struct.Struct("<QHHI")  # id, kind, number of entries, number of overflow pages
BRANCH, LEAF, META, FREE = 1, 2, 4, 16
LEAF_ENTRY: Final = struct.Struct("<IIII")  # is a bucket, offset of the key, key size, value size
BRANCH_ENTRY: Final = struct.Struct("<IIQ")  # offset of the key, its size, page
BUCKET: Final = struct.Struct("<QQ")  # root page (0: the page follows inline), sequence
ROOT: Final = struct.Struct("<IIIIQQQQQ")
"""magic, version, page size, flags, root page, root sequence, free list, pages, transaction."""
MAGIC: Final = 0xED0CDAED
VERSION: Final = 2
CHECKSUM: Final = struct.Struct("<Q")
FIRST_DATA_PAGE: Final = 3
ENTRIES_MAX: Final = 0xFFFE


def _fnv(data: bytes) -> int:
    """64-bit FNV-1a."""
    found = 0xCBF29CE484222325
    for byte in data:
        found = (found ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return found


# --- writing ------------------------------------------------------------------------------------


def write_bolt(buckets: Mapping[bytes, Sequence[Pair]]) -> bytes:
    """A file with these buckets. The pairs of each must be sorted by key."""
    pages: list[bytes] = []
    head = write_pages(buckets, pages.append)
    return b"".join([head, *pages])


def write_pages(buckets: Mapping[bytes, Iterable[Pair]], write: Callable[[bytes], object]) -> bytes:
    """Write a bbolt file page by page, and return the bytes that must precede those pages."""
    writer = _Writer(write)
    roots = []
    for name in sorted(buckets):
        roots.append((name, BUCKET.pack(writer.tree(buckets[name]), 0)))
    return writer.head(writer.tree(roots, buckets=True))


class _Writer:
    def __init__(self, write: Callable[[bytes], object]) -> None:
        self._write = write
        self._next = FIRST_DATA_PAGE

    def tree(self, pairs: Iterable[Pair], buckets: bool = False) -> int:
        """Write leaf pages, and branch pages up to a single root. Returns the root's page."""
        flag = int(buckets)
        level = [
            (part[0][0] if part else b"", self._leaf(part, flag))
            for part in _parts(pairs, LEAF_ENTRY.size)
        ]
        while len(level) > 1:
            keys = [(key, CHECKSUM.pack(page)) for key, page in level]
            level = [(part[0][0], self._branch(part)) for part in _parts(keys, BRANCH_ENTRY.size)]
        return level[0][1]

    def _leaf(self, pairs: Sequence[Pair], flag: int) -> int:
        place = LEAF_ENTRY.size * len(pairs)
        heads = []
        for key, value in pairs:
            heads.append(LEAF_ENTRY.pack(flag, place, len(key), len(value)))
            place += len(key) + len(value) - LEAF_ENTRY.size
        return self._page(LEAF, heads, [each for pair in pairs for each in pair])

    def _branch(self, keys: Sequence[Pair]) -> int:
        place = BRANCH_ENTRY.size * len(keys)
        heads = []
        for key, page in keys:
            heads.append(BRANCH_ENTRY.pack(place, len(key), *CHECKSUM.unpack(page)))
            place += len(key) - BRANCH_ENTRY.size
        return self._page(BRANCH, heads, [key for key, _ in keys])

    def _page(self, kind: int, heads: list[bytes], bodies: list[bytes]) -> int:
        page = self._next
        content = b"".join(heads) + b"".join(bodies)
        size = PAGE.size + len(content)
        more = (size - 1) // PAGE_BYTES
        filling = bytes((more + 1) * PAGE_BYTES - size)
        self._write(PAGE.pack(page, kind, len(heads), more) + content + filling)
        self._next += more + 1
        return page

    def head(self, root: int) -> bytes:
        metas = []
        for number in (0, 1):
            meta = ROOT.pack(MAGIC, VERSION, PAGE_BYTES, 0, root, 0, 2, self._next, number)
            page = PAGE.pack(number, META, 0, 0) + meta + CHECKSUM.pack(_fnv(meta))
            metas.append(page.ljust(PAGE_BYTES, b"\0"))
        free = PAGE.pack(2, FREE, 0, 0).ljust(PAGE_BYTES, b"\0")
        return b"".join([*metas, free])


def _parts(pairs: Iterable[Pair], head: int) -> Iterator[Sequence[Pair]]:
    """Split pairs into pages. There is at least one page, and each has at least one pair."""
    part: list[Pair] = []
    size = PAGE.size
    for pair in pairs:
        entry = head + len(pair[0]) + len(pair[1])
        if part and (size + entry > PAGE_BYTES or len(part) >= ENTRIES_MAX):
            yield part
            part, size = [], PAGE.size
        part.append(pair)
        size += entry
    yield part


# --- reading ------------------------------------------------------------------------------------


def is_bolt(data: bytes) -> bool:
    start = data[PAGE.size : PAGE.size + 4]
    return start == struct.pack("<I", MAGIC)


def read_bolt(data: bytes) -> dict[bytes, list[Pair]]:
    """The pairs of each bucket, sorted by key. Raises SnapshotDamaged."""
    try:
        return _Reader(data).buckets()
    except (struct.error, IndexError, RecursionError) as error:
        raise SnapshotDamaged(f"the database file is damaged: {error}") from error


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self._page_bytes, self._root = self._newest_root()

    def _newest_root(self) -> tuple[int, int]:
        found = []
        page_bytes = ROOT.unpack_from(self._data, PAGE.size)[2] or PAGE_BYTES
        for page in (0, 1):
            start = page * page_bytes + PAGE.size
            meta = self._data[start : start + ROOT.size]
            magic, version, size, _, root, _, _, _, transaction = ROOT.unpack(meta)
            (checksum,) = CHECKSUM.unpack_from(self._data, start + ROOT.size)
            if magic == MAGIC and version == VERSION and checksum == _fnv(meta):
                found.append((transaction, size, root))
        if not found:
            raise SnapshotDamaged("the database file is damaged: it has no valid root page")
        return max(found)[1:]

    def buckets(self) -> dict[bytes, list[Pair]]:
        return {
            name: list(self._bucket(value))
            for flag, name, value in self._entries(self._root)
            if flag & 1
        }

    def _bucket(self, value: bytes) -> Iterator[Pair]:
        root, _ = BUCKET.unpack_from(value)
        if root:
            entries = self._entries(root)
        else:
            entries = self._page_entries(value[BUCKET.size :], 0)
        for flag, key, found in entries:
            if not flag & 1:
                yield key, found

    def _entries(self, page: int, depth: int = 0) -> Iterator[tuple[int, bytes, bytes]]:
        start = page * self._page_bytes
        _, _, _, more = PAGE.unpack_from(self._data, start)
        content = self._data[start : start + (more + 1) * self._page_bytes]
        return self._page_entries(content, depth)

    def _page_entries(self, page: bytes, depth: int) -> Iterator[tuple[int, bytes, bytes]]:
        _, kind, count, _ = PAGE.unpack_from(page)
        if kind not in (LEAF, BRANCH) or depth > 64:
            raise SnapshotDamaged("the database file is damaged: a page has the wrong type")
        for number in range(count):
            if kind == BRANCH:
                at = PAGE.size + number * BRANCH_ENTRY.size
                yield from self._entries(BRANCH_ENTRY.unpack_from(page, at)[2], depth + 1)
                continue
            at = PAGE.size + number * LEAF_ENTRY.size
            flag, place, key_size, value_size = LEAF_ENTRY.unpack_from(page, at)
            key_end = at + place + key_size
            if key_end + value_size > len(page):
                raise SnapshotDamaged(
                    "the database file is damaged: an entry is longer than its page"
                )
            yield flag, page[at + place : key_end], page[key_end : key_end + value_size]
