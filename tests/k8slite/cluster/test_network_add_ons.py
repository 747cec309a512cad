"""Network faults, reboots and the shipped scenario, on a cluster whose network is an add-on's.

The add-on is examples/network-add-on. To test real ones too, set K8SLITE_TEST_ADD_ONS to a
directory with a manifest NAME.yaml and image archives NAME*.tar for each.
"""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import time
from pathlib import Path

import dns.message
import dns.rcode
import pytest
import yaml

from k8slite.cluster.nodes.hosts import host_of
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.pods.processes import ProcessTable
from k8slite.lab.injection.processes.remote import RemoteFaults
from k8slite.lab.targets.pods import PodInfo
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
    pytest.mark.tool("kubectl"),
]

EXAMPLE = Path(__file__).parents[3] / "examples/network-add-on/host-routes.yaml"
REAL = sorted(Path(os.environ.get("K8SLITE_TEST_ADD_ONS", "/nonexistent")).glob("*.yaml"))
PODS = "/api/v1/namespaces/default/pods"
PATIENCE_SECONDS = 180
DELAY_SECONDS = 0.2
SILENCE_SECONDS = 0.4


class AddOnCluster:
    """The pods `client` and `neighbor` on node-1, and `server` on node-2. All echo on port 7."""

    def __init__(self, made, manifest):
        self.cluster, self.manifest = made, manifest
        self.faults = RemoteFaults(made.layout.socket)
        self.spec, self.place = made.layout.read()

    def deploy(self):
        for archive in self.manifest.parent.glob(f"{self.manifest.stem}*.tar"):
            self.cluster.must("image", "load", str(archive))
        self.kubectl("apply", "-f", str(self.manifest))
        for name, node in (("client", "node-1"), ("neighbor", "node-1"), ("server", "node-2")):
            self.create(name, node)
        spec = {"selector": {"app": "server"}, "ports": [{"port": 7}]}
        service = {"metadata": {"name": "server"}, "spec": spec}
        made = self.cluster.get("/api/v1/namespaces/default/services", service)
        self.service_ip = made["spec"]["clusterIP"]
        self.wait_for_traffic()

    def kubectl(self, *words):
        command = ["kubectl", f"--kubeconfig={self.cluster.layout.kubeconfig}", *words]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def create(self, name, node, host_path=""):
        command = ["nc", "-ll", "-p", "7", "-e", "cat"]
        container = {"name": "main", "image": "busybox", "command": command}
        spec = {"containers": [container], "nodeName": node, "terminationGracePeriodSeconds": 0}
        if host_path:
            container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
            source = {"path": host_path, "type": "DirectoryOrCreate"}
            spec["volumes"] = [{"name": "data", "hostPath": source}]
        self.cluster.get(PODS, {"metadata": {"name": name, "labels": {"app": name}}, "spec": spec})

    def wait(self, condition):
        return eventually(condition, seconds=PATIENCE_SECONDS, explain=self.cluster.logs)

    def ip(self, name):
        if name == "service":
            return self.service_ip
        return self.cluster.get(f"{PODS}/{name}")["status"].get("podIP")

    def pid(self, name):
        (pod,) = PodInfo.of([self.cluster.get(f"{PODS}/{name}")])
        running = ProcessTable(self.cluster.layout.nodes, "oci").containers_of(pod)
        return running[0].pids[0] if running else 0

    def socket_in(self, name, kind=socket.SOCK_STREAM):
        network = self.cluster.layout.network(self.spec.name)
        if name.startswith("node-"):
            path = namespaces.path_of(namespace_name(network, name))
        else:
            path = f"/proc/{self.pid(name)}/ns/net"
        with namespaces.inside(path):
            return socket.socket(socket.AF_INET, kind)

    def connect(self, source, destination, seconds=30.0):
        address = self.ip(destination)
        with contextlib.ExitStack() as stack:
            sock = stack.enter_context(self.socket_in(source))
            sock.settimeout(seconds)
            sock.connect((address or "0.0.0.0", 7))
            stack.pop_all()
        return sock

    def wait_for_traffic(self):
        def echoes(destination):
            with contextlib.suppress(OSError), self.connect("client", destination, 1) as sock:
                return self.ip(destination) and echo_seconds(sock, 1)

        for destination in ("server", "service", "neighbor"):
            self.wait(lambda: echoes(destination))  # noqa: B023

    def boot_id(self, node):
        return self.cluster.get(f"/api/v1/nodes/{node}")["status"]["nodeInfo"]["bootID"]

    def node_file(self, number, path):
        return Path(host_of(self.spec, self.cluster.layout, number).resolve(path))

    @contextlib.contextmanager
    def fault(self, step):
        injection = self.faults.begin_fault(parse_step(yaml.safe_load(step)))
        try:
            yield
        finally:
            ended = self.faults.end_fault(injection.id)
        assert ended.evidence.took_effect, ended.evidence


