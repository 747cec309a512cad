"""The tracer that skews clocks, on plain processes and without a cluster."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.pods import clock_threads, clock_tracer, vdso, vdso_arm64
from k8slite.lab.injection.processes.pods.clocks import offsets_of
from tests.waiting import eventually

pytestmark = pytest.mark.slow

DAY = 86_400
PROGRAM = """
import ctypes, os, subprocess, sys, threading, time
libc, pair = ctypes.CDLL(None), (ctypes.c_long * 2)()
libc.time.restype = ctypes.c_long
libc.prctl(0x59616d61, ctypes.c_long(-1), 0, 0, 0)  # PR_SET_PTRACER, for machines with Yama

def spin():
    own = (ctypes.c_long * 2)()
    while True:
        libc.clock_gettime(0, own), libc.gettimeofday(own, None), libc.time(None)

def read():
    assert libc.gettimeofday(pair, None) == 0 and 0 <= pair[1] < 10**6
    assert libc.gettimeofday(None, None) == 0 and libc.clock_gettime(4711, pair) == -1
    return [time.time(), time.clock_gettime(5), pair[0], libc.time(None)]

def started():
    return [float(subprocess.check_output(["sh", "-c", "exec date +%s"]))]

def from_thread():
    found = []
    thread = threading.Thread(target=lambda: found.extend(started()))
    thread.start(), thread.join()
    return found

for _ in range(int(sys.argv[1])):
    threading.Thread(target=spin, daemon=True).start()
for line in sys.stdin:
    print(eval(line), flush=True)
"""


@contextlib.contextmanager
def running(*command, **options):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-I", "-S", *command], **pipes, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def ask(process, line):
    print(line, file=process.stdin, flush=True)
    return json.loads(process.stdout.readline())


def days(program, expression="read()"):
    """By how many days the program's readings are off."""
    return {round((seconds - time.time()) / DAY) for seconds in ask(program, expression)}


def skew(tracer, program, by):
    """Set the skew in days, and return the one that the tracer has measured."""
    request = {"offsets": {"": by * DAY * 10**9}, "pids": {"c": [program.pid]}, "isolated": False}
    answer = ask(tracer, json.dumps(request))
    assert not answer["refused"]
    return round(answer["measured"]["c"] / 1e9) / DAY if answer["measured"] else None


def state_of(program):
    return clock_threads.status_of(program.pid)["State"][0]


@pytest.fixture
def program(request):
    with running("-c", PROGRAM, str(getattr(request, "param", 0))) as process:
        assert days(process) == {0}
        yield process


@pytest.fixture
def tracer():
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("")
        listener.listen()
        fd = listener.fileno()
        with running(clock_tracer.__file__, str(fd), pass_fds=[fd]) as process:
            yield process


@pytest.mark.parametrize("program", [0, 3], indirect=True)
def test_the_wall_clock_jumps_and_returns_and_the_monotonic_one_stays(program, tracer):
    for by in (2, -3000, 0, 1):
        assert eventually(lambda by=by: skew(tracer, program, by) == by)
        assert days(program, "read() + started() + from_thread()") == {by}
        assert time.monotonic() <= ask(program, "time.monotonic()") <= time.monotonic()
    tracer.stdin.close()
    assert tracer.wait(60) == 0
    assert days(program, "read() + started()") == {0}
    with vdso.open_vdso(program.pid) as found:
        assert not found.is_redirected()


def test_a_sleep_is_not_cut_short_by_the_measurement(program, tracer):
    print("libc.usleep(1_500_000)", file=program.stdin, flush=True)
    assert eventually(lambda: skew(tracer, program, 1) == 1)
    assert program.stdout.readline() == "0\n"


@pytest.mark.long
def test_the_clock_returns_and_the_program_runs_on_if_the_tracer_is_killed(program, tracer):
    assert eventually(lambda: skew(tracer, program, 1) == 1)
    tracer.kill()
    tracer.wait()
    assert days(program, "started()") == {0}
    assert eventually(lambda: days(program) == {0})


@pytest.mark.long
@pytest.mark.skipif(vdso.IS_ARM64, reason="arm64 borrows no thread")
def test_a_thread_finds_back_if_the_tracer_dies_while_it_measures(program):
    script = f"""
import os, sys
sys.path.append({str(Path(clock_tracer.__file__).parents[5])!r})
from k8slite.lab.injection.processes.pods import clock_threads as threads, vdso
threads.seize({program.pid}), threads.hold([{program.pid}])
with vdso.open_vdso({program.pid}) as found:
    found.redirect()
    threads.interrupt = lambda _: os._exit(7)
    threads.read_skew(found, {program.pid})
"""
    with running("-c", script) as tracer:
        assert tracer.wait(60) == 7
    assert days(program) == {0}


def test_a_paused_program_stays_paused_and_wakes_with_the_skew(program, tracer):
    program.send_signal(signal.SIGSTOP)
    assert eventually(lambda: state_of(program) == "T")
    assert skew(tracer, program, 1) is None
    assert state_of(program) == "t"
    program.send_signal(signal.SIGCONT)
    assert days(program) == {1}
    program.send_signal(signal.SIGSTOP)
    tracer.stdin.close()
    tracer.wait(60)
    assert eventually(lambda: state_of(program) == "T")
    program.send_signal(signal.SIGCONT)
    assert days(program) == {0}


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGSEGV])
def test_signals_reach_a_skewed_program(program, tracer, number):
    skew(tracer, program, 1)
    program.send_signal(number)
    assert program.wait(60) == -number


def test_a_program_that_another_traces_is_refused(program, tracer):
    clock_threads.seize(program.pid)
    request = {"offsets": {"": 1}, "pids": {"c": [program.pid]}, "isolated": False}
    answer = ask(tracer, json.dumps(request))
    assert answer["refused"] == {"c": f"the process {os.getpid()} traces it already"}
    assert not answer["measured"]


@pytest.mark.parametrize(
    ("first", "at", "instruction"),
    [("1f3c0071", 0, "41000014"), ("5f2403d5", 4, "40000014"), ("3f2303d5", 4, "3f000014")],
    ids=["cmp", "bti", "paciasp"],
)
def test_a_jump_on_arm64_keeps_the_branch_protection(first, at, instruction):
    assert vdso_arm64.jump(bytes.fromhex(first), 0, 0x100) == (at, bytes.fromhex(instruction))


def test_skews_add_up_for_each_container():
    skews = [((), 1.0), (("a",), 2.0), (("a", "b"), -0.5)]
    assert offsets_of(skews) == {"": 10**9, "a": 25 * 10**8, "b": 5 * 10**8}
    assert offsets_of(skews[1:2]) == {"a": 2 * 10**9}


def test_time_chaos_is_a_skew_and_refuses_other_clocks():
    def read(**spec):
        manifest = {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": "TimeChaos"}
        spec |= {"mode": "all", "selector": {"labelSelectors": {"app": "a"}}}
        return parse_step({"chaosMesh": {**manifest, "spec": spec}}).effect

    fault = read(timeOffset="-10m100ns", clockIds=["CLOCK_REALTIME"], containerNames=["db"])
    assert (fault.effect.seconds, fault.containers) == (-600.0000001, ("db",))
    with pytest.raises(ValueError, match="CLOCK_MONOTONIC"):
        read(timeOffset="1s", clockIds=["CLOCK_MONOTONIC"])
    with pytest.raises(ValueError, match="must be nonzero"):
        read(timeOffset="0s")
