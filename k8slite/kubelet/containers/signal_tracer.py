"""Traces the signals of one process with ptrace, until that process exits.

Run as `python -I -S signal_tracer.py PID`, with the standard library only. It prints an empty line
when it has attached, and at the end a JSON object with the `signals` and the exit `code`.

A traced thread stops at every signal until its tracer resumes it. The tracer is therefore a process
of its own, which keeps running while the kubelet is paused or restarts.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import signal
import sys

# From linux/ptrace.h and linux/wait.h.
CONT = 7
SEIZE = 0x4206
LISTEN = 0x4208
WAIT_ALL = 0x40000000

ptrace = ctypes.CDLL(None).ptrace
ptrace.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)


def main(pid: int) -> None:
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
    if ptrace(SEIZE, pid, 0, 0) != 0:
        return
    # Another thread gets a signal while the main thread handles one.
    for thread in map(int, os.listdir(f"/proc/{pid}/task")):
        if thread != pid:
            ptrace(SEIZE, thread, 0, 0)
    os.write(1, b"\n")
    signals: set[int] = set()
    code = None
    while code is None:
        # SIGKILL can end a stop before we wait for it. Only our SIGCHLD then tells its signal.
        note_stop(signal.sigwaitinfo([signal.SIGCHLD]), signals)
        code = resume_threads(pid, signals)
    note_stop(signal.sigtimedwait([signal.SIGCHLD], 0), signals)
    os.write(1, json.dumps({"signals": sorted(signals), "code": code}).encode())


def note_stop(notice: signal.struct_siginfo | os.waitid_result | None, signals: set[int]) -> None:
    """Note the signal at which a thread has stopped, if it has."""
    if notice is not None and notice.si_code == os.CLD_TRAPPED:
        signals.add(notice.si_status)


def resume_threads(pid: int, signals: set[int]) -> int | None:
    """Pass on the signal of each stopped thread. Returns the process's exit code if it has one."""
    while event := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT | WAIT_ALL):
        note_stop(event, signals)
        # SIGKILL overtakes other signals, which stay pending until the zombie is reaped.
        signals.update(pending_signals(pid))
        if event.si_code != os.CLD_TRAPPED:
            thread, status = os.waitpid(event.si_pid, WAIT_ALL)
            if thread == pid:
                return os.waitstatus_to_exitcode(status)
        elif not event.si_status >> 8:  # a signal, rather than job control
            ptrace(CONT, event.si_pid, 0, event.si_status)
        else:  # SIGTRAP means that SIGCONT has ended a pause
            ptrace(CONT if event.si_status & 0xFF == signal.SIGTRAP else LISTEN, event.si_pid, 0, 0)
    return None


def pending_signals(pid: int) -> list[int]:
    with open(f"/proc/{pid}/status", "rb") as status:
        (mask,) = (int(line.split()[1], 16) for line in status if line.startswith(b"ShdPnd:"))
    return [bit + 1 for bit in range(mask.bit_length()) if mask >> bit & 1]


if __name__ == "__main__":
    with contextlib.suppress(OSError):  # the process or the kubelet has gone
        main(int(sys.argv[1]))
