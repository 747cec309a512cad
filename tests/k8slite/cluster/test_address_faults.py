"""Faults reach what virtual addresses depend on: ARP, neighbour discovery and static pods."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import subprocess

import pytest
import yaml

from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.remote import RemoteFaults
from k8slite.network import namespaces
from k8slite.network.addresses import namespace_name
from tests.k8slite.cluster.real import cluster
from tests.ordinary import make_home
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.root,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.tool("runc"),
    pytest.mark.tool("ip"),
]

STATIC = "/api/v1/namespaces/default/pods/static-node-1"
TARGET = "target: 'pod:default/static-node-1'"
WRITER = "trap exit TERM; while :; do echo x > /data/f; sync /data/f; sleep 0.1; done"
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "static"},
    "spec": {
        "containers": [
            {
                "name": "main",
                "image": "busybox",
                "command": ["sh", "-c", WRITER],
                "volumeMounts": [{"name": "data", "mountPath": "/data"}],
            }
        ],
        "volumes": [{"name": "data", "emptyDir": {}}],
    },
}


@pytest.fixture(scope="module")
def made():
    home = make_home(os.geteuid())
    try:
        with cluster(home / "c", "addresses") as made:
            flags = "--control-planes", "1", "--nodes", "2", "--ip-families", "ipv4,ipv6"
            made.must("up", "--detach", "--fast", *flags, "--disable-service-load-balancer")
            manifests = made.layout.node("node-1") / "manifests"
            manifests.mkdir(exist_ok=True)
            (manifests / "static.json").write_text(json.dumps(POD))
            yield made
    finally:
        subprocess.run(["rm", "-rf", "--one-file-system", home], check=True)


@contextlib.contextmanager
def fault(made, step):
    """Inject a fault, and yield a function that says whether it has taken effect."""
    with contextlib.closing(RemoteFaults(made.layout.socket)) as faults:
        injection = faults.begin_fault(parse_step(yaml.safe_load(step)))
        try:
            yield lambda: faults.inspect_fault(injection.id).evidence.took_effect
        finally:
            faults.end_fault(injection.id)


def resolves(made, family, seconds):
    """Whether node-1 learns the hardware address of node-2 when it sends it a packet."""
    addresses = made.get("/api/v1/nodes/node-2")["status"]["addresses"]
    internal = [entry["address"] for entry in addresses if entry["type"] == "InternalIP"]
    address = internal[family == socket.AF_INET6]
    name = namespace_name(made.layout.network(made.name), "node-1")
    neighbours = ["ip", "-n", name, "neighbour"]
    subprocess.run([*neighbours, "flush", "to", address], check=True)
    with namespaces.inside(namespaces.path_of(name)):
        sock = socket.socket(family, socket.SOCK_DGRAM)

    def is_known():
        sock.sendto(b"", (address, 9))
        return b"lladdr" in subprocess.check_output([*neighbours, "show", "to", address])

    with sock, contextlib.suppress(AssertionError):
        return bool(eventually(is_known, seconds=seconds))
    return False


@pytest.mark.parametrize(
    "step", ["partition: {target: node-2, peers: node-1}", "kill: {target: node-2, for: inf}"]
)
def test_a_dead_or_partitioned_node_answers_neither_arp_nor_neighbour_discovery(made, step):
    with fault(made, step) as took_effect:
        assert not resolves(made, socket.AF_INET, 0.5)
        assert took_effect(), "a packet that waits for ARP in vain is lost too"
        assert not resolves(made, socket.AF_INET6, 0.5)
    assert resolves(made, socket.AF_INET, 60)
    assert resolves(made, socket.AF_INET6, 60)


def running_container(made):
    with contextlib.suppress(OSError, KeyError):
        (status,) = made.get(STATIC)["status"]["containerStatuses"]
        return "running" in status["state"] and status["containerID"]
    return None


@pytest.mark.parametrize(
    ("step", "restarts"),
    [
        (f"pause: {{{TARGET}}}", False),
        (f"stress: {{{TARGET}, cpu: 1}}", False),
        (f"skew: {{{TARGET}, by: 1h}}", False),
        (f"kill: {{{TARGET}, for: inf}}", True),
        (f"restart: {{{TARGET}}}", True),
        (f"corrupt: {{{TARGET}}}", True),
    ],
    ids=lambda value: str(value).partition(":")[0],
)
def test_pod_faults_reach_a_static_pod(made, step, restarts):
    before = eventually(lambda: running_container(made), seconds=90, explain=made.logs)
    with fault(made, step) as took_effect:
        eventually(took_effect, seconds=60, explain=made.logs)
    if restarts:
        eventually(lambda: running_container(made) not in (before, None, False), seconds=90)


def test_deleting_a_static_pod_is_refused_since_it_would_run_on(made):
    eventually(lambda: running_container(made), seconds=90)
    selector = {"pods": {"default": ["static-node-1"]}}
    spec = {"action": "pod-kill", "mode": "all", "selector": selector}
    chaos = {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": "PodChaos", "spec": spec}
    manifest = json.dumps({**chaos, "metadata": {"name": "a"}})
    code, output = made.run("chaos", "chaos-mesh", "--manifest", manifest)
    assert code != 0
    assert "default/static-node-1 is a static pod" in output


def test_a_kill_says_when_it_hits_no_process(made):
    eventually(lambda: running_container(made), seconds=90)
    with fault(made, f"kill: {{{TARGET}, for: inf}}"):
        output = made.must("chaos", "pause", "pod:default/static-node-1")
        made.must("chaos", "heal")
    assert "no process of default/static-node-1 was hit" in output


def test_a_disabled_load_balancer_leaves_services_pending(made):
    services = "/api/v1/namespaces/default/services"
    spec = {"type": "LoadBalancer", "ports": [{"port": 80}], "selector": {"app": "web"}}
    made.get(services, {"metadata": {"name": "web"}, "spec": spec})
    lease = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/cloud-controller-manager"
    renewed = made.get(lease)["spec"]["renewTime"]
    eventually(lambda: made.get(lease)["spec"]["renewTime"] != renewed, seconds=60)
    service = made.get(f"{services}/web")
    assert not service["status"]["loadBalancer"]
    assert "finalizers" not in service["metadata"]
