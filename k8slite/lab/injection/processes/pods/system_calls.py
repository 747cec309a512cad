"""Reads and changes the system call of a thread that ptrace has stopped, on x86-64 and arm64.

All functions raise OSError if the thread was killed meanwhile. Standard library only.
"""

from __future__ import annotations

import ctypes
import os
import struct
from collections.abc import Sequence
from typing import Final, NamedTuple

from k8slite.lab.injection.processes.pods.clock_threads import RED_ZONE_BYTES, ptrace

# From linux/ptrace.h, linux/elf.h and linux/audit.h.
GETREGSET, SETREGSET, GET_SYSCALL_INFO = 0x4204, 0x4205, 0x420E
NT_PRSTATUS: Final = 1
INFO_ENTRY: Final = 1
INFO: Final = struct.Struct("=B3xI16x7q")
PATH_BYTES_MAX: Final = 4096
ADDRESS_MASK: Final = (1 << 56) - 1
"""arm64 allows a tag in the top byte of a pointer."""

NUMBERS: Final[dict[str, tuple[int, int | None]]] = {
    "open": (2, None), "creat": (85, None), "openat": (257, 56), "openat2": (437, 437),
    "mkdir": (83, None), "mkdirat": (258, 34), "link": (86, None), "linkat": (265, 37),
    "symlink": (88, None), "symlinkat": (266, 36),
    "write": (1, 64), "pwrite64": (18, 68), "writev": (20, 66), "pwritev": (296, 70),
    "pwritev2": (328, 287), "sendfile": (40, 71), "splice": (275, 76),
    "copy_file_range": (326, 285),
    "fsync": (74, 82), "fdatasync": (75, 83), "syncfs": (306, 267), "msync": (26, 227),
    "truncate": (76, 45), "ftruncate": (77, 46), "fallocate": (285, 47),
    "rename": (82, None), "renameat": (264, 38), "renameat2": (316, 276),
    "unlink": (87, None), "rmdir": (84, None), "unlinkat": (263, 35),
    "read": (0, 63), "pread64": (17, 67), "readv": (19, 65), "preadv": (295, 69),
    "preadv2": (327, 286), "mknod": (133, None), "mknodat": (259, 33),
    "chmod": (90, None), "fchmod": (91, 52), "fchmodat": (268, 53), "fchmodat2": (452, 452),
    "chown": (92, None), "fchown": (93, 55), "lchown": (94, None), "fchownat": (260, 54),
    "utime": (132, None), "utimes": (235, None), "utimensat": (280, 88),
    "mmap": (9, 222), "io_uring_enter": (426, 426), "io_submit": (209, 2),
    "epoll_wait": (232, None), "epoll_pwait": (281, 22), "epoll_pwait2": (441, 441),
    "rt_sigtimedwait": (128, 137), "semop": (65, 193), "semtimedop": (220, 192),
    "io_getevents": (208, 4), "accept": (43, 202), "accept4": (288, 242),
    "recvfrom": (45, 207), "recvmsg": (47, 212), "sendto": (44, 206), "sendmsg": (46, 211),
}  # fmt: skip
"""The calls that the tracer looks at, with their numbers on x86-64 and on arm64."""


class Architecture(NamedTuple):
    """A CPU architecture's syscall convention, as indexes into its general-purpose registers."""

    audit: int
    column: int
    """Its position in the values of NUMBERS."""
    registers: int
    arguments: tuple[int, ...]
    result: int
    stack: int
    number: int | None
    """None if the number of the call is in a register set of its own."""


X86_64: Final = Architecture(
    0xC000003E, 0, 27, (14, 13, 12, 7, 9, 8), result=10, stack=19, number=15
)
ARM64: Final = Architecture(0xC00000B7, 1, 34, (0, 1, 2, 3, 4, 5), result=0, stack=31, number=None)
OURS: Final = ARM64 if os.uname().machine == "aarch64" else X86_64
NAMES: Final = {numbers[OURS.column]: name for name, numbers in NUMBERS.items()}
FOREIGN: Final = "32-bit"
"""The name of all calls of a 32-bit program, which have other numbers."""


