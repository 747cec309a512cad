"""Clusters whose nodes are hosts of their own, and whose network comes from an add-on."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from k8slite.cluster.host import requirements
from k8slite.cluster.host.capabilities import UnsupportedOption
from k8slite.cluster.host.problem import Problem
from k8slite.cluster.options.reading import new_spec, parse_options
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.upstream.pod_routes import routes_to
from k8slite.kubelet.host.install import find_reference_plugins
from tests.k8slite.cluster import node_files
from tests.k8slite.cluster.privileged import assert_confined
from tests.k8slite.cluster.real import Cluster, cluster
from tests.ordinary import as_user, make_home
from tests.waiting import eventually

PODS = "/api/v1/namespaces/default/pods"
KIND = {"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}
REBOOTS = "/api/v1/namespaces/default/events?fieldSelector=reason=Rebooted"
AGENT = """
echo net.ipv4.tcp_keepalive_time=123 > /host/etc/sysctl.d/90-agent.conf
echo 17 > /proc/sys/net/ipv4/tcp_fin_timeout
echo 192.0.2.7 mirror >> /host/etc/hosts
chroot /host grep -q k8slite /bin/systemctl && chroot /host /bin/systemctl reboot
"""
SMALL = ("--detach", "--fast", "--control-planes", "1")


@pytest.fixture
def has_containers(monkeypatch):
    monkeypatch.setattr(requirements, "container_problem", lambda directory: None)
    monkeypatch.setattr(requirements, "limits_problem", lambda: None)


@pytest.mark.usefixtures("has_containers")
@pytest.mark.parametrize(
    "options",
    [
        {"disable_default_cni": True},
        {"config": {**KIND, "networking": {"disableDefaultCNI": True}}},
        {
            "config": {
                **KIND,
                "networking": {"disableDefaultCNI": True},
                "nodes": [{"extraMounts": [{"hostPath": "/tmp", "containerPath": "/opt/cni/bin"}]}],
            }
        },
    ],
)
def test_leaving_the_network_to_an_add_on_implies_isolated_nodes(options, tmp_path):
    spec, _ = new_spec(parse_options("a", options), tmp_path)
    assert (spec.isolated_nodes, spec.has_pod_network) == (True, False)


@pytest.mark.usefixtures("has_containers")
@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"isolated_nodes": True, "runtime": "process"}, "--isolated-nodes needs containers"),
        ({"disable_default_cni": True, "runtime": "fake"}, "--disable-default-cni needs contain"),
        ({"disable_default_cni": True, "ip_families": "ipv4,ipv6"}, "supports only IPv4"),
        ({"disable_default_cni": True, "runtime": "cri=unix:///a"}, "change this machine's netw"),
    ],
)
def test_options_that_contradict_isolation_are_refused(options, words, tmp_path):
    with pytest.raises(InvalidSpec, match=words):
        new_spec(parse_options("a", options), tmp_path)


def test_isolated_nodes_never_fall_back_to_processes(monkeypatch, tmp_path):
    problem = Problem("user namespaces are disabled", "sysctl")
    monkeypatch.setattr(requirements, "container_problem", lambda directory: problem)
    with pytest.raises(UnsupportedOption, match=r"--isolated-nodes .* user namespaces are dis"):
        new_spec(parse_options("a", {"isolated_nodes": True}), tmp_path)


def test_isolation_is_stored_in_a_format_that_older_versions_refuse(tmp_path):
    layout, formats = Layout(tmp_path), []
    for is_isolated in (False, True):
        spec = ClusterSpec(runtime="oci", proxy="iptables", isolated_nodes=is_isolated)
        layout.write(spec, Place(port=6443, slot=1, first_port=20000))
        assert layout.read()[0] == spec
        formats.append(json.loads(layout.config.read_text())["format"])
    assert formats == [6, 6]


@pytest.mark.root
@pytest.mark.machine
def test_a_cluster_with_a_mount_inside_loses_no_file(tmp_path):
    layout, precious = Layout(tmp_path / "cluster"), tmp_path / "precious"
    layout.claim("a")
    for directory in (precious, layout.node("node-1")):
        directory.mkdir()
    (precious / "file").touch()
    subprocess.run(["mount", "--bind", precious, layout.node("node-1")], check=True)
    try:
        with pytest.raises(OSError, match="node-1 is still mounted"):
            layout.delete()
    finally:
        subprocess.run(["umount", layout.node("node-1")], check=True)
    assert (precious / "file").exists()


def test_an_upstream_api_server_gets_routes_only_to_running_pods_with_their_own_address():
    def pod(address, phase="Running", **spec):
        return {"spec": spec, "status": {"podIP": address, "hostIP": "10.0.0.1", "phase": phase}}

    pods = [pod("1.1.1.1"), pod("2.2.2.2", "Failed"), pod("10.0.0.1", hostNetwork=True), pod("")]
    assert routes_to(pods) == {"1.1.1.1/32": "10.0.0.1"}


# --- real clusters -------------------------------------------------------------------------------


def real(test):
    marks = pytest.mark
    for mark in (marks.long, marks.machine, marks.slow, marks.root, marks.tool("runc")):
        test = mark(test)
    return test


@pytest.fixture(params=["root", "rootless"])
def made(request) -> Iterator[Cluster]:
    home = make_home()
    try:
        with cluster(home / "clusters", "own", as_user() if request.param != "root" else ()) as own:
            yield own
        assert set(os.listdir(home)) <= {"shared"}
    finally:
        shutil.rmtree(home)


def start(made: Cluster, name: str, node: str, script: str, **spec) -> None:
    """Start a privileged pod that sees its node's root at /host."""
    container = {
        "name": "main",
        "image": "busybox",
        "command": ["sh", "-c", f"({script}) > /dev/termination-log 2>&1"],
        "securityContext": {"privileged": True},
        "volumeMounts": [{"name": "root", "mountPath": "/host"}],
    }
    spec |= {"nodeName": node, "restartPolicy": "Never", "containers": [container]}
    spec["volumes"] = [{"name": "root", "hostPath": {"path": "/"}}]
    made.get(PODS, {"metadata": {"name": name}, "spec": spec})