def echo_seconds(sock, timeout=30.0, size=1):
    """Return how long the echo of a message takes. Raises OSError."""
    began = time.monotonic()
    sock.settimeout(timeout)
    sock.sendall(b"x" * size)
    while size:
        if not (received := sock.recv(size)):
            raise ConnectionResetError
        size -= len(received)
    return time.monotonic() - began


@contextlib.contextmanager
def open_cluster():
    home = make_home(os.geteuid())
    try:
        with cluster(home / "c", "add-on") as made:
            flags = "--control-planes", "1", "--nodes", "2", "--disable-default-cni"
            made.must("up", "--detach", *flags)
            yield made
    finally:
        subprocess.run(["rm", "-rf", "--one-file-system", home], check=True)


@pytest.fixture(scope="module", params=[EXAMPLE, *REAL], ids=lambda path: path.stem)
def lab(request):
    with open_cluster() as made:
        lab = AddOnCluster(made, request.param)
        with contextlib.closing(lab.faults):
            lab.deploy()
            yield lab


CLIENT = "target: 'pod:default/client'"
BOTH = "peers: 'pod:default/server+pod:default/neighbor'"
TO_ALL = [("client", "server"), ("client", "service"), ("client", "neighbor")]
ACROSS = [("client", "server"), ("client", "service"), ("node-2", "client")]
CUTS = {
    "pod": (f"partition: {{{CLIENT}}}", [*TO_ALL, ("node-2", "client")]),
    "to": (f"partition: {{{CLIENT}, direction: to}}", TO_ALL),
    "from": (f"partition: {{{CLIENT}, direction: from}}", TO_ALL),
    "between-pods": (f"partition: {{{CLIENT}, {BOTH}}}", TO_ALL),
    "pod-and-node": (f"partition: {{{CLIENT}, peers: node-2}}", ACROSS),
    "nodes": ("partition: {target: node-1, peers: node-2}", ACROSS),
    "drop": (f"drop: {{{CLIENT}, percent: 100}}", TO_ALL),
}


@pytest.mark.parametrize(("step", "flows"), CUTS.values(), ids=CUTS)
def test_a_cut_stops_new_and_established_connections_until_it_is_healed(lab, step, flows):
    with contextlib.ExitStack() as stack:
        established = [stack.enter_context(lab.connect(*flow)) for flow in flows]
        assert all(map(echo_seconds, established))
        with lab.fault(step):
            for flow, sock in zip(flows, established, strict=True):
                with pytest.raises(TimeoutError):
                    echo_seconds(sock, SILENCE_SECONDS)
                with pytest.raises(TimeoutError):
                    lab.connect(*flow, SILENCE_SECONDS).close()
        for sock in established:
            sock.settimeout(PATIENCE_SECONDS)
            assert sock.recv(1) == b"x"


@pytest.mark.parametrize(
    ("step", "size"),
    [
        (f"delay: {{{CLIENT}, by: {DELAY_SECONDS}s}}", 1),
        (f"delay: {{{CLIENT}, {BOTH}, by: {DELAY_SECONDS}s}}", 1),
        (f"bandwidth: {{{CLIENT}, rate: 400kbit}}", 15_000),
    ],
    ids=["delay", "delay-between-pods", "bandwidth"],
)
def test_every_message_of_new_and_established_connections_is_slow(lab, step, size):
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(lab.connect(*flow)) for flow in TO_ALL]
        assert all(map(echo_seconds, sockets))
        with lab.fault(step):
            sockets += [stack.enter_context(lab.connect(*flow)) for flow in TO_ALL]
            seconds = [echo_seconds(sock, size=size) for sock in sockets for _ in range(2)]
    assert min(seconds) >= DELAY_SECONDS


def test_a_reset_ends_established_connections_and_those_that_follow(lab):
    def is_reset(sock):
        with contextlib.suppress(ConnectionError):
            return not echo_seconds(sock)
        return True

    with lab.connect("client", "service") as established:
        assert echo_seconds(established)
        with lab.fault("reset: {target: 'pod:default/server', every: 500ms, for: inf}"):
            assert is_reset(established)
            with lab.connect("client", "server") as new:
                lab.wait(lambda: is_reset(new))


