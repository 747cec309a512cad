"""Clusters of real processes, started from tests directly and through the pytest plugin."""

from __future__ import annotations

import contextlib
import http.client
import os
import signal
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from k8slite.cluster.control_socket import control
from k8slite.cluster.launcher.cleanup import leftovers
from k8slite.cluster.launcher.start import CannotStart
from k8slite.cluster.state.layout import Layout, known
from k8slite.kubelet.images.store import ImageStore
from k8slite.lab.worlds.processes.fixture import open_processes
from k8slite.testing import WaitFailed, open_light
from tests.k8slite.kubelet.archives import docker_archive, member, tar
from tests.waiting import eventually

pytestmark = pytest.mark.machine


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    path = tmp_path / "home"
    monkeypatch.setenv("K8SLITE_HOME", str(path))
    yield path
    assert known() == []


@pytest.mark.long
def test_api_servers_alone() -> None:
    with open_processes(control_planes=1, api_only=True, fast=True) as cluster:
        assert list(cluster.status()["components"]) == ["raftkv-1", "apiserver-1"]
        assert "created" in cluster.kubectl("create", "deployment", "web", "--image=web")


@pytest.mark.long
def test_a_cluster_works_is_hurt_and_is_gone() -> None:
    with open_processes(nodes=0, runtime="fake", fast=True) as cluster:
        cluster.kubectl("create", "configmap", "before", "--from-literal=is=there")
        (killed,) = cluster.kill("raft-leader", seconds=None)
        assert cluster.kubectl("get", "configmap", "before", "-o", "jsonpath={.data.is}") == "there"
        assert cluster.status()["components"][killed]["state"] == "killed"
        assert cluster.resume(killed) == [killed]
        with pytest.raises(subprocess.CalledProcessError) as refused:
            cluster.kubectl("get", "nonsense")
        assert "the server doesn't have a resource type" in refused.value.stderr
        with pytest.raises(control.Refused, match="there are raft-leader"):
            cluster.kill("nobody")
        assert "--- apiserver-1.log" in cluster.logs()
        assert cluster.kubectl("apply", "-f", "-", stdin=NAMESPACE) == "namespace/mine created\n"
    assert not cluster.layout.root.exists()
    assert not leftovers(cluster.name, cluster.layout)


SERVER = """
    apiVersion: v1
    kind: Pod
    metadata: {name: web}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: web
        image: busybox
        command: [sh, -c, 'echo hello > index.html; exec httpd -f -p 8080']
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
"""


@pytest.mark.long
@pytest.mark.slow
def test_real_pods_have_forwarded_ports_and_loaded_images(tmp_path: Path) -> None:
    archive = docker_archive(tmp_path / "app.tar", [tar(member("hello", b"world"))], "app:1")
    with open_processes(store="memory", nodes=1, runtime="process", allow_egress=True) as cluster:
        cluster.apply(SERVER)
        cluster.load_image(archive, name="mine:2")
        images = ImageStore(cluster.layout.images).images()
        assert any(name.endswith("mine:2") for image in images for name in image.names)
        cluster.wait_for("pod/web", "Ready", timeout=60)
        with cluster.port_forward("pod/web", 8080) as address:
            with contextlib.closing(http.client.HTTPConnection(address)) as connection:
                connection.request("GET", "/")
                assert connection.getresponse().read() == b"hello\n"
        with pytest.raises(subprocess.CalledProcessError, match='"nope" not found'):
            cluster.port_forward("pod/nope", 80).__enter__()
        with pytest.raises(RuntimeError, match="needs a light cluster"):
            cluster.advance("1m")


NAMESPACE = '{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "mine"}}'


@pytest.mark.long
@pytest.mark.campaign
def test_it_is_gone_also_when_the_test_fails() -> None:
    with (
        pytest.raises(ZeroDivisionError),
        open_processes(control_planes=1, nodes=0, runtime="fake", fast=True) as cluster,
    ):
        raise ZeroDivisionError
    assert not cluster.layout.root.exists()
    assert not leftovers(cluster.name, cluster.layout)


