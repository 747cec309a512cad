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


def main(pid: int) -> None:
    ptrace = ctypes.CDLL(None).ptrace
    ptrace.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)
    if ptrace(SEIZE, pid, 0, 0) != 0:
        return
    # Another thread gets a signal while the main thread handles one.
    for thread in map(int, os.listdir(f"/proc/{pid}/task")):
        if thread != pid:
            ptrace(SEIZE, thread, 0, 0)
    os.write(1, b"\n")
    signals = set()
    while True:
        thread, status = os.waitpid(-1, WAIT_ALL)
        if not os.WIFSTOPPED(status):
            if thread == pid:
                break
            continue
        number = os.WSTOPSIG(status)
        is_job_control = bool(status >> 16)
        if not is_job_control:
            signals.add(number)
            ptrace(CONT, thread, 0, number)
        else:  # SIGTRAP means that SIGCONT has ended a pause
            ptrace(CONT if number == signal.SIGTRAP else LISTEN, thread, 0, 0)
    found = {"signals": sorted(signals), "code": os.waitstatus_to_exitcode(status)}
    os.write(1, json.dumps(found).encode())


if __name__ == "__main__":
    with contextlib.suppress(OSError):  # the process or the kubelet has gone
        main(int(sys.argv[1]))
