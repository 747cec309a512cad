"""The kubelet observes whether SIGTERM reaches a server that is not its container's process 1."""

import contextlib
import os
import re
import select
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from k8slite.api.kinds import PODS
from k8slite.kubelet.containers import process_signals
from k8slite.kubelet.containers.server_watch import watch_server
from k8slite.kubelet.containers.signal_tracing import is_trace_requested, requesting_traces
from k8slite.kubelet.paths import Paths
from raftkv.base.reports import LISTENERS
from tests.k8slite.kubelet import world
from tests.k8slite.kubelet.test_kubelet_real import log_of, open_real, root  # noqa: F401
from tests.waiting import eventually

pytestmark = pytest.mark.slow

KEEPS_EXIT_STATUS = [*map(int, re.findall(r"\d+", os.uname().release)[:2])] >= [6, 15]
SERVER = """
import os, signal, socket, sys, time
def stop(*_):
    print("stopping", flush=True)
    if sys.argv[1] == "exits":
        os._exit(0)
if sys.argv[1] != "default":
    signal.signal(signal.SIGTERM, stop)
if sys.argv[1] == "blocks":
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
if sys.argv[1] == "awaits":
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
with socket.create_server(("127.0.0.1", 0)) as listener:
    # One write, because two servers may share the pipe.
    os.write(1, b"%d %d\\n" % (os.getpid(), listener.getsockname()[1]))
    if sys.argv[1] == "awaits":
        stop(signal.sigwait([signal.SIGTERM]))
    time.sleep(600)
"""
START = '"$0" -S -c "$1" "$2"'
FORWARDS = f"trap 'kill $!; wait $!; exit' TERM; {START} & wait"
SWALLOWS = f"trap 'exit 1' TERM; {START} & wait"
IS_DEAF = f"{START}; true"
TRACES_ITS_CHILD = """
import ctypes, subprocess
with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
    seize, null = 0x4206, ctypes.c_void_p()
    refused = ctypes.CDLL(None).ptrace(seize, child.pid, null, null)
    child.kill()
print("refused" if refused else "allowed")
"""


@pytest.fixture(scope="module")
def ptrace():
    """Skip if the host forbids ptrace. The probe shares no code with the tracer under test."""
    command = [sys.executable, "-ISc", TRACES_ITS_CHILD]
    if subprocess.check_output(command, text=True) == "refused\n":
        pytest.skip("the host forbids ptrace")


@contextlib.contextmanager
def container(script, behavior):
    """Run a shell script in a process group, which is killed at the end as a container is."""
    command = ["sh", "-c", script, sys.executable, SERVER, behavior]
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as first:
        try:
            yield first
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(first.pid, signal.SIGKILL)


def announced(first):
    return tuple(map(int, first.stdout.readline().split()))


def watched(first, **options):
    """Watch the server once it and its launcher sleep. Returns the watch and the server's PID."""
    pid, _ = announced(first)
    assert eventually(lambda: all(status_of(p, "State") == "S" for p in (pid, first.pid)))
    return watch_server(first.pid, (), **options), pid


def status_of(pid, field):
    return re.search(rf"{field}:\s(\w+)", Path(f"/proc/{pid}/status").read_text())[1]


def stop(script, behavior, **options):
    """Send SIGTERM to the launcher, then kill what is left, and return the watch's result."""
    with container(script, behavior) as first:
        watch, pid = watched(first, **options)
        tracer = int(status_of(pid, "TracerPid"))
        assert options.get("traces") or not tracer
        first.terminate()
        if script == FORWARDS and behavior in ("lingers", "awaits"):
            assert first.stdout.readline() == b"stopping\n"
        else:
            first.wait()
    return watch.result(30)  # a busy machine may take long


@pytest.mark.root
@pytest.mark.usefixtures("ptrace")
@pytest.mark.parametrize(
    ("script", "behavior", "signalled", "killed"),
    [
        (SWALLOWS, "exits", False, True),
        (FORWARDS, "exits", True, False),
        (FORWARDS, "default", True, False),
        (FORWARDS, "lingers", True, True),
        (f"trap 'kill $!; kill -9 $!; exit' TERM; {START} & wait", "lingers", True, True),
    ],
)
def test_a_requested_trace_shows_whether_the_signal_arrived(script, behavior, signalled, killed):
    seen = stop(script, behavior, traces=True)
    assert (seen["traced"], seen["missed"]) == (True, not signalled)
    assert (seen["launchers"], seen["signalled"], seen["killed"]) == ("sh", signalled, killed)


@pytest.mark.root
@pytest.mark.usefixtures("ptrace")
@pytest.mark.parametrize("frozen", ["server", "tracer"])
def test_a_signal_counts_although_sigkill_overtakes_it(frozen):
    """A launcher that exits at once kills its server before that or the tracer has run."""
    with container(IS_DEAF, "lingers") as first:
        watch, pid = watched(first, traces=True)
        tracer = int(status_of(pid, "TracerPid"))
        if frozen == "server":
            os.kill(pid, signal.SIGSTOP)
            assert eventually(lambda: status_of(pid, "State") == "t")
            assert eventually(lambda: "sigtimedwait" in Path(f"/proc/{tracer}/wchan").read_text())
        os.kill(tracer, signal.SIGSTOP)
        try:
            assert eventually(lambda: status_of(tracer, "State") == "T")
            os.kill(pid, signal.SIGTERM)
            assert eventually(lambda: status_of(pid, "State") == "t")
            os.kill(pid, signal.SIGKILL)
            assert eventually(lambda: status_of(pid, "State") == "Z")
        finally:
            os.kill(tracer, signal.SIGCONT)
        seen = watch.result(30)
    assert (seen["signalled"], seen["missed"], seen["killed"]) == (True, False, True)


