"""Shifts the wall clock of one process, by redirecting functions of its vDSO.

The vDSO is the library that the kernel maps into every process. The C library and Go's runtime read
clocks through it. A write through `/proc/PID/mem` gives the process a private copy of the page, so
no other process is affected. Children inherit the copy, and `exec` discards it.

The new code lies at the unused end of the vDSO, behind an offset and the time at which that offset
expires. So a clock returns by itself if nobody renews it. Standard library only.
"""

from __future__ import annotations

import ctypes
import errno
import functools
import os
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from k8slite.lab.injection.processes.pods import vdso_arm64
from raftkv.base.linux.exiting import exiting_as_gone

IS_ARM64: Final = os.uname().machine == "aarch64"
LEASE_SECONDS: Final = 5
SETTINGS: Final = struct.Struct("<qq")
"""The offset in nanoseconds, and the second of the machine's clock at which it expires."""

# This is the code for x86-64. The addresses in the comments count from the start of SETTINGS.
CODE: Final = bytes.fromhex(
    # 0x10 clock_gettime(edi: clock, rsi: timespec)
    "b8e4000000 0f05"  # mov eax, SYS_clock_gettime; syscall
    "41b801000000"  # mov r8d, 1
    "85ff 741c"  # test edi, edi; jz shift              CLOCK_REALTIME
    "83ff05 7417 c3"  # cmp edi, 5; jz shift; ret       CLOCK_REALTIME_COARSE
    # 0x27 gettimeofday(rdi: timeval or null, rsi: timezone)
    "b860000000 0f05"  # mov eax, SYS_gettimeofday; syscall
    "41b8e8030000"  # mov r8d, 1000
    "4889fe 4885f6 7501 c3"  # mov rsi, rdi; test rsi, rsi; jnz shift; ret
    # 0x3d shift(eax: error, rsi: seconds and fraction, r8: nanoseconds in a unit of the fraction)
    "85c0 753c"  # test eax, eax; jnz done
    "488b0e 483b0dbdffffff 7d30"  # mov rcx, [rsi]; cmp rcx, [expiry]; jge done
    "4869c900ca9a3b"  # imul rcx, 1000000000
    "488b4608 49f7e0 4801c8"  # mov rax, [rsi+8]; mul r8; add rax, rcx
    "4803059bffffff"  # add rax, [offset]
    "b900ca9a3b 48f7f1 488906"  # mov ecx, 1000000000; div rcx; mov [rsi], rax
    "89d0 31d2 41f7f0 48894608"  # mov eax, edx; xor edx, edx; div r8d; mov [rsi+8], rax
    "31c0 c3"  # xor eax, eax; done: ret
    # 0x7e time(rdi: result or null)
    "57 4883ec10 4889e6"  # push rdi; sub rsp, 16; mov rsi, rsp
    "31ff e883ffffff"  # xor edi, edi; call clock_gettime
    "58 5f 5f"  # pop rax; pop rdi; pop rdi
    "4885ff 7403 488907 c3"  # test rdi, rdi; jz +3; mov [rdi], rax; ret
    # 0x99 probe(rsp: two timespecs, then PROBE_SAVES; rdx: the vDSO's clock_gettime)
    "31ff 4889e6 b8e4000000 0f05"  # xor edi, edi; mov rsi, rsp; mov eax, SYS_clock_gettime; syscall
    "4883c610 ffd2"  # add rsi, 16; call rdx
    "b900000004"  # mov ecx, 1 << 26
    # 0xb0: wait a second or so for the tracer. Without one, go back to the program.
    "f390 e2fc"  # pause; loop 0xb0
    "4883c420"  # add rsp, 32
    "58 59 5a 5e 5f 4158 415b 9d"  # pop rax, rcx, rdx, rsi, rdi, r8, r11; popf
    "c28000"  # ret 128
)
REPLACEMENTS: Final = {
    b"__vdso_clock_gettime": 0x10,
    b"__vdso_gettimeofday": 0x27,
    b"__vdso_time": 0x7E,
}
PROBE, PROBE_DONE = 0x99, 0xB0
PROBE_SAVES: Final = ("rax", "rcx", "rdx", "rsi", "rdi", "r8", "r11", "eflags", "rip")
JUMP: Final = struct.Struct("<Bi")
RESERVED_BYTES: Final = 256

AT_SYSINFO_EHDR, PT_LOAD, SHT_DYNSYM, JMP_REL32 = 33, 1, 11, 0xE9


class Layout(NamedTuple):
    """The kernel's vDSO, which is the same in all 64-bit processes."""

    image: bytes
    entries: dict[int, int]
    """The offset of each function's replacement, by the function's own. clock_gettime is first."""

    @property
    def settings(self) -> int:
        return len(self.image) - RESERVED_BYTES


