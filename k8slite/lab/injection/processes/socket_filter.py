"""A socket filter that can be changed for all of its sockets at once, including closed ones.

A TCP socket outlives its descriptor: after `close` or the death of its process, the kernel still
has to deliver the remaining data and the FIN. A connection in the accept queue has no descriptor
yet, but inherits its listener's filter. `setsockopt` reaches neither, so an ordinary filter would
keep dropping their packets after the fault is healed.

Sockets therefore get a fixed eBPF program, which tail-calls the current filter through a map. When
the process exits, the kernel empties the map, and all packets pass. The numbers are from
linux/bpf.h and linux/filter.h.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import re
import socket
import struct
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import trio

from raftkv.base.linux.syscalls import syscall

SYS_BPF: Final = {"x86_64": 321, "aarch64": 280}
LINUX_MIN: Final = (5, 11)
"""Older kernels charge programs to RLIMIT_MEMLOCK, which can run out in the middle of a fault."""
SO_DETACH_BPF, SO_ATTACH_BPF = 27, 50
MAP_CREATE, MAP_UPDATE_ELEM, PROG_LOAD = 0, 2, 5
MAP_TYPE_PROG_ARRAY, PROG_TYPE_SOCKET_FILTER, PSEUDO_MAP_FD = 3, 1, 1
GET_PRANDOM_U32, TAIL_CALL = 7, 12

LOAD_WORD, LOAD_HALF, JUMP_EQUAL, JUMP_AT_LEAST, RETURN = 0x20, 0x28, 0x15, 0x35, 0x06
"""The classic BPF opcodes that a filter may use."""
RANDOM: Final = 0x100000000 - 0x1000 + 56
"""The offset from which classic BPF loads a random number."""
ALL: Final = 0xFFFFFFFF
"""The return value that accepts the whole packet."""

LOAD_64, MOVE_32, MOVE_REGISTER, JUMP, CALL, EXIT = 0x18, 0xB4, 0xBF, 0x05, 0x85, 0x95
JUMPS_32: Final = {JUMP_EQUAL: 0x16, JUMP_AT_LEAST: 0x36}


class _Instruction(NamedTuple):
    """An eBPF instruction. `target` and `source` are registers."""

    opcode: int
    value: int = 0
    target: int = 0
    source: int = 0
    offset: int = 0

    def pack(self) -> bytes:
        registers = self.source << 4 | self.target
        return struct.pack("<BBhI", self.opcode, registers, self.offset, self.value)


class SharedFilter:
    """One filter for many sockets. It starts by accepting everything. Methods raise OSError."""

    def __init__(self) -> None:
        linux = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))
        if linux < LINUX_MIN or os.uname().machine not in SYS_BPF:
            raise OSError(errno.ENOSYS, "socket filters need Linux 5.11 on x86-64 or arm64")
        self._map = _bpf(MAP_CREATE, struct.pack("=IIII", MAP_TYPE_PROG_ARRAY, 4, 4, 1))
        try:
            self._dispatcher = _load(_dispatcher(self._map))
        except OSError:
            os.close(self._map)
            raise

    def replace(self, classic: bytes) -> None:
        """Apply this classic BPF program to every socket that has the filter."""
        key = ctypes.c_uint32(0)
        fd = ctypes.c_uint32(_load(_translate(classic)))
        try:
            addresses = ctypes.addressof(key), ctypes.addressof(fd)
            _bpf(MAP_UPDATE_ELEM, struct.pack("=I4xQQ", self._map, *addresses))
        finally:
            os.close(fd.value)

    def attach(self, sock: socket.socket | trio.socket.SocketType) -> None:
        sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_BPF, self._dispatcher)

    def detach(self, sock: socket.socket | trio.socket.SocketType) -> None:
        with contextlib.suppress(FileNotFoundError):  # it had no filter
            sock.setsockopt(socket.SOL_SOCKET, SO_DETACH_BPF, 0)

    def close(self) -> None:
        os.close(self._dispatcher)
        os.close(self._map)


def _dispatcher(map_fd: int) -> Iterator[_Instruction]:
    """Yield a program that runs the map's first program, or accepts the packet if there is none."""
    yield _Instruction(LOAD_64, map_fd, target=2, source=PSEUDO_MAP_FD)
    yield _Instruction(0)  # the upper half of the value
    yield _Instruction(MOVE_32, 0, target=3)
    yield _Instruction(CALL, TAIL_CALL)
    yield _Instruction(MOVE_32, ALL)
    yield _Instruction(EXIT)


def _translate(classic: bytes) -> Iterator[_Instruction]:
    """Translate classic BPF to eBPF. Each instruction becomes two, so jump distances double."""
    yield _Instruction(MOVE_REGISTER, target=6, source=1)  # loads expect the packet in register 6
    for opcode, if_true, if_false, value in struct.iter_unpack("=HBBI", classic):
        if opcode == RETURN:
            yield _Instruction(MOVE_32, value)
            yield _Instruction(EXIT)
        elif opcode in (LOAD_WORD, LOAD_HALF):
            is_random = value == RANDOM
            yield _Instruction(CALL, GET_PRANDOM_U32) if is_random else _Instruction(opcode, value)
            yield _Instruction(JUMP, offset=0)
        else:
            yield _Instruction(JUMPS_32[opcode], value, offset=2 * if_true + 1)
            yield _Instruction(JUMP, offset=2 * if_false)


def _load(instructions: Iterable[_Instruction]) -> int:
    """Load a socket filter into the kernel, and return its descriptor."""
    packed = [each.pack() for each in instructions]
    code = ctypes.create_string_buffer(b"".join(packed))
    no_license = ctypes.create_string_buffer(1)
    addresses = ctypes.addressof(code), ctypes.addressof(no_license)
    return _bpf(PROG_LOAD, struct.pack("=IIQQ", PROG_TYPE_SOCKET_FILTER, len(packed), *addresses))


def _bpf(command: int, attributes: bytes) -> int:
    while True:
        with contextlib.suppress(BlockingIOError):  # a signal has interrupted the verifier
            return syscall(SYS_BPF[os.uname().machine], command, attributes, len(attributes))
