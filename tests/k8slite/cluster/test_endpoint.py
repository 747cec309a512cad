"""Clusters whose address belongs to a static pod, and the guide that uses keepalived."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from k8slite.network import namespaces
from k8slite.network.addresses import namespace_name
from k8slite.network.arp_probe import open_arp_probe
from k8slite.network.cuts import can_cut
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

ROOT = Path(__file__).parents[3]
FIRST_HOLDS = (
    "cat /config/greeting; "
    "ip address | grep -q '[.]101/' && ip address add $ADDRESS/32 dev eth0; exec sleep 9999"
)


@pytest.fixture
def home():
    home = make_home(os.geteuid())
    yield home
    subprocess.run(["rm", "-rf", "--one-file-system", home], check=True)


def flags_for(directory, address, script=FIRST_HOLDS):
    """Write a static pod and its configuration, and return the flags of `up` that use them."""
    container = {
        "name": "vip",
        "image": "busybox",
        "command": ["sh", "-c", script],
        "env": [{"name": "ADDRESS", "value": address}],
        "securityContext": {"capabilities": {"add": ["NET_ADMIN"]}},
        "volumeMounts": [{"name": "config", "mountPath": "/config"}],
    }
    volume = {"name": "config", "hostPath": {"path": "/etc/vip", "type": "Directory"}}
    spec = {"hostNetwork": True, "containers": [container], "volumes": [volume]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "vip"}, "spec": spec}
    (directory / "vip.json").write_text(json.dumps(pod))
    (directory / "files/etc/vip").mkdir(parents=True)
    (directory / "files/etc/vip/greeting").write_text("hello from the node\n")
    return (
        *("--control-plane-endpoint", address),
        *("--static-pods", str(directory / "vip.json")),
        *("--control-plane-files", str(directory / "files")),
    )


def ip_on(made, node, *words):
    name = namespace_name(made.layout.network(made.name), node)
    with namespaces.inside(namespaces.path_of(name)):
        subprocess.run(["ip", *words], check=True)


def test_holders_are_seen_on_the_wire_and_a_second_one_fails_any_scenario(home, tmp_path):
    address = "10.89.201.100"
    with cluster(home / "c", "endpoint") as made:
        sizes = "--control-planes", "1", "--nodes", "1"
        made.must("up", "--detach", *sizes, *flags_for(tmp_path, address))
        assert f"server: https://{address}:6443" in made.layout.kubeconfig.read_text()
        assert made.answers()
        assert can_cut(made.layout.network(made.name))

        with open_arp_probe(made.layout.network(made.name), address) as probe:

            def ask():
                return trio.run(probe.ask, {1: "node-1", 91: "control-plane-1"}, 0.1)

            assert ask() == ({91}, {91}, set())
            ip_on(made, "node-1", "address", "add", f"{address}/32", "dev", "eth0")
            assert eventually(lambda: ask() == ({1, 91}, {1, 91}, {1, 91}))
            made.must("chaos", "partition", "node-1", "--for", "5m")
            assert eventually(lambda: ask() == ({1, 91}, {91}, set()))
            made.must("chaos", "heal")
            ip_on(made, "control-plane-1", "address", "delete", f"{address}/32", "dev", "eth0")
            assert ask() == ({1}, {1}, set())
            assert probe.cached_holder() == 91, "probes must not correct the clients' cache"
            assert "accepts no connections" in made.run("status")[1]
        ip_on(made, "control-plane-1", "address", "add", f"{address}/32", "dev", "eth0")
        ip_on(made, "node-1", "address", "delete", f"{address}/32", "dev", "eth0")
        assert eventually(made.answers)

        node = namespace_name(made.layout.network(made.name), "node-1")
        change = f"nsenter --net={namespaces.path_of(node)} ip address {{}} {address}/32 dev eth0"
        steps = [{"run": change.format("add")}, {"wait": "3s"}, {"run": change.format("delete")}]
        spec = {"load": [], "steps": steps}
        file = tmp_path / "scenario.json"
        file.write_text(
            json.dumps({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})
        )
        code, output = made.run("chaos", "run", str(file), "--report", str(tmp_path / "report"))
        assert code != 0, output
        assert f"control-plane-1 and node-1 held {address} at once" in output


@pytest.mark.campaign
def test_up_fails_with_the_static_pods_logs_if_nobody_takes_the_address(home, tmp_path):
    flags = flags_for(tmp_path, "10.89.202.100", "cat /config/greeting; exec sleep 9999")
    with cluster(home / "c", "endpoint") as made:
        code, output = made.run("up", "--detach", "--control-planes", "1", "--nodes", "0", *flags)
        assert code == 1
        assert "no node has taken the address" in output
        assert "log of vip-control-plane-1, container vip:\n    hello from the node" in output


@pytest.mark.campaign
def test_nodes_and_their_files_follow_scale_replace_start_and_restore(home, tmp_path):
    def greets(plane):
        try:
            path = f"/api/v1/namespaces/default/pods/vip-control-plane-{plane}/log"
            return "hello from the node" in made.text(path)
        except OSError:
            return False

    def nodes():
        return [node["metadata"]["name"] for node in made.get("/api/v1/nodes")["items"]]

    flags = flags_for(tmp_path, "10.89.203.200")
    with cluster(home / "c", "endpoint") as made:
        made.must("up", "--detach", "--control-planes", "1", "--nodes", "0", *flags)
        shutil.rmtree(tmp_path / "files")
        made.write("kept")
        made.must("scale", "--control-planes", "3", "--nodes", "1")
        assert eventually(lambda: greets(3))
        made.must("chaos", "kill", "control-plane-2", "--for", "10m")
        assert made.row("kubelet-92")["state"] == "killed"
        made.must("replace", "control-plane-2")
        assert eventually(made.all_run)
        made.must("remove", "control-plane-2")
        assert eventually(lambda: nodes() == ["control-plane-1", "control-plane-3", "node-1"])
        made.must("stop")
        made.must("start")
        made.must("backup", str(tmp_path / "backup.tar.gz"))
        made.must("down")
        made.must("restore", str(tmp_path / "backup.tar.gz"))
        assert made.has("kept")
        assert eventually(lambda: greets(3))


@pytest.mark.campaign
@pytest.mark.tool("keepalived")
@pytest.mark.tool("haproxy")
def test_the_guide_leads_from_a_failure_to_a_pass(home, tmp_path):
    example = "examples/control-plane-endpoint"
    shutil.copytree(ROOT / example, tmp_path / example)
    guide = (ROOT / "docs/testing/virtual-addresses.md").read_text()
    prose = re.sub(r"```.*?```", "", guide.partition("\n## Your own")[0], flags=re.DOTALL)
    commands = re.findall(r"^    (\S.*)$", prose, re.MULTILINE)
    script = "\n".join(f'{line}; echo "exit $?"' for line in commands if "apt-get" not in line)
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-c", script],
        cwd=tmp_path,
        env={**os.environ, "K8SLITE_HOME": str(home / "c"), "PATH": path},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=900,
    )
    print(done.stdout)
    failure, _, rest = done.stdout.partition("exit 1\n")
    assert "FAIL endpoint-failover" in failure
    assert "kept the address while requests to it failed" in failure
    assert "track_script" in failure
    assert "PASS endpoint-failover" in rest
    assert set(re.findall(r"^exit (\d+)$", rest, re.MULTILINE)) == {"0"}
