"""Pod networks by CNI plugins: Debian's plugins in real namespaces."""

from __future__ import annotations

import json
import os
import socket
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trio

from k8slite.cluster.settings.up_options import PLUGIN_DIRECTORIES
from k8slite.network import namespaces
from k8slite.network.cni.conf import InvalidConf, address_of, parse, plugin_input, programs
from k8slite.network.cni.files import find_conf, load_conf
from k8slite.network.cni.network import CniNetwork
from k8slite.network.netlink import Rtnl

BINARIES = f"{PLUGIN_DIRECTORIES}:{sys.prefix}/lib/cni"
REAL = [
    pytest.mark.root,
    pytest.mark.tool("bridge", path=BINARIES),
]
POD_CIDR = "10.244.1.0/24"
CONF = {
    "cniVersion": "1.0.0",
    "name": "net",
    "plugins": [
        {
            "type": "bridge",
            "bridge": "cni0",
            "isDefaultGateway": True,
            "hairpinMode": True,
            "ipam": {"type": "host-local", "ranges": [[{"subnet": "{{.PodCIDR}}"}]]},
        },
        {"type": "portmap", "capabilities": {"portMappings": True}, "snat": True},
    ],
}


def parsed(document: Any) -> Any:
    return parse(json.dumps(document), pod_cidr=POD_CIDR, data_directory="/data")


def test_a_list_of_plugins() -> None:
    conf = parsed(CONF)
    assert (conf.name, conf.version, conf.checks) == ("net", "1.0.0", True)
    assert programs(conf) == ["bridge", "portmap", "host-local"]
    ipam = conf.plugins[0]["ipam"]
    assert (ipam["ranges"], ipam["dataDir"]) == ([[{"subnet": POD_CIDR}]], "/data")
    wanted = {"portMappings": [{"hostPort": 1}], "ipRanges": []}
    first = json.loads(plugin_input(conf, conf.plugins[0], wanted, None))
    assert "runtimeConfig" not in first
    assert "prevResult" not in first
    second = json.loads(plugin_input(conf, conf.plugins[1], wanted, {"ips": []}))
    assert second["runtimeConfig"] == {"portMappings": [{"hostPort": 1}]}
    assert (second["name"], second["cniVersion"], second["prevResult"]) == (
        "net",
        "1.0.0",
        {"ips": []},
    )


def test_a_plugin_alone_and_no_checks() -> None:
    conf = parsed({"cniVersion": "0.3.1", "name": "a", "type": "ptp", "ipam": {"dataDir": "/x"}})
    assert (programs(conf), conf.checks) == (["ptp"], False)
    assert not parsed({**CONF, "disableCheck": True}).checks


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("{", "not JSON"),
        ("[]", "not a JSON object"),
        ('{"cniVersion": "1.0.0", "type": "ptp"}', "name None"),
        ('{"name": "a", "type": "ptp"}', "cniVersion None: there are 0.3.0"),
        ('{"name": "a", "cniVersions": "1.0.0", "plugins": []}', "list of strings"),
        ('{"name": "a", "cniVersions": ["2.0.0"], "plugins": []}', "2.0.0']: there are"),
        ('{"name": "a", "cniVersion": "1.0.0", "plugins": []}', "not empty"),
        ('{"name": "a", "cniVersion": "1.0.0", "type": "../sh"}', "name of a program"),
        ('{"name": "a", "cniVersion": "1.0.0", "plugins": [3]}', "name of a program"),
    ],
)
def test_what_is_no_configuration(text: str, words: str) -> None:
    with pytest.raises(InvalidConf, match=words):
        parse(text, pod_cidr=POD_CIDR, data_directory="")


@pytest.mark.parametrize(
    ("versions", "chosen"),
    [
        ({"cniVersion": "0.3.1", "cniVersions": ["1.1.0", "0.4.0", "2.0.0"]}, "1.1.0"),
        ({"cniVersion": "1.0.0", "cniVersions": ["0.4.0"]}, "1.0.0"),
        ({"cniVersion": "2.0.0", "cniVersions": ["0.4.0"]}, "0.4.0"),
        ({"cniVersions": ["1.0.0"]}, "1.0.0"),
    ],
)
def test_the_highest_known_version_of_a_list_is_chosen(versions: Any, chosen: str) -> None:
    assert parsed({"name": "a", "plugins": [{"type": "ptp"}], **versions}).version == chosen


def test_the_first_file_of_a_directory(tmp_path: Path) -> None:
    with pytest.raises(InvalidConf, match="no file ends with"):
        find_conf(tmp_path)
    for name in ("20-b.conf", "10-a.conflist", "00-README"):
        (tmp_path / name).write_text(json.dumps(CONF))
    assert find_conf(tmp_path).name == "10-a.conflist"
    with pytest.raises(InvalidConf, match="no plugin bridge or portmap or host-local in /nowhere"):
        load_conf(tmp_path, "/nowhere", pod_cidr=POD_CIDR, data_directory="")