def test_dns_fails_for_new_and_established_flows(lab):
    def answer(sock):
        sock.settimeout(30)
        query = dns.message.make_query("server.default.svc.cluster.local", "A")
        sock.sendto(query.to_wire(), (lab.place.dns_address, 53))
        return dns.message.from_wire(sock.recv(512)).rcode()

    with lab.socket_in("client", socket.SOCK_DGRAM) as established:
        assert answer(established) == dns.rcode.NOERROR
        with (
            lab.fault(f"fail-dns: {{{CLIENT}}}"),
            lab.socket_in("client", socket.SOCK_DGRAM) as new,
        ):
            assert [answer(established), answer(new)] == [dns.rcode.SERVFAIL] * 2
        assert answer(established) == dns.rcode.NOERROR


def test_a_fault_is_refused_if_the_pods_packets_can_bypass_it(lab):
    network = lab.cluster.layout.network(lab.spec.name)
    ip = ["ip", "-n", namespace_name(network, "node-1")]
    subprocess.run(
        [*ip, "link", "add", "direct", "up", "link", "eth0", "type", "macvlan"], check=True
    )
    route = [*ip, "route", "prepend", f"{lab.ip('client')}/32", "dev", "direct"]
    try:
        subprocess.run(route, check=True)
        code, output = lab.cluster.run("chaos", "delay", "pod:default/client")
    finally:
        subprocess.run([*ip, "link", "delete", "direct"], check=True)
    assert code != 0
    assert "default/client bypass the hooks of pod faults: it is behind the macvlan" in output


def test_a_node_reboots_and_releases_the_address_of_a_pod_that_was_deleted_meanwhile(lab):
    lab.create("doomed", "node-2")
    address = lab.wait(lambda: lab.pid("doomed") and lab.ip("doomed"))

    def is_allocated():
        files = lab.node_file(2, "/var/lib/cni/networks").glob(f"*/{address}")
        records = (lab.cluster.layout.node("node-2") / "network/cni/pods").glob("*.json")
        return any(files) or any(f'"{address}"' in path.read_text() for path in records)

    assert is_allocated()
    boot_id = lab.boot_id("node-2")
    for path in ("/run/volatile", "/etc/kept"):
        lab.node_file(2, path).touch()
    with lab.fault("kill: {target: node-2, for: inf}"):
        lab.kubectl("delete", "pod", "doomed", "--force")
    lab.wait(lambda: lab.boot_id("node-2") != boot_id)
    lab.wait_for_traffic()
    assert not lab.node_file(2, "/run/volatile").exists()
    assert lab.node_file(2, "/etc/kept").exists()
    lab.wait(lambda: lab.ip("server") == address or not is_allocated())


@pytest.mark.tool("mkfs.ext4")
def test_a_power_loss_takes_the_unsynced_writes_to_the_nodes_own_disk(lab):
    lab.create("writer", "node-2", host_path="/var/lib/writer")
    lab.wait(lambda: lab.pid("writer"))
    code, output = lab.cluster.run("chaos", "power-loss", "node-2")
    assert code != 0
    assert "`k8slite chaos prepare-disks node-2`" in output

    boot_id = lab.boot_id("node-2")
    lab.cluster.must("chaos", "prepare-disks", "node-2")
    lab.wait(lambda: lab.boot_id("node-2") != boot_id and lab.pid("writer"))
    lab.wait_for_traffic()
    boot_id = lab.boot_id("node-2")
    script = "cd /data; echo a > synced; sync -f synced; echo b > unsynced"
    lab.kubectl("exec", "writer", "--", "sh", "-ec", script)
    lab.cluster.must("chaos", "power-loss", "node-2")
    assert "node disks powered off: 1" in lab.cluster.must("chaos", "list")
    lab.cluster.must("chaos", "heal")
    lab.wait(lambda: lab.boot_id("node-2") != boot_id)
    lab.wait_for_traffic()
    assert [path.name for path in lab.node_file(2, "/var/lib/writer").iterdir()] == ["synced"]
    lab.cluster.must("stop")
    disk = lab.cluster.layout.node("node-2") / "disk"
    assert (disk / "root/var/lib/writer/synced").read_text() == "a\n"