@pytest.mark.long
@pytest.mark.campaign
def test_a_name_that_is_taken_is_refused_and_stays() -> None:
    with (
        open_processes(name="one", control_planes=1, nodes=0, runtime="fake", fast=True) as cluster,
        pytest.raises(CannotStart, match="already"),
        open_processes(name="one", control_planes=1, nodes=0, runtime="fake", fast=True),
    ):
        pass
    assert not cluster.layout.root.exists()


@pytest.mark.long
def test_it_stops_when_who_holds_it_is_killed(home: Path) -> None:
    code = """\
    import time
    from k8slite.lab.worlds.processes.fixture import open_processes
    with open_processes(name="held", control_planes=1, nodes=0, runtime="fake", fast=True):
        print("ready", flush=True)
        time.sleep(600)
    """
    command = [sys.executable, "-c", textwrap.dedent(code)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == "ready\n"
        holder.send_signal(signal.SIGKILL)
    layout = Layout((home / "held").resolve())
    assert eventually(lambda: not layout.is_running() and not leftovers("held", layout))
    subprocess.run(
        [sys.executable, "-m", "k8slite.cli.main", "down", "--name", "held"],
        check=True,
        stdout=subprocess.DEVNULL,
    )


@pytest.mark.long
@pytest.mark.campaign
def test_the_plugin_gives_all_tests_of_a_run_one_cluster(tmp_path: Path) -> None:
    (tmp_path / "test_theirs.py").write_text(
        textwrap.dedent("""\
        def test_one(k8slite_cluster):
            k8slite_cluster.kubectl("create", "namespace", "mine")
            k8slite_cluster.pause("scheduler-1")
            k8slite_cluster.run_operator("sleep 1000")

        def test_two(k8slite_cluster):
            assert k8slite_cluster.status()["faults"] == k8slite_cluster.operators == []
            assert k8slite_cluster.kubectl("get", "namespace", "mine", "-o", "name")
            assert k8slite_cluster.spec.control_planes == 1
        """)
    )
    done = subprocess.run(
        [
            sys.executable,
            "-m",
            "pytest",
            "-q",
            "-p",
            "k8slite.testing.plugin",
            "--k8slite-nodes",
            "0",
            "--k8slite-runtime",
            "fake",
            "test_theirs.py",
        ],
        cwd=tmp_path,
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    assert "2 passed" in done.stdout


def test_the_plugin_costs_others_nothing() -> None:
    """Every run of pytest loads the plugin where k8slite is installed."""
    code = "import sys, k8slite.testing.plugin as _; print(*sys.modules)"
    loaded = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    ours = {name for name in loaded.stdout.split() if name.startswith(("k8slite.", "raftkv"))}
    assert ours - {"raftkv", "raftkv.base"} == {
        "k8slite.testing",
        "k8slite.testing.plugin",
        "raftkv.base.exports",
    }


@pytest.mark.long
def test_a_test_finds_the_new_leader_and_waits_until_the_cluster_is_healthy() -> None:
    with open_processes(api_only=True, fast=True) as cluster:
        former = cluster.wait_leader()
        with cluster.partition(former):
            successor = cluster.wait_leader(other_than=former)
            assert successor in {"raftkv-1", "raftkv-2", "raftkv-3"} - {former}
            with pytest.raises(WaitFailed, match=f"a healthy cluster: .*{former}"):
                cluster.wait_healthy(timeout=0)
        cluster.wait_healthy()
        assert cluster.status()["faults"] == []
        with pytest.raises(control.Refused, match="this cluster has no scheduler"):
            cluster.leader("scheduler")


@pytest.mark.long
def test_a_cluster_without_raftkv_says_how_to_get_it() -> None:
    with open_light() as cluster:
        assert cluster.wait_leader("scheduler") == "scheduler-1"
        cluster.wait_healthy()
        for attempt in (cluster.wait_leader, lambda: cluster.kill("raft-leader")):
            with pytest.raises(control.Refused, match=r"has no raftkv.*control_planes=3"):
                attempt()
        with pytest.raises(ValueError, match="use raft, scheduler or controller-manager"):
            cluster.leader("apiserver")
