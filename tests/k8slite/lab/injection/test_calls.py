"""The tracer holds, fails and lists the calls of plain processes, without a cluster."""

import errno
import json
import os
import re
import signal
import socket
import time
from pathlib import Path

import pytest

from k8slite.lab.injection.processes.pods import clock_tracer, system_calls
from k8slite.lab.injection.processes.pods.call_rules import SHORT_WRITE
from tests.k8slite.lab.injection.test_clocks import ask, running
from tests.waiting import eventually

pytestmark = pytest.mark.slow
on_x86_64 = pytest.mark.skipif(os.uname().machine != "x86_64", reason="needs x86_64")

PROGRAM = """
import ctypes, json, mmap, os, signal, subprocess, sys, tempfile, threading, time
libc = ctypes.CDLL(None, use_errno=True)
libc.prctl(0x59616d61, ctypes.c_long(-1), 0, 0, 0)  # PR_SET_PTRACER, for machines with Yama
log = os.open("log", os.O_CREAT | os.O_RDWR)
signal.signal(signal.SIGUSR1, lambda *_: None)

def replace(text):
    with open("new", "w") as file:
        file.write(text)
    os.rename("new", "db")

def submit_sync():
    setup, submit = (206, 209) if os.uname().machine == "x86_64" else (0, 2)
    context, request = ctypes.c_long(), (ctypes.c_long * 8)(0, 0, log << 32 | 3)
    libc.syscall(setup, 1, ctypes.byref(context))
    return libc.syscall(submit, context, 1, ctypes.byref(ctypes.pointer(request)))

def in_thread(*call):
    threading.Thread(target=call[0], args=call[1:]).start()

def wait(milliseconds):
    result = libc.epoll_wait(libc.epoll_create1(0), ctypes.c_buffer(64), 1, milliseconds)
    open("waited", "w").close()
    return -ctypes.get_errno() if result < 0 else result

for line in sys.stdin:
    try:
        print(json.dumps(eval(line), default=str), flush=True)
    except OSError as error:
        print(-error.errno, flush=True)
"""


class Pod:
    """A program whose directory is its volume /data, and its tracer."""

    def __init__(self, program, tracer, directory):
        self.program, self.tracer, self.directory = program, tracer, directory
        self.rules, self.offsets = {}, {}

    def arm(self, **rule):
        self.rules = {"1": rule}
        return self.report()

    def report(self):
        request = {"offsets": self.offsets, "pids": {"c": [self.program.pid]}, "isolated": False}
        request |= {"rules": self.rules, "volumes": {str(self.directory): "/data"}}
        answer = ask(self.tracer, json.dumps(request))
        assert not answer["refused"]
        return answer | answer["watches"].get("1", {})

    def do(self, expression):
        return ask(self.program, expression)

    def begin(self, expression):
        print(expression, file=self.program.stdin, flush=True)

    def until_hit(self):
        assert eventually(lambda: self.report()["hits"])

    def files(self):
        return {e.name: e.read_text() for e in self.directory.iterdir() if e.name != "log"}


@pytest.fixture
def pod(tmp_path):
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("")
        listener.listen()
        fd = listener.fileno()
        with (
            running("-c", PROGRAM, cwd=tmp_path) as program,
            running(clock_tracer.__file__, str(fd), pass_fds=[fd]) as tracer,
        ):
            assert ask(program, "1") == 1
            yield Pod(program, tracer, tmp_path.resolve())


@pytest.mark.parametrize(
    ("rule", "files"),
    [
        ({"calls": ["create"]}, {}),
        ({"calls": ["write"], "following": "create"}, {"new": ""}),
        ({"calls": ["rename"], "path": "*/db"}, {"new": "a"}),
        ({"calls": ["rename"], "is_after": True}, {"db": "a"}),
        ({"calls": ["rename"], "path": "new", "to": "db", "nth": 3}, {"db": "b", "new": "c"}),
    ],
)
def test_a_program_that_is_killed_at_a_point_has_come_exactly_so_far(pod, rule, files):
    pod.arm(**rule)
    pod.begin("[replace(each) for each in 'abcd']")
    pod.until_hit()
    pod.program.kill()
    pod.program.wait()
    assert pod.files() == files


