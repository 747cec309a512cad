"""The tracer holds, fails and lists the calls of plain processes, without a cluster."""

import contextlib
import errno
import json
import os
import re
import signal
import socket
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from k8slite.lab.faults.mesh.kinds import KINDS
from k8slite.lab.injection.processes.pods import clock_tracer, system_calls
from k8slite.lab.injection.processes.pods.call_rules import SHORT_WRITE
from k8slite.lab.injection.processes.pods.call_tracer import CallTracer, Origin
from k8slite.lab.injection.processes.pods.calls import _rule_of
from tests.k8slite.lab.injection.test_clocks import ask, running
from tests.waiting import eventually

pytestmark = pytest.mark.slow
on_x86_64 = pytest.mark.skipif(os.uname().machine != "x86_64", reason="needs x86_64")

PROGRAM = """
import ctypes, json, mmap, os, signal, struct, subprocess, sys, tempfile, threading, time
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

def forbid_unknown_calls():
    steps = 0x20, 0, 0, 0, 0x35, 0, 1, 1000, 6, 0, 0, 1 << 31, 6, 0, 0, 0x7FFF0000
    rules = ctypes.c_buffer(struct.pack("HBBI" * 4, *steps))
    libc.prctl(38, 1, 0, 0, 0)
    return libc.prctl(22, 2, struct.pack("HP", 4, ctypes.addressof(rules)), 0, 0)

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


@contextlib.contextmanager
def running_tracer():
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("")
        listener.listen()
        fd = listener.fileno()
        with running(clock_tracer.__file__, str(fd), pass_fds=[fd]) as tracer:
            yield tracer


@pytest.fixture
def pod(tmp_path):
    with running("-c", PROGRAM, cwd=tmp_path) as program, running_tracer() as tracer:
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


def test_a_call_fails_also_under_a_filter_that_kills_for_unknown_calls(pod):
    assert pod.do("forbid_unknown_calls()") == 0
    pod.arm(calls=["write", "create"], error=errno.EIO, times=2)
    assert [pod.do("os.write(log, b'x')"), pod.do("os.mkdir('a')")] == [-errno.EIO] * 2


def test_a_file_has_its_own_name_by_whatever_links_it_is_reached(pod):
    pod.do("os.makedirs('a/b'), os.symlink('a/b', 'deep'), os.symlink('log', 'alias')")
    pod.do("open('a/x', 'w').close(), os.symlink('.', 'volume'), os.link('log', 'a/second')")
    pod.directory /= "volume"
    pod.arm()
    pod.do("open('alias', 'w').close(), os.unlink('deep/../x'), os.unlink('log'), os.fsync(log)")
    assert [each[:2] for each in pod.report()["points"]] == [
        ["truncate", "/data/log"],
        ["delete", "/data/a/x"],
        ["delete", "/data/log"],
        ["sync", "/data/a/second"],
    ]


def test_fixed_names_stay_also_if_they_are_created_like_temporary_ones(pod):
    names = ["postmaster.pid", "manifest", "LockFile", "LockFile", "MANIFEST"]
    names += ["pg_dynshmem", "pg_replslot", "pg_stat_tmp", "pg_subtrans", "pg_twophase"]
    pod.arm()
    pod.do(f"[(os.open(n, os.O_CREAT | os.O_EXCL, 0o600), os.unlink(n)) for n in {names}]")
    assert {each[1] for each in pod.report()["points"]} == {f"/data/{name}" for name in names}


def test_calls_that_cannot_be_read_are_reported(monkeypatch):
    def deny(*_):
        raise PermissionError(errno.EACCES, "Permission denied")

    tracer = CallTracer(lambda: None)
    with monkeypatch.context() as patch:
        patch.setattr(system_calls, "entry_or_result", lambda tid: 0)
        tracer.entered(os.getpid(), Origin("c"), system_calls.Entry("write", [10**6]))
        assert not tracer.report()["unread"]
        patch.setattr(os, "readlink", deny)
        tracer.entered(os.getpid(), Origin("c"), system_calls.Entry("write", [1]))
    assert tracer.report()["unread"] == 1
    assert tracer.report()["unseen"] == ["calls that could not be read (Permission denied)"]


def io_chaos(containers=("c", "second"), **spec):
    """The rule for an IOChaos in a pod with these containers."""
    common = {"action": "fault", "errno": errno.EIO, "mode": "all", "volumePath": "/data"}
    fault = KINDS["IOChaos"].read({**common, "selector": {}, **spec}).fault("default")
    info = SimpleNamespace(obj={"spec": {"containers": [{"name": each} for each in containers]}})
    return _rule_of(SimpleNamespace(effect=fault.effect, fault=fault), info)._asdict()


BY_METHOD = {
    "open": ["os.open('log', os.O_RDONLY)"],
    "write": ["os.write(log, b'x')"],
    "read": ["os.preadv(log, [bytearray(1)], 0)", "os.sendfile(os.pipe()[1], log, 0, 1)"],
    "fsync": ["os.fdatasync(log)"],
    "fsyncdir": ["os.fsync(os.open('.', os.O_RDONLY))"],
    "setattr": ["os.chmod('log', 0o600)", "os.utime(log)", "os.ftruncate(log, 1)"],
    "create": ["os.open('file', os.O_CREAT)"],
    "mknod": ["os.mkfifo('pipe')"],
    "mkdir": ["os.mkdir('sub')"],
    "link": ["os.link('log', 'hard')"],
    "symlink": ["os.symlink('log', 'soft')"],
    "rename": ["os.rename('hard', 'other')"],
    "unlink": ["os.unlink('file')"],
    "rmdir": ["os.rmdir('sub', dir_fd=os.open('.', os.O_RDONLY))"],
}


@pytest.mark.mostly_long(3)
@pytest.mark.parametrize("method", BY_METHOD)
def test_an_io_chaos_fails_the_calls_of_its_method_and_no_others(pod, method):
    pod.arm(**io_chaos(methods=[method]))
    calls = (call for some in BY_METHOD.values() for call in some)
    assert [call for call in calls if pod.do(call) == -errno.EIO] == BY_METHOD[method]


@pytest.mark.parametrize(
    ("spec", "hit"),
    [
        ({"path": "/data/*.log"}, ["a.log"]),
        ({"path": "/data/**/wal"}, ["wal", "sub/wal"]),
        ({"path": "/data/[!a]*"}, ["wal", "old-wal"]),
        ({"path": "/**/*", "volumePath": "/data/sub"}, ["sub/a.log", "sub/wal"]),
        ({"containers": ["first", "c"]}, []),
    ],
)
def test_an_io_chaos_hits_the_files_that_chaos_mesh_would(pod, spec, hit):
    pod.do("os.mkdir('sub')")
    pod.arm(**io_chaos(**spec))
    names = ["a.log", "sub/a.log", "wal", "sub/wal", "old-wal"]
    assert [name for name in names if pod.do(f"open('{name}', 'w')") == -errno.EIO] == hit


def test_the_seed_decides_which_calls_a_share_hits(pod):
    def results(key, seed):
        pod.rules = {key: io_chaos(percent=50) | {"seed": seed}}
        pod.report()
        return [pod.do("os.write(log, b'x')") for _ in range(30)]

    assert results("1", "a") == results("2", "a") != results("3", "b")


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
    known.setdefault("fchmodat2", "452")  # the headers have it since Linux 6.6
    for name, (_, number) in system_calls.NUMBERS.items():
        assert known.get(name) == (number and str(number)), name