def test_the_address_among_interfaces() -> None:
    interfaces = [{"name": "cni0"}, {"name": "eth0", "sandbox": "/x"}]
    ips = [
        {"address": "10.0.0.1/24", "interface": 0},
        {"address": "fd00::2/64", "interface": 1},
        {"address": "10.0.0.2/24", "interface": 1},
    ]
    assert address_of({"interfaces": interfaces, "ips": ips}, "eth0") == "10.0.0.2"
    assert address_of({"ips": [{"address": "10.0.0.3/24"}]}, "eth0") == "10.0.0.3"
    with pytest.raises(InvalidConf, match="no IPv4 address"):
        address_of({"interfaces": interfaces}, "eth0")


@pytest.fixture
def lab(monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, str]]:
    """The namespaces of a node and two pods. Plugins run in that of the node."""
    prefix = f"k8slite.cni-{os.getpid()}"
    names = {part: f"{prefix}.{part}" for part in ("node", "a", "b")}
    paths = {part: namespaces.create(name) for part, name in names.items()}
    with Rtnl(paths["node"]) as node:
        node.set_up("lo")
    namespaces.set_sysctls(paths["node"], {"ipv4/ip_forward": "1"})
    # Entering it here would not do: trio starts processes from another thread, so the plugins
    # would change the machine's own routes and firewall.
    run, enter = trio.run_process, ["nsenter", f"--net={paths['node']}"]
    monkeypatch.setattr(trio, "run_process", lambda words, **rest: run([*enter, *words], **rest))
    yield paths
    for name in names.values():
        namespaces.delete(name)


def echo_once(netns: str, port: int) -> socket.socket:
    with namespaces.inside(netns):
        return socket.create_server(("0.0.0.0", port))


def network(directory: Path, conf: Any = CONF) -> CniNetwork:
    (directory / "net.conflist").write_text(json.dumps(conf))
    data = str(directory / "addresses")
    found = load_conf(directory / "net.conflist", BINARIES, pod_cidr=POD_CIDR, data_directory=data)
    return CniNetwork(found, BINARIES, directory / "pods")


class TestRealPlugins:
    """Plugins called as by the kubelet, whose process runs in the node's namespace."""

    pytestmark = REAL

    async def test_pods_and_ports_of_the_node(self, lab: dict[str, str], tmp_path: Path) -> None:
        ports = [{"hostPort": 9090, "containerPort": 80, "protocol": "tcp", "hostIP": ""}]
        cni = network(tmp_path)
        assert cni.host_ports
        first = await cni.attach("uid-a", lab["a"], {"namespace": "d", "name": "a", "ports": ports})
        second = await cni.attach("uid-b", lab["b"])
        assert (first, second) == ("10.244.1.2", "10.244.1.3")
        with Rtnl(lab["node"]) as node:
            assert node.has_link("cni0")
        assert await network(tmp_path).attach("uid-a", lab["a"]) == first  # by a new kubelet
        with echo_once(lab["a"], 80), namespaces.inside(lab["b"]):
            socket.create_connection((first, 80), 5).close()
            socket.create_connection(("10.244.1.1", 9090), 5).close()
        await cni.detach("uid-a", lab["a"])
        await cni.detach("uid-a", lab["a"])
        with Rtnl(lab["a"]) as pod:
            assert pod.links() == ["lo"]
        namespaces.delete(Path(lab["b"]).name)
        await cni.detach("uid-b", lab["b"])  # its namespace no longer exists
        assert not list((tmp_path / "addresses/net").glob("10.*"))
        assert not list((tmp_path / "pods").iterdir())

    async def test_what_was_cut_is_made_anew(self, lab: dict[str, str], tmp_path: Path) -> None:
        cni = network(tmp_path)
        await cni.attach("uid", lab["a"])
        with Rtnl(lab["a"]) as pod:
            pod.delete_link("eth0")
        await cni.attach("uid", lab["a"])
        with Rtnl(lab["a"]) as pod:
            assert pod.has_link("eth0")
        await cni.attach("uid", lab["b"])  # its sandbox was recreated
        with Rtnl(lab["b"]) as pod:
            assert pod.has_link("eth0")
        assert len(list((tmp_path / "addresses/net").glob("10.*"))) == 1

    async def test_a_failure_has_the_plugins_words_and_leaves_nothing(
        self, lab: dict[str, str], tmp_path: Path
    ) -> None:
        conf = {
            **CONF,
            "plugins": [CONF["plugins"][0], {"type": "tuning", "sysctl": {"net.x": "1"}}],
        }
        cni = network(tmp_path, conf)
        with pytest.raises(OSError, match=r"CNI plugin tuning ADD: .*net/x"):
            await cni.attach("uid", lab["a"])
        assert not list((tmp_path / "addresses/net").glob("10.*"))
        with Rtnl(lab["a"]) as pod:
            assert pod.links() == ["lo"]