@functools.cache
def layout() -> Layout:
    """The layout, from this process's own vDSO. Raises OSError with words for the user."""
    if (machine := os.uname().machine) not in ("x86_64", "aarch64"):
        raise OSError(f"it needs the architecture x86_64 or aarch64, not {machine}")
    with open("/proc/self/maps") as maps:
        span = next((line.split()[0] for line in maps if line.endswith(" [vdso]\n")), None)
    if span is None:
        raise OSError("this kernel gives programs no vDSO")
    start, end = (int(each, 16) for each in span.split("-"))
    image = ctypes.string_at(start, end - start)
    symbols = dict(_symbols(image))
    settings = len(image) - RESERVED_BYTES
    replacements = vdso_arm64.REPLACEMENTS if IS_ARM64 else REPLACEMENTS
    if _loaded_bytes(image) > settings or not replacements.keys() <= symbols.keys():
        raise OSError("the vDSO of this kernel has an unknown layout")
    return Layout(image, {symbols[name]: settings + at for name, at in replacements.items()})


def _loaded_bytes(image: bytes) -> int:
    table, size, count = struct.unpack_from("<32xQ14xHH", image)
    segments = (struct.unpack_from("<I4xQ16xQ", image, table + n * size) for n in range(count))
    return max(int(start + length) for kind, start, length in segments if kind == PT_LOAD)


def _symbols(image: bytes) -> Iterator[tuple[bytes, int]]:
    table, size, count = struct.unpack_from("<40xQ10xHH", image)
    sections = [struct.unpack_from("<4xI16xQQI", image, table + n * size) for n in range(count)]
    for kind, start, length, link in sections:
        if kind == SHT_DYNSYM:
            for name, value in struct.iter_unpack("<I4xQ8x", image[start : start + length]):
                yield image[sections[link][1] + name :].partition(b"\0")[0], value


class Vdso:
    """The vDSO of another process, at `address` in its open `memory`. Methods raise OSError."""

    def __init__(self, memory: int, address: int) -> None:
        self.memory, self.address = memory, address

    @property
    def settings(self) -> int:
        return self.address + layout().settings

    @property
    def clock_gettime(self) -> int:
        return self.address + next(iter(layout().entries))

    def is_redirected(self) -> bool:
        return all(self._read(entry, len(jump)) == jump for entry, jump in _jumps().items())

    def unsafe_addresses(self) -> set[int]:
        """List the addresses inside the jumps from `redirect`, where no thread may resume."""
        return {self.address + at + n for at, jump in _jumps().items() for n in range(1, len(jump))}

    def offset(self) -> int:
        """The offset that the process's own memory has in effect, in nanoseconds."""
        settings = self._read(layout().settings, SETTINGS.size).ljust(SETTINGS.size, b"\0")
        offset, expiry = SETTINGS.unpack(settings)
        return offset if self.is_redirected() and time.time() < expiry else 0

    def set_offset(self, nanoseconds: int) -> None:
        """Set the offset for the next LEASE_SECONDS. The process may be running."""
        expiry = int(time.time()) + LEASE_SECONDS if nanoseconds else 0
        self._write(layout().settings, SETTINGS.pack(nanoseconds, expiry))

    def redirect(self) -> None:
        """Make the functions apply the offset. No thread may be running."""
        self._write(layout().settings + SETTINGS.size, vdso_arm64.CODE if IS_ARM64 else CODE)
        for entry, jump in _jumps().items():
            self._write(entry, jump)

    def restore(self) -> None:
        """Undo `redirect` while all threads are stopped. The code stays for threads still in it."""
        for entry, jump in _jumps().items():
            self._write(entry, layout().image[entry : entry + len(jump)])

    def _read(self, offset: int, size: int) -> bytes:
        return os.pread(self.memory, size, self.address + offset)

    def _write(self, offset: int, data: bytes) -> None:
        if os.pwrite(self.memory, data, self.address + offset) < len(data):
            raise ProcessLookupError(errno.ESRCH, "the program has ended")


def _jumps() -> dict[int, bytes]:
    image, entries = layout()
    if IS_ARM64:
        return dict(vdso_arm64.jump(image, at, to) for at, to in entries.items())
    return {at: JUMP.pack(JMP_REL32, to - at - JUMP.size) for at, to in entries.items()}


@contextmanager
def open_vdso(tid: int) -> Iterator[Vdso | None]:
    """The vDSO of a thread's process; None if it has another, as 32-bit programs do.

    Raises OSError. The memory is opened first: after an `exec`, writes to it reach nothing.
    """
    with exiting_as_gone(tid), open(f"/proc/{tid}/mem", "r+b", buffering=0) as file:
        with open(f"/proc/{tid}/auxv", "rb") as vector:
            words = vector.read()
        pairs = struct.iter_unpack("<QQ", words[: len(words) // 16 * 16])
        address = dict(pairs).get(AT_SYSINFO_EHDR, 0)
        head = layout().image[:RESERVED_BYTES]
        try:
            is_known = address and os.pread(file.fileno(), len(head), address) == head
        except (OSError, OverflowError):  # the program has moved it
            is_known = False
        yield Vdso(file.fileno(), address) if is_known else None
