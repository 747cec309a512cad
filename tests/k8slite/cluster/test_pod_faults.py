"""Faults of pods on real clusters. A time is only ever checked for being long enough."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import time
import urllib.request

import pytest
import yaml

from k8slite.cluster.control_socket import control
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.remote import RemoteFaults
from tests.k8slite.cluster.real import cluster
from tests.needs import require_privileges
from tests.ordinary import as_user, make_home
from tests.ports import free_port
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

PODS = "/api/v1/namespaces/default/pods"
WEB, CLIENT = "pods:default/app=web", "pod:default/client"
SERVE = (
    "mkdir -p $D && cd $D && echo hello > index.html && head -c 60000 /dev/zero > big"
    " && exec httpd -f -p $IP:$PORT"
)


class Lab:
    """A cluster with the Service `web`, its pod on node-2, and a client on node-1."""

    def __init__(self, made):
        self.cluster = made
        self.faults = RemoteFaults(made.layout.socket)
        self.spec, self.place = made.layout.read()
        self.port = free_port()

    def deploy(self):
        self.create("web", SERVE, "node-2", app="web")
        self.create("client", "exec sleep 600", "node-1")
        spec = {"type": "NodePort", "selector": {"app": "web"}, "ports": [{"port": self.port}]}
        service = {"metadata": {"name": "web"}, "spec": spec}
        self.service = self.cluster.get("/api/v1/namespaces/default/services", service)["spec"]
        self.wait_until_healthy()

    def create(self, name, script, node, **labels):
        directory = "/w" if self.spec.bridged else str(self.cluster.layout.node(node) / name)
        env = [
            {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "PORT", "value": str(self.port)},
            {"name": "D", "value": directory},
        ]
        container = {
            "name": "main",
            "image": "busybox",
            "command": ["sh", "-c", script],
            "env": env,
        }
        spec = {"containers": [container], "nodeName": node, "terminationGracePeriodSeconds": 0}
        self.cluster.get(PODS, {"metadata": {"name": name, "labels": labels}, "spec": spec})

    def label(self, pod, label):
        command = ["kubectl", f"--kubeconfig={self.cluster.layout.kubeconfig}", "label", "pod"]
        subprocess.run([*command, pod, label, "--overwrite"], check=True, timeout=60)

    def container(self, pod):
        status = self.cluster.get(f"{PODS}/{pod}")["status"]
        return (status.get("containerStatuses") or [{}])[0]

    def ip(self, pod):
        return self.cluster.get(f"{PODS}/{pod}")["status"]["podIP"]

    def wait_until_healthy(self):
        assert eventually(lambda: self.container("client").get("ready"))
        eventually(lambda: self.from_machine(timeout=2), explain=self.cluster.logs)

    def from_machine(self, path="", timeout=20.0):
        """The seconds that a request to the node port takes; None if it fails."""
        port = self.service["ports"][0]["nodePort"]
        url, began = f"http://{self.place.outer_address(1)}:{port}/{path}", time.monotonic()
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(url, timeout=timeout) as answer:
                assert len(answer.read()) == (60000 if path else 6)
        except OSError:
            return None
        return time.monotonic() - began

    def run(self, pod, script):
        """The output of a script in a pod."""
        command = ["kubectl", f"--kubeconfig={self.cluster.layout.kubeconfig}", "exec", pod, "--"]
        done = subprocess.run(
            [*command, "sh", "-c", f"({script}) 2>&1; true"],
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def reaches_service(self, seconds):
        url = f"{self.service['clusterIP']}:{self.port}"
        return "hello" in self.run("client", f"timeout {seconds} wget -qO- {url}")

    def mesh(self, kind, spec, **metadata):
        manifest = {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": kind, "metadata": metadata}
        spec = {"mode": "all", "selector": {"labelSelectors": {"app": "web"}}} | yaml.safe_load(
            spec
        )
        return self.faults.inject(parse_step({"chaosMesh": {**manifest, "spec": spec}}))

    def injector(self):
        """The pid of the process that listens on the injector's socket."""
        with socket.socket(socket.AF_UNIX) as sock:
            sock.connect(str(self.cluster.layout.socket.with_name("pod-faults.sock")))
            return struct.unpack("iII", sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[
                0
            ]


@contextlib.contextmanager
def open_lab(*flags, as_root=False):
    home = make_home(os.geteuid()) if as_root else make_home()
    try:
        with cluster(home / "c", "pod-faults", () if as_root else as_user()) as made:
            code, words = made.run("up", "--detach", "--control-planes", "1", *flags)
            if "--runtime oci is not available" in words:
                pytest.skip(words)
            assert code == 0, words
            yield Lab(made)
    finally:
        shutil.rmtree(home)


@pytest.fixture(scope="module")
def shared(request):
    user, *flags = request.param.split()
    if user == "root":
        require_privileges()
    with open_lab(*flags, as_root=user == "root") as made:
        made.deploy()
        yield made


@pytest.fixture
def lab(shared):
    yield shared
    shared.faults.heal()
    shared.wait_until_healthy()


ROOTLESS = "user --runtime oci --proxy iptables"
ROOT = "root --runtime oci --proxy nftables"
PROCESSES = "user --runtime process"


def on(*clusters):
    return pytest.mark.parametrize("shared", clusters, indirect=True)


@on(ROOTLESS, ROOT, PROCESSES)
def test_delays_add_up_through_a_service_and_heal_in_any_order(lab):
    first = lab.faults.delay(WEB, by="100ms")
    assert first == ["default/web"]
    assert not first.evidence.took_effect
    second = lab.faults.delay("pod:default/web", by="160ms", jitter="10ms")
    assert lab.from_machine() >= 2 * 0.25  # the handshake and the response
    first.heal()
    assert first.evidence.took_effect
    before = second.evidence.counters["packets delayed"]
    assert lab.from_machine() >= 2 * 0.15
    assert second.evidence.counters["packets delayed"] > before


@on(ROOTLESS, ROOT, PROCESSES)
def test_partition_and_bandwidth(lab):
    with lab.faults.partition(WEB) as cut:
        assert lab.from_machine(timeout=0.5) is None
        assert cut.evidence.counters["packets dropped"]
    with lab.faults.bandwidth(WEB, rate="100kB/s"):
        assert lab.from_machine("big") >= 0.6


@on(ROOTLESS, ROOT)
def test_a_fault_between_pods_spares_others_also_through_a_service(lab):
    for ends in ((WEB, CLIENT), (CLIENT, WEB)):  # the replies, and then the requests
        with lab.faults.partition(*ends, direction="to") as cut:
            assert not lab.reaches_service(1)
            assert lab.from_machine()
            assert cut.evidence.took_effect
    assert lab.reaches_service(20)


@on(ROOTLESS, ROOT)
def test_each_packet_meets_each_fault_once_in_its_direction(lab):
    # New pods, as the others may still retransmit for connections of earlier tests.
    lab.create("near", "exec sleep 600", "node-1")
    lab.create("far", "exec sleep 600", "node-2")
    assert eventually(lambda: all(lab.container(name).get("ready") for name in ("near", "far")))
    expected = [
        (lab.faults.delay("pod:far", by="1ms"), 1),
        (lab.faults.delay("pod:near", by="1ms", direction="both"), 2),
        (lab.faults.delay("pod:far", "pod:near", by="1ms", direction="from"), 1),
        (lab.faults.delay("node-2", "pod:near", by="1ms"), 2),
        (lab.faults.delay("pod:near", "apiserver-all", by="1ms"), 0),
    ]
    assert "1 packets received" in lab.run("near", f"ping -c 1 {lab.ip('far')}")
    counted = [fault.evidence.counters.get("packets delayed", 0) for fault, _ in expected]
    assert counted == [count for _, count in expected]


@on(ROOTLESS)
def test_dns_fails_for_the_named_names_only(lab):
    def look_up(name):
        return lab.run("client", f"nslookup -type=a {name}.default.svc.cluster.local.")

    with lab.faults.fail_dns(CLIENT, names=["WEB.*"]) as failing:
        assert "SERVFAIL" in look_up("web")
        assert lab.place.service_address(1) in look_up("kubernetes")
        assert failing.evidence.counters["DNS answers replaced"]
    with lab.mesh("DNSChaos", "{action: random, selector: {pods: {default: [client]}}}"):
        assert "Address: 198.1" in look_up("web")
    assert lab.service["clusterIP"] in look_up("web")


@on(ROOTLESS)
def test_not_one_packet_of_a_later_pod_escapes(lab):
    with lab.faults.partition("pods:default/app=late") as cut:
        assert cut.injection.notes == ("no running pod matches pods:default/app=late yet",)
        script = f"ping -c 1 -W 1 {lab.ip('web')}; exec sleep 600"
        lab.create("late", script, "node-1", app="late")
        assert eventually(lambda: "received" in lab.cluster.text(f"{PODS}/late/log"))
        assert "0 packets received" in lab.cluster.text(f"{PODS}/late/log")


@on(ROOTLESS, PROCESSES)
def test_a_pause_outlasts_that_of_the_node_and_the_death_of_the_injector(lab):
    paused = lab.faults.pause(WEB)
    assert paused.evidence.counters == {"containers stopped": 1}
    lab.faults.pause("node-2").heal()
    os.kill(lab.injector(), signal.SIGKILL)
    assert paused.evidence.took_effect
    assert lab.from_machine(timeout=0.5) is None
    paused.heal()
    assert eventually(lambda: lab.from_machine(timeout=2))
    assert lab.container("web")["restartCount"] == 0


@on(ROOTLESS, PROCESSES)
def test_a_fault_stays_with_its_pod_when_the_label_moves(lab):
    lab.create("old", "exec sleep 600", "node-1", role="primary")
    assert eventually(lambda: lab.container("old").get("ready"))
    primary = "pods:default/role=primary"
    with lab.faults.pause(primary) as paused, lab.faults.partition(primary) as cut:
        lab.label("old", "role=replica")
        lab.label("web", "role=primary")
        lab.create("born", "exec sleep 600", "node-1", role="primary")
        assert eventually(lambda: "default/born" in str(lab.cluster.status()["faults"]))
        assert eventually(lambda: paused.evidence.counters.get("starts held back"))
        assert lab.from_machine()
        assert paused.evidence.counters["containers stopped"] == 1
    assert paused.injection.targets == cut.injection.targets == ("default/old", "default/born")


@on(ROOT, PROCESSES)
def test_a_killed_pod_stays_dead_until_the_end_and_so_does_a_later_one(lab):
    lab.create("first", "exec sleep 600", "node-1", app="victim")
    assert eventually(lambda: lab.container("first").get("ready"))
    with lab.faults.kill("pods:default/app=victim", seconds="10m") as killed:
        lab.create("second", "exec sleep 600", "node-2", app="victim")
        counters = {"containers killed": 1, "starts held back": 2}
        eventually(lambda: killed.evidence.counters == counters, explain=lambda: killed.evidence)
        assert eventually(lambda: not lab.container("first")["ready"])
        assert not lab.container("second").get("ready")
    assert eventually(lambda: lab.container("first")["ready"] and lab.container("second")["ready"])
    assert lab.container("first")["lastState"]["terminated"]["exitCode"] == 137


@on(ROOT)
def test_manifests_of_chaos_mesh(lab):
    service = f"'{lab.service['clusterIP']}:{lab.port}'"
    client = "selector: {pods: {default: [client]}}"
    with lab.mesh("NetworkChaos", f"{{action: partition, {client}, externalTargets: [{service}]}}"):
        assert not lab.reaches_service(1)
        assert "1 packets received" in lab.run("client", f"ping -c 1 {lab.ip('web')}")
    by_name = f"{{action: partition, {client}, externalTargets: [web.default], direction: from}}"
    lab.mesh("NetworkChaos", by_name, name="cut")
    assert not lab.reaches_service(1)
    with lab.mesh("NetworkChaos", by_name.replace("web.default", "198.18.0.1"), name="cut"):
        eventually(lambda: lab.reaches_service(1))  # the manifest has replaced the first
    with pytest.raises(control.Refused, match="default/client has no container 'app', but main"):
        lab.mesh("PodChaos", f"{{action: container-kill, containerNames: [app], {client}}}")
    lab.mesh("PodChaos", f"{{action: container-kill, containerNames: [main], {client}}}")
    assert eventually(lambda: lab.container("client")["restartCount"] == 1)
    with pytest.raises(control.Refused, match="no running pod matches"):
        lab.mesh("PodChaos", "{action: pod-kill, selector: {namespaces: [none]}}")


@on(PROCESSES)
def test_plain_processes_refuse_what_they_cannot_do(lab):
    code, words = lab.cluster.run("chaos", "fail-dns", WEB)
    assert code
    assert "fail-dns of pods is not possible where pods are plain processes" in words


def test_pods_of_fake_nodes_are_deleted():
    with open_lab("--runtime", "fake") as lab:
        for name in ("a", "b", "c"):
            lab.create(name, "true", "node-1", app="web")
        (first,) = lab.mesh("PodChaos", "{action: pod-kill, mode: one}")
        left = json.dumps(lab.cluster.get(PODS)["items"])
        assert [name for name in "abc" if f'"name": "{name}"' not in left] == [first[-1]]
        lab.faults.kill(WEB)
        assert not lab.cluster.get(PODS)["items"]
        with pytest.raises(control.Refused, match="pause of pods is not possible on fake nodes"):
            lab.faults.pause(WEB)


@on(ROOTLESS, PROCESSES)
def test_without_root_a_volume_can_be_lost_but_not_lose_power(lab):
    script = "cd $K8SLITE_ROOT/data && echo found $(ls) && touch file && exec sleep 600"
    container = {"name": "main", "image": "busybox", "command": ["sh", "-c", script]}
    spec = {
        "containers": [{**container, "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
        "volumes": [{"name": "data", "emptyDir": {}}],
        "terminationGracePeriodSeconds": 0,
    }
    lab.cluster.get(PODS, {"metadata": {"name": "db"}, "spec": spec})
    try:
        assert eventually(lambda: list(lab.cluster.layout.nodes.glob("*/pods/*/*/*/data/file")))
        with pytest.raises(control.Refused, match="power-loss of pods needs root"):
            lab.faults.power_loss("pod:default/db")

        assert "volumes erased: 1" in lab.faults.lose_disk("pod:default/db").evidence.text

        assert eventually(lambda: lab.container("db").get("restartCount"))
        assert eventually(lambda: lab.cluster.text(f"{PODS}/db/log")) == "found\n"
    finally:
        lab.cluster.get(f"{PODS}/db", method="DELETE")
