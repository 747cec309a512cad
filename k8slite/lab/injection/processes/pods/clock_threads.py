"""Holds and resumes the threads of other processes with ptrace, and reads the clock in one.

A stop for a signal is only looked at, never consumed. So if the tracer dies at any moment, the
kernel resumes each thread and delivers the signal that it was stopped for. Standard library only.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import struct
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from k8slite.lab.injection.processes.pods.vdso import (
    IS_ARM64,
    PROBE,
    PROBE_DONE,
    PROBE_SAVES,
    Vdso,
    layout,
)
from raftkv.base.linux.exiting import exiting_as_gone, is_exiting
from raftkv.base.linux.syscalls import checked, libc

# From linux/ptrace.h.
CONT, GETREGS, SETREGS, DETACH, SYSCALL = 7, 12, 13, 17, 24
GETEVENTMSG, SEIZE, INTERRUPT, LISTEN = 0x4201, 0x4206, 0x4207, 0x4208
EVENT_FORK, EVENT_VFORK, EVENT_CLONE, EVENT_EXEC, EVENT_STOP = 1, 2, 3, 4, 128
BIRTHS: Final = (EVENT_FORK, EVENT_VFORK, EVENT_CLONE)
TRACESYSGOOD, CALL_TRAP = 1, signal.SIGTRAP | 0x80
OPTIONS: Final = TRACESYSGOOD | sum(1 << event for event in (*BIRTHS, EVENT_EXEC))
WAIT_FLAGS: Final = os.WEXITED | os.WSTOPPED | os.WNOHANG | os.WNOWAIT | 0x40000000  # __WALL
CONSUMING_FLAGS: Final = WAIT_FLAGS & ~(os.WNOWAIT | os.WEXITED)

REGISTERS: Final = (
    "r15", "r14", "r13", "r12", "rbp", "rbx", "r11", "r10", "r9", "r8", "rax", "rcx", "rdx", "rsi",
    "rdi", "orig_rax", "rip", "cs", "eflags", "rsp", "ss", "fs_base", "gs_base", "ds", "es", "fs",
    "gs",
)  # fmt: skip
RESTARTED: Final = (-512, -513, -514)
"""The results of a system call that the kernel is going to repeat."""
RESUMED, SYS_RESTART_SYSCALL, SYSCALL_BYTES = -516, 219, 2
RED_ZONE_BYTES: Final = 128
READINGS: Final = struct.Struct("<4q")
SIGNAL_FRAME_BYTES: Final = 16 << 10
CRASHES: Final = (signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGFPE, signal.SIGTRAP)

STOP_SECONDS: Final = 1.0
POLL_SECONDS: Final = 0.0002
STEPS_MAX: Final = 50


class Stop(NamedTuple):
    """Why a thread waits for its tracer. Without an event, it is about to get the signal."""

    tid: int
    event: int = 0
    signal: int = 0

    @property
    def is_exit(self) -> bool:
        return not self.signal

    @property
    def is_at_call(self) -> bool:
        """Whether the thread is about to begin a system call, or has just finished one."""
        return self.signal == CALL_TRAP

    @property
    def is_interruption(self) -> bool:
        """Whether the tracer's `interrupt` has caused this stop, and not a SIGSTOP."""
        return self.event == EVENT_STOP and self.signal == signal.SIGTRAP


class Position(NamedTuple):
    """The point at which a stopped thread will resume."""

    is_in_system_call: bool
    stack: int
    address: int


def ptrace(request: int, tid: int, data: object = 0, address: int = 0) -> None:
    checked(libc.ptrace(request, tid, address, data))


def status_of(tid: int) -> dict[str, str]:
    """The fields of `/proc/TID/status`. Raises OSError."""
    with open(f"/proc/{tid}/status", errors="replace") as file:
        return {name: value.strip() for name, _, value in (line.partition(":") for line in file)}


def mount_namespace_of(tid: int) -> str:
    with exiting_as_gone(tid):
        return os.readlink(f"/proc/{tid}/ns/mnt")


def is_traced(pid: int) -> bool:
    """Whether this process traces a thread of that one."""
    tids = []
    with contextlib.suppress(OSError):
        tids = threads_of(pid)
    for tid in tids:
        with contextlib.suppress(OSError):
            if int(status_of(tid)["TracerPid"]) == os.getpid():
                return True
    return False


