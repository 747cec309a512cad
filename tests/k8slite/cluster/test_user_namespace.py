"""A whole cluster of an ordinary user: nodes and containers in a user namespace, as for root."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from k8slite.cluster.launcher.cleanup import leftovers
from tests.k8slite.cluster.real import Cluster, cluster
from tests.ordinary import PROJECT, as_user, make_home
from tests.waiting import eventually

pytestmark = [
    pytest.mark.host_network,
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.tool("runc"),
    pytest.mark.tool("iptables-restore"),
]

ASK = (
    "import pathlib as p, k8slite.cluster.host.user_namespace as u; print(u.missing(p.Path({!r})))"
)
LONG = "86399"
"""Seconds of a sleep that nobody else sleeps."""


@pytest.fixture(scope="module")
def whole() -> Iterator[Cluster]:
    home = make_home()
    try:
        command = [*as_user(), sys.executable, "-c", ASK.format(str(home))]
        asked = subprocess.run(command, capture_output=True, text=True, cwd=PROJECT, check=True)
        if words := asked.stdout.strip():
            pytest.skip(words)
        with cluster(home / "clusters", "unrooted", as_user(tun=True)) as made:
            words = made.must("up", "--detach", "--fast", "--control-planes", "1")
            assert "run in a user namespace" in words
            assert "oci pods, iptables proxy" in words
            yield made
        assert os.listdir(home) == []
    finally:
        shutil.rmtree(home)


def pod(name: str, *command: str, **spec: Any) -> dict[str, Any]:
    container = {"name": "main", "image": "busybox", "command": list(command)}
    labels = {"app": name}
    return {
        "metadata": {"name": name, "labels": labels},
        "spec": {"containers": [container], **spec},
    }


def answer(made: Cluster, name: str, script: str) -> str:
    """Run a script in a new pod and return its output, which is the termination message."""
    command = ("sh", "-c", f"({script}) > /dev/termination-log 2>&1")
    made.get("/api/v1/namespaces/default/pods", pod(name, *command, restartPolicy="Never"))

    def ended() -> dict[str, Any]:
        status = made.get(f"/api/v1/namespaces/default/pods/{name}")["status"]
        states = [each["state"] for each in status.get("containerStatuses") or ()]
        return states[0].get("terminated", {}) if states else {}

    message: str = eventually(ended).get("message", "")
    return message


def fetch(host: str, port: int) -> str:
    """The page as fetched from the host; "" if it is not available yet."""
    try:
        with urllib.request.urlopen(f"http://{host}:{port}/", timeout=5) as found:
            text: str = found.read().decode().strip()
            return text
    except OSError:
        return ""


def sleepers() -> set[int]:
    """The PIDs of the processes that sleep for `LONG`."""
    command = ["ps", "-eo", "pid=,stat=,args="]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    rows = (line.split() for line in done.stdout.splitlines())
    return {int(pid) for pid, state, *words in rows if LONG in words and state[0] != "Z"}


def test_a_service_is_reached_from_pods_by_name_and_from_the_machine(whole: Cluster) -> None:
    serve = "hostname > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"
    web = pod("web", "sh", "-c", serve)
    web["spec"]["containers"][0]["ports"] = [{"containerPort": 8080, "hostPort": 8079}]
    whole.get("/api/v1/namespaces/default/pods", web)
    ports = [{"port": 8000, "targetPort": 8080}]
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": ports}
    service = {"metadata": {"name": "web"}, "spec": spec}
    whole.get("/api/v1/namespaces/default/services", service)
    script = "until wget -qO- http://web.default.svc.cluster.local:8000/; do sleep 0.2; done"
    assert answer(whole, "asker", script).split()[-1] == "web"

    found = whole.get("/api/v1/namespaces/default/services/web")
    home = whole.get("/api/v1/namespaces/default/pods/web")["spec"]["nodeName"]
    for node in whole.get("/api/v1/nodes")["items"]:
        addresses = {each["type"]: each["address"] for each in node["status"]["addresses"]}
        port = found["spec"]["ports"][0]["nodePort"]
        if node["metadata"]["name"] == home:
            assert eventually(lambda a=addresses: fetch(a["ExternalIP"], 8079)) == "web"  # type: ignore[misc]
        assert eventually(lambda a=addresses, p=port: fetch(a["ExternalIP"], p)) == "web"  # type: ignore[misc]  # mypy can't infer it
    balancer = found["status"]["loadBalancer"]["ingress"][0]["ip"]
    assert eventually(lambda: fetch(balancer, 8000)) == "web"


@pytest.mark.tool("slirp4netns")
def test_pods_reach_other_machines(whole: Cluster) -> None:
    """Here: an address of this machine that the cluster does not use."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asked:
        try:
            asked.connect(("192.0.2.1", 9))  # sends nothing, but selects a source address
        except OSError as error:
            pytest.skip(f"this machine has no network: {error}")
        address = asked.getsockname()[0]
    with socket.create_server((address, 0)) as server:
        server.settimeout(60)
        port = server.getsockname()[1]

        def serve() -> None:
            client, _ = server.accept()
            with client:
                client.sendall(b"from afar\n")

        with ThreadPoolExecutor(1) as thread:
            served = thread.submit(serve)
            assert answer(whole, "far", f"nc -w 20 {address} {port}") == "from afar\n"
            served.result()


