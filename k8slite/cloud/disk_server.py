"""The process behind one disk: it serves the disk's image as a file system of a single file.

Every read, write and flush of the disk's loop device arrives here as a request of FUSE. So this is
where a flush is delayed or held, and where the power goes off, whatever the programs above do.
The disk has a volatile cache: without power it loses the writes since its last flush. So it makes
no difference whether the kernel has written back what nobody synced.
The process ends when the disk is unmounted. If it dies, the disk fails, and nothing waits for it.

It runs as a script, with the standard library only: `disk_server.py FUSE IMAGE CONTROL UNDO`, which
are open file descriptors. The file CONTROL has SETTINGS, which others write, then COUNTERS,
and perhaps FAILING. UNDO is an empty file.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import select
import stat
import struct
import sys
import time
from collections.abc import Sequence

SETTINGS = struct.Struct("<B??5xd")
"""The state of the power, whether faults are over for good, whether flushes hang, and the seconds
that each is delayed. Different processes write them, each from one of these offsets.
"""
IS_OFF, IS_HEALED, FAULTS = range(3)
ON, OFF, READABLE = range(3)
"""The states of the power. A READABLE disk goes on answering, but will lose all that it gets."""
COUNTERS = struct.Struct("<QQ")
"""How many flushes were delayed, and how many were held."""
FAILING, RANGE = struct.Struct("<dQ"), struct.Struct("<QQ")
"""Until when writes fail, on the monotonic clock, and in how many ranges of bytes, which follow."""
FAILING_OFFSET = SETTINGS.size + COUNTERS.size

CLONE_NEWNS, MS_REC, MS_PRIVATE, MNT_DETACH = 0x20000, 0x4000, 1 << 18, 2
PR_SET_IO_FLUSHER, PUNCH_HOLE = 57, 3

# From linux/fuse.h.
GETATTR, OPEN, READ, WRITE, STATFS, FSYNC, INIT, FALLOCATE = 3, 14, 15, 16, 17, 20, 26, 43
UNANSWERED = (2, 36, 42)  # FORGET, INTERRUPT, BATCH_FORGET
REQUEST = struct.Struct("=IIQ24x")
REPLY = struct.Struct("=IiQ")
TRANSFER = struct.Struct("=8xQI20x")
BIG_WRITES, MAX_PAGES, DIRECT_IO = 1 << 5, 1 << 22, 1
PAGE_BYTES, WRITE_BYTES_MAX = 4096, 1 << 20
FOREVER = 1 << 31

COMMIT_BLOCK = bytes.fromhex("c03b399800000002")
"""How the block begins with which ext4 completes a transaction of its journal."""
IDLE_SECONDS = 1.0
HELD_SECONDS = 0.01

_libc = ctypes.CDLL(None, use_errno=True)


def fail_writes(control: str, ranges: Sequence[range], seconds: float = 0.0) -> None:
    """Make the disk with this control file fail writes to exactly these byte ranges."""
    setting = FAILING.pack(time.monotonic() + seconds, len(ranges))
    setting += b"".join(RANGE.pack(each.start, each.stop) for each in ranges)
    with contextlib.suppress(FileNotFoundError), open(control, "r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        os.pwrite(file.fileno(), setting, FAILING_OFFSET)


class Image:
    """An image that can go back to its last flush. `undo` holds what was overwritten since then."""

    def __init__(self, file: int, undo: int) -> None:
        self.file, self._undo = file, undo
        self._undo_bytes = 0
        self._saved: list[tuple[int, int, int | None]] = []
        """The offset and size of each range, and its place in `undo`; None if it had only zeros."""
        self._is_saved = mmap.mmap(-1, os.fstat(file).st_size // PAGE_BYTES + 1)
        """A byte for each page, so that one that is written again and again is saved once."""

    def write(self, data: bytes | memoryview, offset: int) -> int:
        first = offset // PAGE_BYTES
        end = -(-(offset + len(data)) // PAGE_BYTES)
        if self._is_saved.find(b"\0", first, end) >= 0:
            self._save(first * PAGE_BYTES, (end - first) * PAGE_BYTES)
            self._is_saved[first:end] = b"\1" * (end - first)
        return os.pwrite(self.file, data, offset)

    def _save(self, offset: int, size: int) -> None:
        former = os.pread(self.file, size, offset)
        place = None
        if former != bytes(size):
            place = self._undo_bytes
            if os.pwrite(self._undo, former, place) < size:
                raise OSError(errno.ENOSPC, "the machine's disk is full")
            self._undo_bytes += size
        self._saved.append((offset, size, place))

    def discard(self, offset: int, size: int) -> None:
        """Fill a range with zeros, and give its space back. ext4 asks for that only for blocks
        that are free for good, so it need not be undone.
        """
        if _libc.fallocate(self.file, PUNCH_HOLE, ctypes.c_long(offset), ctypes.c_long(size)):
            raise OSError(ctypes.get_errno(), "cannot punch a hole")

    def flush(self) -> None:
        if not self._saved:  # a database that recovers may sync thousands of unchanged files
            return
        os.fdatasync(self.file)
        for offset, size, _ in self._saved:
            first, pages = offset // PAGE_BYTES, size // PAGE_BYTES
            self._is_saved[first : first + pages] = bytes(pages)
        if self._undo_bytes > WRITE_BYTES_MAX:
            os.ftruncate(self._undo, 0)
        self._saved, self._undo_bytes = [], 0

    def lose_cache(self) -> None:
        """Undo the writes since the last flush."""
        for offset, size, place in reversed(self._saved):
            if place is not None:
                os.pwrite(self.file, os.pread(self._undo, size, place), offset)
                continue
            try:
                self.discard(offset, size)
            except OSError:
                os.pwrite(self.file, bytes(size), offset)
        self.flush()


class Server:
    """Answers the requests for one image, one after the other."""

    def __init__(self, fuse: int, image: int, control: int, undo: int | None = None) -> None:
        self._fuse, self._control = fuse, control
        self._image = Image(image, _libc.memfd_create(b"undo", 0) if undo is None else undo)
        self._power = ON
        self._has_committed = False

    def run(self) -> None:
        """Serve until the disk is unmounted or its power goes off."""
        try:
            self._serve()
        finally:
            if self._power != ON:
                self._image.lose_cache()

    def _serve(self) -> None:
        request = memoryview(bytearray(WRITE_BYTES_MAX + PAGE_BYTES))
        while True:
            is_ready = select.select([self._fuse], [], [], IDLE_SECONDS)[0]
            self._settings()
            try:
                if is_ready and os.readv(self._fuse, [request]):
                    self._reply(request)
            except OSError as error:
                if error.errno not in (errno.ENOENT, errno.EAGAIN):  # a request was withdrawn
                    return

    def _settings(self) -> tuple[bool, float]:
        """Return whether flushes hang, and their delay. Exits if the power is off."""
        power, is_healed, hangs, delay = SETTINGS.unpack(os.pread(self._control, SETTINGS.size, 0))
        self._power = power
        if power == OFF:
            sys.exit(0)
        return (False, 0.0) if is_healed or power == READABLE else (hangs, delay)

    def _reply(self, request: memoryview) -> None:
        _, operation, unique = REQUEST.unpack_from(request)
        if operation in UNANSWERED:
            return
        try:
            code = 0
            body = self._answer(operation, request[REQUEST.size :])
        except OSError as error:
            code, body = error.errno or errno.EIO, b""
        os.writev(self._fuse, [REPLY.pack(REPLY.size + len(body), -code, unique), body])

    def _answer(self, operation: int, body: memoryview) -> bytes:
        if operation == READ:
            offset, size = TRANSFER.unpack_from(body)
            return os.pread(self._image.file, size, offset)
        if operation == WRITE:
            offset, size = TRANSFER.unpack_from(body)
            if self._fails(offset, size):
                raise OSError(errno.EIO, "a fault fails this write")
            data = body[TRANSFER.size : TRANSFER.size + size]
            self._has_committed |= data[: len(COMMIT_BLOCK)] == COMMIT_BLOCK
            return struct.pack("=I4x", self._image.write(data, offset))
        if operation == FSYNC:
            self._flush()
            return b""
        if operation == FALLOCATE and self._power == ON:  # or else no block is free for good
            self._image.discard(*struct.unpack_from("=8xQQ", body))
            return b""
        if operation == STATFS:  # a loop device takes the size of its discards from it
            return struct.pack("=40xI4xI28x", PAGE_BYTES, PAGE_BYTES)
        if operation == INIT:
            pages, flags = WRITE_BYTES_MAX // PAGE_BYTES, BIG_WRITES | MAX_PAGES
            return struct.pack("=4I4xI4xH34x", 7, 28, 0, flags, WRITE_BYTES_MAX, pages)
        if operation == GETATTR:
            size = os.fstat(self._image.file).st_size
            mode = stat.S_IFREG | 0o600
            return struct.pack("=Q8xQQ44xII20x", FOREVER, 1, size, mode, 1)
        if operation == OPEN:
            return struct.pack("=QI4x", 0, DIRECT_IO)
        raise OSError(errno.ENOSYS, "not needed for a disk")

    def _fails(self, offset: int, size: int) -> bool:
        fcntl.flock(self._control, fcntl.LOCK_SH)
        try:
            setting = os.pread(self._control, FAILING.size, FAILING_OFFSET)
            until, count = FAILING.unpack(setting.ljust(FAILING.size, b"\0"))
            if until < time.monotonic():
                return False
            ranges = os.pread(self._control, count * RANGE.size, FAILING_OFFSET + FAILING.size)
        finally:
            fcntl.flock(self._control, fcntl.LOCK_UN)
        return any(
            start < offset + size and offset < stop for start, stop in RANGE.iter_unpack(ranges)
        )

    def _flush(self) -> None:
        """Handle a flush request, applying any injected delay or hang.

        ext4 flushes before and after a commit block. Both belong to one sync, so only the first is
        delayed.
        """
        is_second, self._has_committed = self._has_committed, False
        began = time.monotonic()
        hangs, delay = self._settings()
        if hangs or (delay and not is_second):
            delayed, held = COUNTERS.unpack(os.pread(self._control, COUNTERS.size, SETTINGS.size))
            counters = COUNTERS.pack(delayed + bool(delay and not is_second), held + hangs)
            os.pwrite(self._control, counters, SETTINGS.size)
        due = began if is_second else began + delay
        while (left := due - time.monotonic()) > 0 or hangs:
            time.sleep(HELD_SECONDS if hangs else min(left, HELD_SECONDS))
            hangs, delay = self._settings()
        if self._power == ON:
            self._image.flush()


def leave_mounts() -> None:
    """Detach from all mounts.

    The last process in a mount namespace unmounts its file systems on exit, and this one would
    deadlock waiting for its own replies.
    """
    if _libc.unshare(CLONE_NEWNS) or _libc.mount(None, b"/", None, MS_REC | MS_PRIVATE, None):
        sys.exit(f"no mount namespace: {os.strerror(ctypes.get_errno())}")
    _libc.umount2(b"/", MNT_DETACH)  # only in the namespace that was just made private


def become_io_flusher() -> None:
    """Keep the kernel from making this process wait, when memory is short, for writes that only it
    can complete. That needs CAP_SYS_RESOURCE, and the disk also works without it.
    """
    _libc.prctl(PR_SET_IO_FLUSHER, *map(ctypes.c_ulong, (1, 0, 0, 0)))


if __name__ == "__main__":
    leave_mounts()
    become_io_flusher()
    if not os.fork():  # so that nobody has to wait for its end
        os.closerange(0, 3)
        Server(*map(int, sys.argv[1:])).run()
