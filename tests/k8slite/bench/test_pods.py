"""`k8slite bench pods`: its arithmetic, its checks, and what it leaves on the host."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from k8slite.bench.clusters import COMMAND
from k8slite.bench.pods import report, requirements
from k8slite.bench.pods.isolation import GLOBAL_SYSCTLS
from k8slite.bench.pods.options import Options
from k8slite.bench.pods.transfers import Transfers
from k8slite.bench.pods.usage import Meter, process_tree
from k8slite.kubelet.runtime.local.oci import cgroups
from raftkv.bench.processes import BenchFailed
from tests.needs import require_privileges, require_tool
from tests.ordinary import as_user, make_home

SMALL = ["--rounds=1", "--pods=2", "--repeats=1", "--megabytes=5", "--idle-seconds=1"]


def test_the_ratio_divides_the_medians_and_its_range_pairs_the_rounds():
    rounds = [
        {"k8slite": [("start", "s", ours)], "kubernetes": [("start", "s", theirs)]}
        for ours, theirs in [(1, 4), (2, 1), (3, 5)]
    ]
    (row,) = report.combine(rounds)
    assert (row["k8slite"], row["ratio"], row["ratio_range"]) == ([1, 2, 3], 0.5, [0.25, 2])
    text = report.show({"results": [row], "versions": {"kubernetes": "1.34.3"}})
    assert "0.50 (0.25 to 2.00)" in text
    assert "kubernetes 1.34.3" in text


def test_everything_that_is_missing_is_named_at_once(monkeypatch, tmp_path):
    monkeypatch.setattr(requirements, "search_path", lambda: str(tmp_path))
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setenv("CNI_PATH", str(tmp_path))
    with pytest.raises(BenchFailed, match=r"(?s)kubectl.*kubelet.*containerd.*CNI_PATH.*sudo"):
        requirements.check_requirements(compare=True)
    with pytest.raises(BenchFailed, match=r"busybox-static\)$"):
        requirements.check_requirements(compare=False)


def test_a_corrupted_transfer_fails_the_run(tmp_path):
    options = Options((), (), pods=1, repeats=1, megabytes=1, idle_seconds=1)
    transfers, sent = Transfers(lambda *_: b"1000000", Meter(os.getpid()), options, tmp_path), []

    def download(path):
        path.write_bytes(sent[0].read_bytes()[::-1])

    with pytest.raises(BenchFailed, match="corrupted"):
        list(transfers.round_trip("exec", "SPDY", sent.append, download))


LEFT_IN_A_PID_NAMESPACE = """
import os, signal, time
from k8slite.bench.pods.runner import _reap

def worker():
    reader, writer = os.pipe()
    if not os.fork():
        while time.process_time() < 0.2:
            pass
        os.write(writer, b".")
        signal.pause()
    os.read(reader, 1)

_reap(worker)
print(os.times().children_user + os.times().children_system)
"""


@pytest.mark.slow
@pytest.mark.root
def test_the_cpu_time_of_daemons_does_not_vanish_with_their_pid_namespace():
    unshare = ["unshare", "--pid", "--kill-child", "--mount-proc"]
    assert (
        float(subprocess.check_output([*unshare, sys.executable, "-c", LEFT_IN_A_PID_NAMESPACE]))
        > 0.15
    )


@pytest.mark.slow
def test_cpu_time_includes_processes_that_have_exited():
    burn = "import time\nwhile time.process_time() < 0.15: pass"
    command = ["sh", "-c", '"$@"; echo; read line', "sh", sys.executable, "-Sc", burn]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
        shell.stdout.readline()
        assert Meter(shell.pid).cpu_seconds() > 0.1


def host_state():
    sysctls = [Path("/proc/sys", name) for name in GLOBAL_SYSCTLS]
    return (
        [path.read_text() for path in sysctls if path.exists()],
        Path("/var/lib/kubelet").exists(),
        list(Path("/run/netns").glob("*bench-pods*")),
    )


@contextlib.contextmanager
def bench(*flags, prefix=()):
    """Run the benchmark, and check afterwards that it has cleaned up."""
    require_privileges()
    for tool in ("runc", "busybox", "kubectl"):
        require_tool(tool)
    if "--compare=kubernetes" in flags:
        require_tool("kubelet")
    temporary, before = make_home(), host_state()
    command = [*prefix, "env", f"TMPDIR={temporary}", *COMMAND, "bench", "pods", *SMALL, *flags]
    try:
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True) as process:
            try:
                yield process, temporary
            finally:
                process.terminate()
        assert (list(temporary.iterdir()), host_state()) == ([], before)
    finally:
        shutil.rmtree(temporary, ignore_errors=True)


@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.parametrize(
    ("flag", "rootless", "rows"),
    [
        ("--only=start,exec,port-forward", True, 24),
        pytest.param("--compare=kubernetes", False, 42, marks=pytest.mark.campaign),
    ],
)
def test_a_whole_run(flag, rootless, rows):
    with bench(flag, "-o", "json", prefix=as_user() if rootless else ()) as (process, _):
        output, errors = process.communicate()
    assert process.returncode == 0, errors
    found = json.loads(output)
    assert len(found["results"]) == rows
    for side in ["k8slite"] if rootless else ["k8slite", "kubernetes"]:
        assert found["versions"][side][0].isdigit()
        assert all(row[side][0] > 0 for row in found["results"])


@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.parametrize(
    ("side", "number", "code"),
    [
        ("k8slite", signal.SIGTERM, 130),
        pytest.param("kubernetes", signal.SIGKILL, -9, marks=pytest.mark.campaign),
    ],
)
def test_an_interrupted_run_cleans_up(side, number, code):
    flags = ["--compare=kubernetes"] if side == "kubernetes" else []
    with bench("--only=idle", *flags) as (process, temporary):
        assert any(f"{side}: idle" in line for line in process.stderr)
        (work,) = temporary.iterdir()
        cluster = [Path(f"/proc/{each.pid}") for each in process_tree(process.pid)[2:]]
        process.send_signal(number)
        assert "Traceback" not in process.stderr.read()  # which ends when the janitor has exited
        assert process.wait() == code
        assert not [each for each in cluster if each.exists()]
        assert not cgroups.groups_below(cgroups.parent_of(work))