def test_a_container_is_alone_and_its_node_is_not_the_machine(whole: Cluster) -> None:
    assert answer(whole, "alone", "echo $$$$; hostname; ls /home").split() == ["1", "alone"]
    links = answer(whole, "node", "ls /sys/class/net; ls -d /root")
    assert set(links.split()) == {"eth0", "lo", "/root"}


def test_whoever_dies_nothing_is_left_and_all_comes_back(whole: Cluster) -> None:
    # Not on node-2, which is cut off later and may lose its pods.
    # Later tests use this pod too. On a slow machine, its node is down for long enough to evict it.
    sleeper = pod("sleeper", "sleep", LONG, nodeName="node-1", tolerations=[{"operator": "Exists"}])
    whole.get("/api/v1/namespaces/default/pods", sleeper)
    first = eventually(sleepers)
    zygote = whole.status()["own"]["zygote"]["pid"]
    os.kill(zygote, signal.SIGKILL)
    assert eventually(lambda: whole.status()["own"]["zygote"]["pid"] != zygote)
    # The pod may already run again, because a status request can outlast the restart.
    assert eventually(lambda: first.isdisjoint(sleepers()))
    assert eventually(lambda: whole.all_run() and whole.answers())
    assert eventually(sleepers)
    os.kill(whole.status()["own"]["supervisor"]["pid"], signal.SIGKILL)
    assert eventually(lambda: not whole.layout.is_running() and not sleepers())
    whole.must("up", "--detach")
    assert eventually(sleepers)
    whole.must("stop")
    assert not sleepers()
    assert leftovers(whole.name, whole.layout) == []
    whole.must("start")
    assert eventually(sleepers)


def is_ready(made: Cluster, node: str) -> bool:
    conditions = made.get(f"/api/v1/nodes/{node}")["status"]["conditions"]
    return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)


def test_chaos_cuts_a_node_off_also_from_a_network_that_was_made_anew(whole: Cluster) -> None:
    whole.must("chaos", "partition", "node-2", "--for", "inf")
    assert eventually(lambda: not is_ready(whole, "node-2"))
    zygote = whole.status()["own"]["zygote"]["pid"]
    os.kill(zygote, signal.SIGKILL)
    assert eventually(lambda: whole.status()["own"]["zygote"]["pid"] != zygote)
    assert eventually(lambda: whole.row("apiserver-1")["state"] == "running" and whole.answers())
    assert eventually(lambda: is_ready(whole, "node-1"))
    assert not is_ready(whole, "node-2")
    whole.must("chaos", "heal")
    assert eventually(lambda: is_ready(whole, "node-2"))


def test_chaos_kills_a_node_with_its_pods(whole: Cluster) -> None:
    assert eventually(sleepers)
    for node in ("node-1", "node-2"):
        whole.must("chaos", "kill", node, "--for", "inf")
    assert not sleepers()
    whole.must("chaos", "heal")
    assert eventually(whole.all_run)
    assert eventually(sleepers)
    for node in ("node-1", "node-2"):  # a restarted kubelet finds none either
        whole.must("chaos", "kill", node, "--for", "0")
    assert eventually(whole.all_run)
    assert eventually(sleepers)


def test_chaos_cuts_off_a_component_without_privileges(whole: Cluster) -> None:
    def restarts() -> list[int]:
        return [whole.row(name)["restarts"] for name in ("raftkv-1", "apiserver-1")]

    before = restarts()
    whole.must("chaos", "partition", "apiserver-1", "raftkv-1", "--for", "inf")
    assert eventually(lambda: "packets dropped" in whole.must("chaos", "list"))
    whole.must("chaos", "heal")
    assert eventually(whole.answers)
    assert restarts() == before


def test_a_killed_node_closes_no_connection_even_when_it_returns(whole: Cluster) -> None:
    pods = "/api/v1/namespaces/default/pods"
    whole.get(pods, pod("held", "sh", "-c", "sleep 999 | nc -l -p 7000", nodeName="node-2"))
    ip = eventually(lambda: whole.get(f"{pods}/held")["status"].get("podIP"))
    script = f"sleep 999 | until nc {ip} 7000; do sleep 1; done; sleep 999"
    # A probe reports the state of the connection: 1B58 is its port, and 01 is ESTABLISHED.
    probe = {"exec": {"command": ["grep", ":1B58 01", "/proc/net/tcp"]}, "timeoutSeconds": 30}
    holder = pod("holder", "sh", "-c", script, nodeName="node-1")
    probe |= {"periodSeconds": 1, "failureThreshold": 1}
    holder["spec"]["containers"][0]["readinessProbe"] = probe
    whole.get(pods, holder)

    def state(name: str) -> dict[str, Any]:
        return (whole.get(f"{pods}/{name}")["status"].get("containerStatuses") or [{}])[0]

    assert eventually(lambda: state("holder").get("ready"))
    before = state("held")["containerID"]
    whole.must("chaos", "kill", "node-2", "--for", "0")
    assert eventually(lambda: state("held").get("containerID") not in (None, before))
    answer(whole, "later", "sleep 3")  # long enough for a retransmitted FIN, and for the probe
    assert state("holder")["ready"]
