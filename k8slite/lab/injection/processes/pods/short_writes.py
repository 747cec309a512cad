"""Turns a stopped thread's write into a short write. Standard library only.

Only its length changes. It stays the same system call, so its flags keep their meaning.
"""

from __future__ import annotations

import fcntl
import os
import stat
import struct
import termios
from typing import Final

from k8slite.lab.injection.processes.pods.system_calls import Entry, put_on_stack, read_words
from k8slite.lab.injection.processes.pods.traced_files import descriptor, link_of

BLOCK_BYTES: Final = 4096
VECTORS_MAX: Final = 1024
RWF_ATOMIC: Final = 0x40
LENGTHS: Final = {"write": 2, "pwrite64": 2, "sendfile": 3, "splice": 4, "copy_file_range": 4}
"""The position of the number of bytes, for the writes that have no vector."""
SOURCES: Final = {"sendfile": 1, "splice": 0, "copy_file_range": 0}
"""The position of the descriptor that a call copies from. The address of its offset follows."""


def halved(tid: int, entry: Entry, fd: int) -> Entry | None:
    """A write to `fd` of about the first half of this one's bytes. Raises OSError.

    None if no kernel would cut this write.
    """
    name = entry.name
    arguments = list(entry.arguments)
    if name == "io_submit" or (name == "pwritev2" and arguments[5] & RWF_ATOMIC):
        return None
    unit = BLOCK_BYTES if descriptor(tid, fd).flags & os.O_DIRECT else 1
    if name not in LENGTHS:
        return _with_shorter_vector(tid, entry, unit)
    length = arguments[LENGTHS[name]] % (1 << 64)
    if name in SOURCES:
        length = min(length, _available(tid, *arguments[SOURCES[name] : SOURCES[name] + 2]))
    arguments[LENGTHS[name]] = half = _half(length, unit)
    return Entry(name, arguments) if half > 0 else None


def _half(length: int, unit: int) -> int:
    return length // 2 // unit * unit


def _with_shorter_vector(tid: int, entry: Entry, unit: int) -> Entry | None:
    fd, vector, count, *rest = entry.arguments
    words = read_words(tid, vector, 2 * count) if 0 < count <= VECTORS_MAX else ()
    addresses, lengths = words[::2], words[1::2]
    filled = [index for index, length in enumerate(lengths) if length]
    if not filled:
        return None
    middle = filled[len(filled) // 2]
    if len(filled) > 1 and sum(lengths[:middle]) % unit == 0:
        return Entry(entry.name, [fd, vector, middle, *rest])
    if (half := _half(lengths[filled[0]], unit)) <= 0:
        return None
    # Other threads may be using the program's vector, so the call gets one of its own.
    own = put_on_stack(tid, struct.pack("=2q", addresses[filled[0]], half))
    return Entry(entry.name, [fd, own, 1, *rest])


def _available(tid: int, fd: int, offset_address: int) -> int:
    """How many bytes a call can copy from a file or a pipe. Programs often ask for far more."""
    status = os.stat(link_of(tid, fd))
    if stat.S_ISFIFO(status.st_mode):
        pipe = os.open(link_of(tid, fd), os.O_RDONLY | os.O_NONBLOCK)
        try:
            return int(struct.unpack("i", fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)))[0])
        finally:
            os.close(pipe)
    if offset_address:
        return status.st_size - read_words(tid, offset_address, 1)[0]
    return status.st_size - descriptor(tid, fd).position