def threads_of(pid: int) -> list[int]:
    """The threads of a process. Its first may have ended before the others. Raises OSError."""
    tids = [int(name) for name in os.listdir(f"/proc/{pid}/task")]
    return [tid for tid in tids if tid != pid or status_of(pid)["State"][0] not in "ZX"]


def seize(pid: int) -> None:
    """Trace all threads of a process, and from now on all that they create. Raises OSError."""
    seized = set[int]()
    while tids := set(threads_of(pid)) - seized:
        seized |= tids
        for tid in tids:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                _seize_thread(tid)


def _seize_thread(tid: int) -> None:
    try:
        ptrace(SEIZE, tid, OPTIONS)
    except PermissionError:
        tracer = int(status_of(tid)["TracerPid"])
        if tracer != os.getpid() and not is_exiting(tid):
            if tracer:
                raise BlockingIOError(f"the process {tracer} traces it already") from None
            raise


def next_stop(tid: int = 0) -> Stop | None:
    """The stop or exit of this thread, or of any, if there is one. It lasts until `resume`."""
    try:
        found = os.waitid(os.P_PID if tid else os.P_ALL, tid, WAIT_FLAGS)
    except ChildProcessError:
        return Stop(tid) if tid else None
    if found is None:
        return None
    is_stop = found.si_code == os.CLD_TRAPPED
    return Stop(found.si_pid, *divmod(found.si_status if is_stop else 0, 256))


def consume(stop: Stop) -> None:
    """Keep `next_stop` from returning a stop without a signal again. The thread stays stopped."""
    try:  # noqa: SIM105 (a context manager is too slow here)
        os.waitid(os.P_PID, stop.tid, CONSUMING_FLAGS)
    except ChildProcessError:
        pass


def born_at(stop: Stop) -> int:
    """The thread that one of the BIRTHS has created, or that has called exec. Raises OSError."""
    message = ctypes.c_ulong()
    ptrace(GETEVENTMSG, stop.tid, ctypes.byref(message))
    return message.value


def interrupt(tid: int) -> None:
    """Make a thread stop before it runs any more code of its program."""
    with contextlib.suppress(ProcessLookupError):
        ptrace(INTERRUPT, tid)


def resume(stop: Stop, until_call: bool = False) -> None:
    """Resume a stopped thread as if it had not been traced.

    `until_call`: it stops again at the next beginning or end of a system call.
    """
    go_on = SYSCALL if until_call else CONT
    with contextlib.suppress(ProcessLookupError, FileNotFoundError, ChildProcessError):
        if stop.is_exit:
            os.waitid(os.P_PID, stop.tid, WAIT_FLAGS & ~(os.WNOWAIT | os.WSTOPPED))
        elif stop.event or stop.is_at_call:
            is_paused = stop.event == EVENT_STOP and not stop.is_interruption
            ptrace(LISTEN if is_paused else go_on, stop.tid)
        else:
            # The first process of a container cannot crash while it is traced: it would repeat
            # the faulty instruction forever.
            is_crash = stop.signal in CRASHES and not _catches(stop.tid, stop.signal)
            ptrace(DETACH if is_crash else go_on, stop.tid, stop.signal)


def resume_from_call(tid: int, until_call: bool) -> None:
    """Like `resume` at a system call, but quicker. That fails only if the thread was killed."""
    libc.ptrace(SYSCALL if until_call else CONT, tid, 0, 0)


def _catches(tid: int, number: int) -> bool:
    return bool(int(status_of(tid)["SigCgt"], 16) >> (number - 1) & 1)


def hold(tids: list[int]) -> dict[int, Position]:
    """Keep threads from running until their stops are resumed. Raises TimeoutError and OSError.

    One that sleeps in the kernel, as for a hanging disk, is not waited for. It stops when it wakes.
    """
    for tid in tids:
        interrupt(tid)
    deadline = time.monotonic() + STOP_SECONDS
    positions = {}
    for tid in tids:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            while (position := _position(tid)) is None:
                _sleep(deadline)
            positions[tid] = position
    return positions


def _position(tid: int) -> Position | None:
    with exiting_as_gone(tid), open(f"/proc/{tid}/syscall") as file:
        words = file.read().split()
    if words == ["running"]:
        return None
    return Position(words[0] != "-1", int(words[-2], 16), int(words[-1], 16))


def _sleep(deadline: float) -> None:
    if time.monotonic() > deadline:
        raise TimeoutError("a thread does not stop")
    time.sleep(POLL_SECONDS)


