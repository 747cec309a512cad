"""The kubelet observes whether SIGTERM reaches a server that is not its container's process 1."""

import contextlib
import os
import signal
import subprocess
import sys

import pytest

from k8slite.api.kinds import PODS
from k8slite.kubelet.containers.server_watch import watch_server
from raftkv.base.reports import LISTENERS
from tests.k8slite.kubelet import world
from tests.k8slite.kubelet.test_kubelet_real import log_of, open_real, root  # noqa: F401

pytestmark = pytest.mark.slow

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
with socket.create_server(("127.0.0.1", 0)) as listener:
    # One write, because two servers may share the pipe.
    os.write(1, b"%d %d\\n" % (os.getpid(), listener.getsockname()[1]))
    while True:
        time.sleep(0.05)
"""
START = '"$0" -S -c "$1" "$2"'
FORWARDS = f"trap 'kill $!; wait $!; exit' TERM; {START} & wait"
SWALLOWS = f"trap 'exit 1' TERM; {START} & wait"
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


@pytest.mark.root
@pytest.mark.usefixtures("ptrace")
@pytest.mark.parametrize(
    ("script", "behavior", "signalled", "killed"),
    [
        (SWALLOWS, "exits", False, True),
        (FORWARDS, "exits", True, False),
        (FORWARDS, "default", True, False),
        (FORWARDS, "lingers", True, True),
    ],
)
def test_the_fate_of_a_server_below_a_launcher_is_observed(script, behavior, signalled, killed):
    with container(script, behavior) as first:
        announced(first)
        watch = watch_server(first.pid, ())
        first.terminate()
        if behavior == "lingers":
            assert first.stdout.readline() == b"stopping\n"
        else:
            first.wait()
    assert watch._ended is None or watch._ended.wait(30)  # a busy machine may take long
    seen = watch.result()
    assert seen["traced"]
    assert (seen["launchers"], seen["signalled"], seen["killed"]) == ("sh", signalled, killed)


@pytest.mark.parametrize(
    ("script", "behavior", "launchers"),
    [(f"exec {START}", "exits", ""), (SWALLOWS, "blocks", "sh")],
)
def test_process_1_and_a_server_that_blocks_sigterm_are_not_traced(script, behavior, launchers):
    with container(script, behavior) as first:
        announced(first)
        seen = watch_server(first.pid, ()).result()
    assert (seen["launchers"], seen["traced"]) == (launchers, False)
    assert seen["server"].startswith("python")


def test_the_process_on_a_declared_port_is_the_server():
    with container(f"({START}; true) & {START}; true", "blocks") as first:
        ports = [announced(first)[1], announced(first)[1]]
        found = {watch_server(first.pid, [port]).launchers for port in ports}
    assert found == {("sh",), ("sh", "sh")}


def test_a_container_that_does_not_listen_has_no_server():
    with container("echo; sleep 60; true", "") as first:
        first.stdout.readline()
        assert watch_server(first.pid, ()) is None


@pytest.mark.machine
@pytest.mark.root
@pytest.mark.usefixtures("ptrace")
@pytest.mark.tool("runc")
@pytest.mark.parametrize(("trap", "signalled"), [("exit 1", False), ("kill $!; wait $!", True)])
async def test_the_kubelet_reports_the_server_of_a_deleted_pod(trap, signalled, root):  # noqa: F811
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
            node.api.end("default/p")
            await node.until(lambda: "serverStopped" in reports)
    finally:
        LISTENERS.remove(reports.__setitem__)
    seen = reports["serverStopped"]
    assert seen["traced"]
    assert (seen["launchers"], seen["signalled"], seen["killed"]) == (
        "sh",
        signalled,
        not signalled,
    )
