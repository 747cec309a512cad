"""Light clusters: that each is clean, takes the options of `up`, and leaves nothing behind."""

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from k8slite.cluster.control_socket import control
from k8slite.cluster.launcher.start import CannotStart
from k8slite.cluster.settings.spec import InvalidSpec
from k8slite.cluster.state.layout import find, home
from k8slite.lab.objects.requests import UnknownResource
from k8slite.testing import ApiError, open_light
from tests.k8slite.testing.manifests import WIDGETS, deployment, obj, pod
from tests.waiting import eventually

pytestmark = pytest.mark.slow


def runs(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


@pytest.mark.long
def test_a_new_cluster_has_nothing_of_the_last():
    with open_light() as first:
        first.apply(WIDGETS, obj("Widget", "w", "example.com/v1"), obj("Namespace", "mine"))
        first.advance("1m")
        first.kill("scheduler-leader", seconds=None)
        assert first.status()["health"] == "degraded"
        pid = first.status()["own"]["supervisor"]["pid"]
    assert not first.layout.root.exists()
    eventually(lambda: not runs(pid))
    with open_light() as second:
        with pytest.raises(UnknownResource):
            second.list("widgets")
        assert "mine" not in [each["metadata"]["name"] for each in second.list("namespaces")]
        second.wait_for(second.apply(pod("web"))[0], "Ready")
        assert second.status()["health"] == "healthy"


def test_threads_have_clusters_of_their_own():
    def work(number):
        with open_light() as cluster:
            cluster.apply(obj("ConfigMap", f"of-{number}", metadata={"labels": {"a": "b"}}))
            return [each["metadata"]["name"] for each in cluster.list("cm", selector="a=b")]

    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(work, range(3))) == [["of-0"], ["of-1"], ["of-2"]]


@pytest.mark.long
def test_options_of_up_apply(tmp_path):
    tokens = tmp_path / "tokens.csv"
    tokens.write_text("secret,alice,1,admins\n")
    options = {"token_auth_file": tokens, "controllers": ["*", "-deployment-controller"]}
    with open_light(nodes=2, zones=2, dir=tmp_path / "here", **options) as cluster:
        assert cluster.kubeconfig.parent == tmp_path / "here"
        zones = [n["metadata"]["labels"]["topology.kubernetes.io/zone"] for n in cluster.list("no")]
        assert zones == ["local-a", "local-b"]
        cluster.apply(deployment("web", 1))
        cluster.advance("10s")
        assert cluster.list("replicasets") == []
        server = f"--server=https://{cluster.layout.read()[1].api}"
        as_alice = "--kubeconfig=/dev/null", server, "--token=secret", "--insecure-skip-tls-verify"
        assert "alice" in cluster.kubectl(*as_alice, "auth", "whoami")
    assert not (tmp_path / "here").exists()
    assert not find(cluster.name).root.exists()


def test_wrong_options_are_refused_with_advice(k8slite):
    port = k8slite.layout.read()[1].port
    for options, error, words in (
        ({"node": 2}, InvalidSpec, "did you mean 'nodes'"),
        ({"nodes": "many"}, InvalidSpec, "--nodes"),
        ({"control_planes": 3}, InvalidSpec, "use open_processes"),
        ({"controllers": "nope"}, CannotStart, "no controller is called nope"),
        ({"port": port}, CannotStart, "in use"),
        ({"name": k8slite.name}, CannotStart, "exists already"),
    ):
        with pytest.raises(error, match=words), open_light(**options):
            pytest.fail("it has started")
    assert k8slite.status()["health"] == "healthy"


@pytest.mark.long
def test_the_api_server_can_be_killed_and_keeps_its_objects(k8slite):
    k8slite.apply(deployment("web", 1))
    k8slite.wait_for("deploy/web", "Available")
    assert k8slite.kill("apiserver-1", seconds=0.2) == ["apiserver-1"]
    k8slite.wait_for("deploy/web", "Available")
    k8slite.patch("deploy/web", {"spec": {"replicas": 2}})
    k8slite.advance("15s")  # the back-off of the components' watches
    k8slite.wait_for_all("pods", "Ready", count=2)
    with k8slite.kill("scheduler-leader") as fault:
        k8slite.apply(pod("waiting"))
        k8slite.advance("10s")
        assert "nodeName" not in k8slite.get("pod/waiting")["spec"]
        assert fault.evidence.took_effect
    k8slite.wait_for("pod/waiting", "Ready")
    with pytest.raises(control.Refused, match="real processes"):
        k8slite.pause("apiserver-1")


def test_annotations_script_fake_pods(k8slite):
    k8slite.apply(
        pod("failing", "Never", exit_code=7, run_seconds=30),
        pod("late", start_seconds=100),
        pod("busy", cpu="250m", memory="64Mi"),
    )
    k8slite.advance("1m")
    path = "status.containerStatuses[0].state.terminated.exitCode"
    k8slite.wait_for("pod/failing", fields={"status.phase": "Failed", path: 7}, timeout=0)
    assert k8slite.get("pod/late")["status"]["phase"] == "Pending"
    assert re.search(r"busy +2[45]\dm +64Mi", k8slite.kubectl("top", "pod", "busy"))
    k8slite.advance("1m")
    k8slite.wait_for("pod/late", "Ready", timeout=0)
    with pytest.raises(ApiError, match="not found"):
        k8slite.get("pod/other")


KILLED = """
import time
from k8slite.testing import open_light
with open_light(name="killed") as cluster:
    operator = cluster.run_operator("sleep 1000 & echo $!; wait")
    operator.wait_for_output("\\n")
    print(operator.output().strip(), cluster.layout.lock.read_text().strip(), flush=True)
    time.sleep(1000)
"""


@pytest.mark.long
def test_cluster_and_operator_end_when_their_test_is_killed():
    with subprocess.Popen([sys.executable, "-c", KILLED], stdout=subprocess.PIPE) as test:
        try:
            pids = [int(word) for word in test.stdout.readline().split()]
            assert [runs(pid) for pid in pids] == [True, True]
        finally:
            test.kill()
    eventually(lambda: not any(map(runs, pids)))
    assert not find("killed").root.exists()


def test_a_cluster_is_only_in_the_present_home(tmp_path, monkeypatch):
    with open_light():
        first = home()
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path))
    with open_light() as cluster:
        assert (tmp_path / cluster.name).is_dir()
        assert not (first / cluster.name).exists()


@pytest.mark.long
def test_a_kill_reaches_one_of_many_nodes_in_a_fleet():
    def not_ready():
        conditions = {n["metadata"]["name"]: n["status"]["conditions"] for n in cluster.list("no")}
        ready = ("Ready", "True")
        return [
            n for n, c in conditions.items() if ready not in [(x["type"], x["status"]) for x in c]
        ]

    with open_light(nodes=20) as cluster:
        with cluster.kill("node-7", seconds=None):
            cluster.advance("70s")
            assert eventually(not_ready) == ["node-7"]
        eventually(lambda: not not_ready())