class Entry(NamedTuple):
    """A call that is about to begin. Its name is empty unless it is one of NUMBERS."""

    name: str
    arguments: Sequence[int]


_info = ctypes.create_string_buffer(INFO.size)


def entry_or_result(tid: int) -> Entry | int:
    """Read the syscall at an entry stop, or its result (or -errno) at an exit stop."""
    ptrace(GET_SYSCALL_INFO, tid, _info, INFO.size)
    operation, audit, value, *arguments = INFO.unpack(_info)
    if operation != INFO_ENTRY:
        return int(value)
    return Entry(NAMES.get(value, "") if audit == OURS.audit else FOREIGN, arguments)


def last_call(tid: int) -> tuple[Entry, int] | None:
    """Read the syscall that a thread is leaving, and its result, at a non-syscall stop.

    None on arm64, whose kernel has forgotten the call by then.
    """
    if OURS.number is None:
        return None
    values = _registers(tid)
    arguments = [values[index] for index in OURS.arguments]
    return Entry(NAMES.get(values[OURS.number], ""), arguments), values[OURS.result]


def spoil(tid: int, position: int) -> None:
    """Invalidate a descriptor or address argument at syscall entry, so the call has no effect.

    The number -1 would skip it too, but a seccomp filter may kill a program for an unknown call.
    `restore_arguments` must follow at its end.
    """
    _change(tid, {OURS.arguments[position]: -1})


def replace(tid: int, entry: Entry) -> None:
    """Replace a syscall's arguments at entry. Call `restore_arguments` when it exits."""
    _change(tid, dict(zip(OURS.arguments, entry.arguments, strict=True)))


def put_on_stack(tid: int, data: bytes) -> int:
    """Write a few bytes to unused stack space at syscall entry, and return their address."""
    address: int = _registers(tid)[OURS.stack] - RED_ZONE_BYTES - len(data)
    with open(f"/proc/{tid}/mem", "r+b", buffering=0) as memory:
        os.pwrite(memory.fileno(), data, address & ADDRESS_MASK)
    return address


def restore_arguments(tid: int, entry: Entry) -> None:
    """Restore a syscall's arguments at exit, since the program may rely on those registers."""
    changes = dict(zip(OURS.arguments, entry.arguments, strict=True))
    changes.pop(OURS.result, None)
    _change(tid, changes)


def set_result(tid: int, result: int) -> None:
    """Replace a syscall's return value at exit."""
    _change(tid, {OURS.result: result})


def read_memory(tid: int, address: int, size: int) -> bytes:
    """Bytes of a thread's memory; fewer than `size` if its mapping ends before."""
    memory = os.open(f"/proc/{tid}/mem", os.O_RDONLY)
    try:
        return os.pread(memory, size, address & ADDRESS_MASK)
    finally:
        os.close(memory)


def read_words(tid: int, address: int, count: int) -> tuple[int, ...]:
    """Read `count` 64-bit integers from a thread's memory."""
    data = read_memory(tid, address, 8 * count)
    return struct.unpack(f"={count}q", data.ljust(8 * count, b"\0"))


def read_text(tid: int, address: int) -> str:
    return os.fsdecode(read_memory(tid, address, PATH_BYTES_MAX).partition(b"\0")[0])


def _registers(tid: int) -> ctypes.Array[ctypes.c_long]:
    values = (ctypes.c_long * OURS.registers)()
    _transfer(GETREGSET, tid, NT_PRSTATUS, values)
    return values


def _change(tid: int, changes: dict[int, int]) -> None:
    values = _registers(tid)
    for index, value in changes.items():
        values[index] = value
    _transfer(SETREGSET, tid, NT_PRSTATUS, values)


def _transfer(
    request: int, tid: int, register_set: int, values: ctypes.Array[ctypes.c_long]
) -> None:
    vector = (ctypes.c_size_t * 2)(ctypes.addressof(values), ctypes.sizeof(values))
    ptrace(request, tid, vector, register_set)