def leave_entries(
    vdso: Vdso, positions: dict[int, Position], let_run: Callable[[Stop], None] = resume
) -> bool:
    """Run held threads until none is at an unsafe address, and return whether that succeeded.

    A signal handler may also return to one. The stack shows that, but it may have such an address
    by chance, so a thread is only given some time to get rid of it.
    """
    unsafe = vdso.unsafe_addresses()
    saved = [struct.pack("<Q", address) for address in unsafe]
    for tid, position in positions.items():
        for _ in range(STEPS_MAX):
            stack = b""
            with contextlib.suppress(OSError, OverflowError):
                stack = os.pread(vdso.memory, SIGNAL_FRAME_BYTES, position.stack)
            is_safe = position.address not in unsafe and not any(each in stack for each in saved)
            if is_safe or not (stop := next_stop(tid)) or not stop.is_interruption:
                break
            let_run(stop)
            time.sleep(POLL_SECONDS)
            position = hold([tid]).get(tid, Position(False, 0, 0))
        if position.address in unsafe:
            return False
    return True


def leave_call(tid: int, let_run: Callable[[Stop], None]) -> None:
    """Bring a held thread from its stops at a system call to an interruption. Raises OSError."""
    deadline = time.monotonic() + STOP_SECONDS / 10
    while (stop := _await_stop(tid, deadline)).is_at_call:
        consume(stop)
        interrupt(tid)
        let_run(stop)


def read_skew(vdso: Vdso, tid: int) -> int | None:
    """Measure a held thread's clock skew in nanoseconds.

    The thread is made to read the kernel's clock and then its own. Returns None if it is paused or
    receives a signal. Raises OSError.
    """
    if not (_await_stop(tid, time.monotonic() + STOP_SECONDS / 10)).is_interruption:
        return None
    if IS_ARM64:  # its kernel would begin the sleep of a borrowed thread anew
        return vdso.offset()
    saved = _registers(tid)
    resumed = _after_restart(saved)
    frame = bytes(READINGS.size) + b"".join(struct.pack("<q", resumed[n]) for n in PROBE_SAVES)
    stack = saved["rsp"] - RED_ZONE_BYTES - len(frame)
    os.pwrite(vdso.memory, frame, stack)
    probe = {"rip": vdso.settings + PROBE, "rsp": stack, "rdx": vdso.clock_gettime, "orig_rax": -1}
    _set_registers(tid, saved | probe)
    deadline = time.monotonic() + STOP_SECONDS / 2
    skew = None
    while True:
        ptrace(CONT, tid)
        time.sleep(POLL_SECONDS)
        interrupt(tid)
        stop = _await_stop(tid, deadline + STOP_SECONDS)
        now = _registers(tid)
        is_in_probe = 0 <= now["rip"] - vdso.address < len(layout().image)
        if not (is_in_probe and abs(now["rsp"] - stack) <= len(frame)):
            return None  # we were so late that it has gone back to its program
        if now["rip"] >= vdso.settings + PROBE_DONE:
            real, real_ns, own, own_ns = READINGS.unpack(
                os.pread(vdso.memory, READINGS.size, stack)
            )
            skew = (own - real) * 10**9 + own_ns - real_ns
        if skew is not None or not stop.is_interruption or time.monotonic() > deadline:
            _set_registers(tid, saved)
            return skew


def _await_stop(tid: int, deadline: float) -> Stop:
    while (stop := next_stop(tid)) is None:
        _sleep(deadline)
    return stop


def _after_restart(registers: dict[str, int]) -> dict[str, int]:
    """The registers with which the kernel would resume a thread."""
    number, result = registers["orig_rax"], registers["rax"]
    if number < 0 or result not in (*RESTARTED, RESUMED):
        return registers
    repeated = SYS_RESTART_SYSCALL if result == RESUMED else number
    return registers | {"rax": repeated, "rip": registers["rip"] - SYSCALL_BYTES}


def _registers(tid: int) -> dict[str, int]:
    values = (ctypes.c_long * len(REGISTERS))()
    ptrace(GETREGS, tid, values)
    return dict(zip(REGISTERS, values, strict=True))


def _set_registers(tid: int, registers: dict[str, int]) -> None:
    ptrace(SETREGS, tid, (ctypes.c_long * len(REGISTERS))(*(registers[n] for n in REGISTERS)))