@pytest.mark.parametrize(
    ("script", "behavior", "options", "missed", "killed"),
    [
        pytest.param(IS_DEAF, "exits", {}, True, True, id="the launcher has no handler"),
        pytest.param(IS_DEAF, "exits", {"has_hook": True}, False, True, id="a hook may signal"),
        pytest.param(SWALLOWS, "exits", {}, False, True, id="only a trace can tell"),
        pytest.param(FORWARDS, "exits", {}, False, False, id="it exits by itself"),
        pytest.param(FORWARDS, "default", {}, False, False, id="SIGTERM ends it"),
        pytest.param(FORWARDS, "awaits", {}, False, True, id="sigwait"),
        pytest.param(FORWARDS, "awaits", {"traces": True}, False, True, id="sigwait, if traced"),
    ],
)
def test_a_missed_signal_is_claimed_only_with_proof(script, behavior, options, missed, killed):
    seen = stop(script, behavior, **options)
    assert (seen["traced"], seen["missed"]) == (False, missed)
    assert (seen["ended"], seen["killed"]) == (KEEPS_EXIT_STATUS, killed and KEEPS_EXIT_STATUS)


@pytest.mark.root
@pytest.mark.usefixtures("ptrace")
@pytest.mark.parametrize("traces", [False, True])
def test_before_linux_6_15_only_a_trace_shows_how_a_server_ended(traces, monkeypatch):
    monkeypatch.setattr(process_signals, "PIDFD_GET_INFO", 0xC040FFFF)  # which no kernel knows
    seen = stop(SWALLOWS, "exits", traces=traces)
    assert (seen["ended"], seen["killed"], seen["missed"]) == (traces, traces, traces)


def test_a_killed_server_that_sigterm_would_have_ended_never_got_it():
    assert stop(SWALLOWS, "default")["missed"] == KEEPS_EXIT_STATUS


@pytest.mark.parametrize(
    ("script", "behavior", "launchers"),
    [(f"exec {START}", "exits", ""), (SWALLOWS, "blocks", "sh")],
)
def test_process_1_and_a_server_that_blocks_sigterm_are_not_traced(script, behavior, launchers):
    seen = stop(script, behavior, traces=True)
    assert (seen["launchers"], seen["traced"], seen["missed"]) == (launchers, False, False)
    assert seen["server"].startswith("python")


@pytest.mark.root
@pytest.mark.usefixtures("ptrace")
def test_a_traced_server_keeps_running_while_its_watcher_is_paused():
    with container(FORWARDS, "lingers") as first:
        pid, _ = announced(first)
        watches = f"from {watch_server.__module__} import *; import os, signal\n"
        watches += (
            f"watch = watch_server({first.pid}, (), traces=True); os.killpg(0, signal.SIGSTOP)"
        )
        with subprocess.Popen([sys.executable, "-c", watches], start_new_session=True) as kubelet:
            try:
                assert eventually(lambda: status_of(kubelet.pid, "State") == "T")
                assert status_of(pid, "TracerPid") != "0"
                first.terminate()
                assert select.select([first.stdout], [], [], 30)[0]
            finally:
                kubelet.kill()


def test_a_trace_is_requested_only_for_the_named_containers_while_the_requester_lives(tmp_path):
    paths = Paths(tmp_path)
    assert not is_trace_requested(paths, "shop", "web")
    with requesting_traces(paths, ["shop/web"]):
        assert is_trace_requested(paths, "shop", "web")
        assert not is_trace_requested(paths, "default", "web")
        (request,) = tmp_path.iterdir()
        text = request.read_text()
    assert not is_trace_requested(paths, "shop", "web")
    request.write_text(text)  # as a requester that was killed leaves it
    assert not is_trace_requested(paths, "shop", "web")


def test_the_process_on_a_declared_port_is_the_server():
    with container(f"({START}; true) & {START}; true", "blocks") as first:
        ports = [announced(first)[1], announced(first)[1]]
        found = {watch_server(first.pid, [port]).result(0)["launchers"] for port in ports}
    assert found == {"sh", "sh > sh"}


def test_a_container_that_does_not_listen_has_no_server():
    with container("echo; sleep 60; true", "") as first:
        first.stdout.readline()
        assert watch_server(first.pid, ()) is None


@pytest.mark.machine
@pytest.mark.root
@pytest.mark.usefixtures("ptrace")
@pytest.mark.tool("runc")
@pytest.mark.parametrize(("trap", "signalled"), [("exit 1", False), ("kill $!; wait $!", True)])
@pytest.mark.parametrize("traced", [False, True])
async def test_the_kubelet_reports_the_server_of_a_deleted_pod(trap, signalled, traced, root):  # noqa: F811
    reports = {}
    script = (
        f"trap '{trap}' TERM; httpd -f -p 8080 & "
        "until netstat -ltn | grep 8080; do sleep 0.1; done; wait"
    )
    LISTENERS.append(reports.__setitem__)
    try:
        async with open_real("oci", root) as node:
            node.api.add(PODS, world.pod(containers=[world.container("c", "sh", "-c", script)]))
            await node.until(lambda: "LISTEN" in log_of(root))
            with requesting_traces(Paths(Path(root)), ["default/c"] if traced else []):
                node.api.end("default/p")
                await node.until(lambda: "serverStopped" in reports)
    finally:
        LISTENERS.remove(reports.__setitem__)
    seen = reports["serverStopped"]
    assert (seen["launchers"], seen["traced"]) == ("sh", traced)
    assert seen["signalled"] == (traced and signalled)
    assert seen["killed"] == ((traced or KEEPS_EXIT_STATUS) and not signalled)
    if traced or signalled:  # httpd handles SIGHUP, so only a trace proves that no signal came
        assert seen["missed"] == (not signalled)