def test_other_threads_go_on_while_one_is_held_and_that_goes_on_when_the_tracer_dies(pod):
    pod.arm(calls=["rename"])
    pod.do("in_thread(replace, 'a')")
    pod.until_hit()
    assert (pod.do("os.write(log, b'x')"), pod.files()) == (1, {"new": "a"})
    pod.tracer.kill()
    assert eventually((pod.directory / "db").exists)
    assert pod.do("os.write(log, b'x')") == 1


def test_a_stall_lets_other_threads_answer_but_not_change_files_until_it_ends(pod):
    pod.arm(calls=["write"], path="log", stalls=True)
    pod.do("replace('a'), in_thread(os.write, log, b'x')")
    pod.until_hit()
    pod.do("in_thread(os.remove, 'db')")
    assert eventually(lambda: any(each[0] == "delete" for each in pod.report()["points"]))
    assert pod.do("open('db').read()") == "a"
    pod.rules = {}
    pod.report()
    assert eventually(lambda: not (pod.directory / "db").exists())


def test_calls_of_children_fail_as_often_as_asked_and_do_nothing(pod):
    pod.arm(calls=["create"], error=errno.ENOSPC, nth=2, times=2)
    pod.do("subprocess.getoutput('for name in a b c d; do (echo > $name); done')")
    assert set(pod.files()) == {"a", "d"}


@pytest.mark.parametrize(
    "call",
    [
        "os.write(log, b'abcd')",
        "os.writev(log, [b'', b'ab', b'cd'])",
        "os.writev(log, [b'abcd'])",
        "os.pwritev(log, [b'abcd'], 0)",
    ],
)
def test_a_short_write_writes_what_it_says(pod, call):
    pod.arm(calls=["write"], error=SHORT_WRITE)
    assert (pod.do(call), (pod.directory / "log").read_text()) == (2, "ab")
    assert pod.do(call) == 4


def test_an_asynchronous_sync_is_a_point(pod):
    pod.arm(calls=["sync"], path="log", error=errno.EIO)
    assert pod.do("submit_sync(), ctypes.get_errno()") == [-1, errno.EIO]


def test_points_have_no_numbers_or_random_names_and_mappings_are_named(pod):
    pod.arm()
    pod.do("[os.rename(tempfile.mkstemp(dir='.')[1], f'{n:04x}.seg') for n in range(20)]")
    pod.do("os.ftruncate(log, 9), mmap.mmap(log, 9).flush(), open('/dev/null', 'w').write('x')")
    assert pod.do("os.remove('missing')") == -errno.ENOENT
    report = pod.report()
    assert [each[:3] + each[4:] for each in report["points"]] == [
        ["create", "/data/tmp????????", "", 20],
        ["rename", "/data/tmp????????", "/data/#.seg", 20],
        ["truncate", "/data/log", "", 1],
        ["sync", "/data/log", "", 1],
    ]
    assert report["unseen"] == ["mmap of /data/log"]


def test_a_clock_can_be_skewed_while_calls_are_traced(pod):
    pod.arm(calls=["sync"], error=errno.EIO)
    pod.offsets = {"": 10**15}
    assert eventually(lambda: pod.report()["measured"])
    assert pod.do("time.time()") > time.time() + 10**5
    assert [pod.do("os.fsync(log)") for _ in range(2)] == [-errno.EIO, None]


@on_x86_64
@pytest.mark.parametrize("by", ["skew", "calls"])
@pytest.mark.parametrize(
    ("number", "milliseconds", "result"),
    [(signal.SIGWINCH, 400, 0), (signal.SIGUSR1, -1, -errno.EINTR)],
)
def test_only_a_signal_with_a_handler_ends_a_wait_early(pod, by, number, milliseconds, result):
    pod.begin(f"wait({milliseconds})")
    pod.offsets, pod.rules = ({"": 10**9}, {}) if by == "skew" else ({}, {"1": {}})
    pod.report()
    assert eventually(lambda: pod.program.send_signal(number) or pod.files())
    assert int(pod.program.stdout.readline()) == result


def test_the_numbers_for_arm64_are_those_of_the_kernel():
    header = Path("/usr/include/asm-generic/unistd.h")
    if not header.exists():
        pytest.skip("needs the kernel's headers")
    known = dict(re.findall(r"#define __NR(?:3264)?_(\w+)\s+(\d+)", header.read_text()))
    for name, (_, number) in system_calls.NUMBERS.items():
        assert known.get(name) == (number and str(number)), name
