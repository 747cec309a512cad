"""Whole clusters with containerd as the runtime, or with CNI plugins."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from k8slite.cluster.launcher.cleanup import leftovers
from tests.k8slite.cluster import node_files
from tests.k8slite.cluster.privileged import assert_confined
from tests.k8slite.cluster.real import Cluster, cluster
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.root,
    pytest.mark.tool("iptables-restore"),
]
containerd = pytest.mark.tool("containerd")
PLUGINS = f"/usr/lib/cni:{sys.prefix}/lib/cni"
NETWORK = Path(__file__).parents[3] / "examples/bridge.conflist"
PODS = "/api/v1/namespaces/default/pods"


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("home"), "cri") as made:
        made.must("up", "--detach", "--fast", "--runtime", "cri", "--control-planes", "1")
        yield made


def pod(name: str, node: str, script: str, **spec: Any) -> dict[str, Any]:
    field = {"fieldRef": {"fieldPath": "status.hostIP"}}
    container = {
        "name": "main",
        "image": "busybox",
        "command": ["sh", "-c", script],
        "env": [{"name": "NODE", "valueFrom": field}],
    }
    return {
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {"nodeName": node, "containers": [container], "restartPolicy": "Never", **spec},
    }


ASK = 'until [ "$(wget -qO- http://server)" = hello ]; do sleep 0.2; done'


def serve(made: Cluster, **port: int) -> None:
    """A pod on node-1, behind a Service."""
    ports = [{"port": 80, "targetPort": 8080}]
    service = {"metadata": {"name": "server"}, "spec": {"selector": {"app": "server"}}}
    service["spec"]["ports"] = ports  # type: ignore[assignment]  # a mixed bag
    made.get("/api/v1/namespaces/default/services", service)
    server = pod("server", "node-1", "cd /tmp && echo hello > index.html && exec httpd -f -p 8080")
    server["spec"]["containers"][0]["ports"] = [{"containerPort": 8080, **port}]
    made.get(PODS, server)


def phase(made: Cluster, name: str) -> str:
    return str(made.get(f"{PODS}/{name}")["status"].get("phase"))


@containerd
def test_agents_and_privileged_pods_see_their_node_and_not_the_machine(made: Cluster) -> None:
    node_files.assert_agents_see_the_nodes_proc(made)
    assert_confined(made)


@containerd
def test_pods_reach_each_other_by_their_services(made: Cluster) -> None:
    service = {"selector": {"app": "server"}, "ports": [{"port": 80, "targetPort": 8080}]}
    made.get(
        "/api/v1/namespaces/default/services", {"metadata": {"name": "server"}, "spec": service}
    )
    serve = "cd /tmp && echo hello > index.html && exec httpd -f -p 8080"
    made.get(PODS, pod("server", "node-1", serve))
    ask = 'until [ "$(wget -qO- http://server)" = hello ]; do sleep 0.2; done'
    made.get(PODS, pod("client", "node-2", ask))
    made.get(PODS, pod("on-node", "node-2", 'ip -4 -o addr | grep -q " $NODE/"', hostNetwork=True))
    for name in ("client", "on-node"):
        eventually(
            lambda name=name: phase(made, name) == "Succeeded", explain=lambda name=name: name
        )
    found = made.get(f"{PODS}/server")["status"]
    assert found["podIP"].startswith("10.244.1.")
    assert found["containerStatuses"][0]["containerID"].startswith("containerd://")


@containerd
def test_it_comes_back_and_leaves_nothing(made: Cluster) -> None:
    made.get(PODS, pod("sleeper", "node-1", "sleep 1000"))
    assert eventually(lambda: phase(made, "sleeper") == "Running")
    made.kill_all()
    made.must("up", "--detach")
    assert eventually(lambda: phase(made, "sleeper") != "Running")  # its container has been removed
    made.must("stop")
    assert leftovers(made.name, made.layout) == []


@pytest.mark.tool("runc")
@pytest.mark.tool("bridge", path=PLUGINS)
@pytest.mark.campaign
def test_plugins_connect_pods(tmp_path: Path) -> None:
    """This includes pods on one node, where a bridge would bypass the rules of Services."""
    with cluster(tmp_path, "cni") as made:
        plugins = ("--cni-conf", str(NETWORK), "--cni-bin-dir", PLUGINS)
        made.must("up", "--detach", "--fast", "--runtime", "oci", "--control-planes", "1", *plugins)
        serve(made, hostPort=9090)
        for number in (1, 2):
            made.get(PODS, pod(f"client-{number}", f"node-{number}", ASK))
        for name in ("client-1", "client-2"):
            eventually(
                lambda name=name: phase(made, name) == "Succeeded", explain=lambda name=name: name
            )
        found = made.get(f"{PODS}/server")["status"]
        assert found["podIP"].startswith("10.244.1.")
        with urlopen(f"http://{found['hostIP']}:9090/", timeout=10) as answer:
            assert answer.read() == b"hello\n"
        made.must("stop")
        assert leftovers(made.name, made.layout) == []