def answer(made: Cluster, name: str, node: str, script: str, **spec) -> list[str]:
    start(made, name, node, script, **spec)

    def ended():
        statuses = made.get(f"{PODS}/{name}")["status"].get("containerStatuses")
        return statuses and statuses[0]["state"].get("terminated")

    return eventually(ended, explain=made.logs).get("message", "").split()


def node_of(made: Cluster, name: str):
    status = made.get(f"/api/v1/nodes/{name}")["status"]
    ready = next(c for c in status["conditions"] if c["type"] == "Ready")
    return {**status["nodeInfo"], **ready}


def assert_paths_are_the_nodes(made: Cluster, unshared: Path) -> None:
    """Links are followed on the node, and events say what the machine has instead."""
    node_files.create(made, "typed", "true", {"/a": ({"path": str(unshared), "type": "File"}, {})})
    advice = f"The machine has {unshared}, but node-1 has files of its own: to share it, pass "
    advice += f"--mount {unshared} "
    assert f"failed: {unshared} is not a file. {advice}" in node_files.warning_of(made, "typed")
    made.get(f"{PODS}/typed", method="DELETE")

    script = "ls /a; mkdir /b/real; echo node > /b/real/file; ln -s /data/real /b/link"
    volumes = {"/a": ({"path": "/srv/site/outside"}, {}), "/b": ({"path": "/data"}, {})}
    node_files.create(made, "writer", script, volumes)
    assert node_files.words_of(made, "writer") == []
    assert f"starts empty. {advice}" in node_files.warning_of(made, "writer")

    volumes = {"/a": ({"path": "/data"}, {"subPath": "link"})}
    volumes["/b"] = ({"path": "/srv"}, {"subPath": "site"})
    node_files.create(made, "reader", "cat /a/file /b/page; rm -f /b/page 2>/dev/null", volumes)
    assert node_files.words_of(made, "reader") == ["node", "mine"]
    assert (unshared.parent / "site/page").exists()


@real
def test_each_node_has_its_own_files_and_process_1_and_keeps_its_files(made: Cluster):
    shared = made.home.parent / "shared"
    (shared / "site").mkdir(parents=True)
    (shared / "site/page").write_text("mine")
    (shared / "site/outside").symlink_to(shared / "unshared")
    (shared / "unshared/private").mkdir(parents=True)
    made.must("up", *SMALL, "--mount", f"{shared}/site:/srv/site:ro")
    node_files.assert_agents_see_the_nodes_proc(made)
    assert_paths_are_the_nodes(made, shared / "unshared")
    assert_confined(made)
    file = f"/etc/k8slite-test-{os.getpid()}"
    enter = "nsenter -t 1 -m -u --"
    script = f"touch /host{file} && {enter} cat /etc/machine-id /proc/sys/kernel/hostname"
    first = node_of(made, "node-1")
    assert answer(made, "a", "node-1", script, hostPID=True) == [first["machineID"], "node-1"]
    assert first["machineID"] != node_of(made, "node-2")["machineID"]
    look = f"test -e /host{file}; echo $?"
    assert answer(made, "b", "node-2", look) == ["1"]
    assert not os.path.exists(file)
    memory = file.replace("/etc", "/dev/shm")
    assert answer(made, "d", "node-1", f"touch {memory}; ls /host{memory}", hostIPC=True) == [
        f"/host{memory}"
    ]
    assert not os.path.exists(memory)

    made.must("stop")
    made.must("start")
    assert answer(made, "c", "node-1", look) == ["0"]
    second = node_of(made, "node-1")
    assert (second["machineID"], second["bootID"] != first["bootID"]) == (first["machineID"], True)


