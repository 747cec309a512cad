"""Without root, Linux hides the files in /proc of a process that is exiting. That is no refusal."""

import subprocess
import sys

import pytest

from tests.ordinary import PROJECT, as_user

pytestmark = pytest.mark.slow

# A zombie stays in the state that an exiting process has only for a moment.
SCRIPT = """
import ctypes, os, signal
from k8slite.lab.injection.processes.pods import clock_threads, connections, vdso

def outcome(function):
    try:
        function()
    except OSError as error:
        return type(error).__name__
    return "ok"

def readers(pid):
    return [
        outcome(lambda: clock_threads.hold([pid])),
        outcome(lambda: vdso.open_vdso(pid).__enter__()),
        outcome(lambda: connections.connections_of([pid])),
    ]

if (zombie := os.fork()) == 0:
    ctypes.CDLL(None).prctl(4, 0)  # PR_SET_DUMPABLE: newer kernels hide only such zombies
    os._exit(0)
os.waitid(os.P_PID, zombie, os.WEXITED | os.WNOWAIT)
print(outcome(lambda: open(f"/proc/{zombie}/syscall").close()), *readers(zombie))

ready, writer = os.pipe()
if (hidden := os.fork()) == 0:
    ctypes.CDLL(None).prctl(4, 0)
    os.close(writer)
    signal.pause()
try:
    os.close(writer)
    os.read(ready, 1)
    print(*readers(hidden))
finally:
    os.kill(hidden, signal.SIGKILL)
"""


def test_only_a_running_process_counts_as_refusing_access():
    command = [*as_user(), sys.executable, "-c", SCRIPT]
    output = subprocess.check_output(command, cwd=PROJECT, text=True, timeout=120)
    exiting, running = (line.split() for line in output.splitlines())
    if exiting[0] != "PermissionError":
        pytest.skip("this user may read the files of an exiting process")
    assert exiting[1:] == ["ok", "ProcessLookupError", "ok"]
    assert running == ["PermissionError"] * 3