@real
def test_a_host_outlives_its_kubelet_and_reboots_on_request_with_its_saved_settings(tmp_path):
    with cluster(tmp_path, "own") as made:
        made.must("up", *SMALL, "--nodes", "1")
        boot_id = node_of(made, "node-1")["bootID"]
        made.must("restart", "kubelet")
        read = "cat /host/proc/sys/kernel/random/boot_id"
        assert answer(made, "a", "node-1", read) == [boot_id]
        on_node = "node", "exec", "node-1", "--"
        made.must(*on_node, "iptables", "-N", "ADD-ON")
        sleeper = {"name": "main", "image": "busybox", "command": ["sleep", "600"]}
        made.get(PODS, {"metadata": {"name": "stays"}, "spec": {"containers": [sleeper]}})
        eventually(lambda: made.get(f"{PODS}/stays")["status"]["phase"] == "Running")
        assert not made.get(REBOOTS)["items"]
        start(made, "agent", "node-1", AGENT, hostNetwork=True)
        assert eventually(lambda: node_of(made, "node-1")["bootID"] != boot_id)
        assert answer(made, "b", "node-1", read) == [node_of(made, "node-1")["bootID"]]
        look = "cd /proc/sys/net/ipv4; cat tcp_keepalive_time; grep -cx 17 tcp_fin_timeout; "
        look += "grep -o mirror /etc/hosts; chroot /host hostname -f"
        assert answer(made, "c", "node-1", look, hostNetwork=True) == [
            "123",
            "0",
            "mirror",
            "node-1",
        ]
        assert eventually(lambda: made.get(REBOOTS)["items"])
        assert eventually(
            lambda: made.get(f"{PODS}/stays")["status"]["containerStatuses"][0]["lastState"]
        )
        assert "ADD-ON" not in made.must(*on_node, "iptables-save")
        assert eventually(lambda: "KUBE-SERVICES" in made.must(*on_node, "iptables-save"))


@real
def test_a_node_is_not_ready_until_a_pod_installs_a_network(made: Cluster):
    if not find_reference_plugins():
        pytest.skip("the reference CNI plugins are not installed")
    assert "wait for a network" in made.must("up", *SMALL, "--nodes", "1", "--disable-default-cni")
    assert "NetworkPluginNotReady" in node_of(made, "node-1")["message"]
    kubeadm = made.get("/api/v1/namespaces/kube-system/configmaps/kubeadm-config")
    assert "podSubnet: 10.244.0.0/16" in kubeadm["data"]["ClusterConfiguration"]

    made.must("scale", "--nodes", "2")  # it must not wait for the new node to be Ready

    ipam = {"type": "host-local", "subnet": "10.244.77.0/24"}
    conf = json.dumps({"cniVersion": "1.0.0", "name": "tiny", "type": "ptp", "ipam": ipam})
    install = f"echo '{conf}' > /host/etc/cni/net.d/10-tiny.conf"
    answer(made, "install", "node-1", install, hostNetwork=True)
    assert eventually(lambda: node_of(made, "node-1")["status"] == "True")
    leases = "ls /host/var/lib/cni/networks/tiny | grep ^10"
    assert answer(made, "a", "node-1", f"hostname -i; {leases}") == ["10.244.77.2"] * 2
    assert eventually(lambda: not list(made.layout.nodes.glob("*/disk/root/var/lib/cni/*/*/10.*")))


@real
def test_a_writable_system_directory_of_the_machine_gets_a_warning(tmp_path):
    with cluster(tmp_path, "shared") as made:
        made.must("up", *SMALL, "--nodes", "1", "--isolated-nodes=false")
        assert answer(made, "a", "node-1", "echo done") == ["done"]
        events = "/api/v1/namespaces/default/events?fieldSelector=reason=SharedHostPath"
        (event,) = eventually(lambda: made.get(events)["items"])
        assert "--isolated-nodes" in event["message"]
