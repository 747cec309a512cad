"""A pod network that an add-on installs on the node, with a plugin that records its calls."""

import json

import attrs
import pytest
import trio

from k8slite.network.cni.installed import InstalledNetwork
from raftkv.base.linux.mounts import mounts_below
from tests.waiting import until

PLUGIN = """#!/bin/sh
cd "$(dirname "$0")"
echo $CNI_COMMAND ${CNI_NETNS:-none} >> calls
[ $CNI_COMMAND = ADD ] || exit 0
[ ! -e hangs ] || exec sleep 600
echo '{"ips": [{"address": "10.9.8.7/24"}]}'
"""
NETNS = "/proc/self/ns/net"
NAMED = "/var/run/netns/cni-pod"


@attrs.frozen
class Host:
    top: object

    def resolve(self, path):
        return f"{self.top}{path}"

    def command(self, program):
        return [self.resolve(program)]

    def write(self, path, text):
        file = self.top / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o755)

    def install(self):
        self.write("opt/cni/bin/tiny", PLUGIN)
        conf = {"cniVersion": "0.3.1", "name": "tiny", "type": "tiny"}
        self.write("etc/cni/net.d/20-tiny.conf", json.dumps(conf))

    def calls(self):
        file = self.top / "opt/cni/bin/calls"
        return file.read_text().splitlines() if file.exists() else []


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path / "host")


@pytest.fixture
def network(host, tmp_path):
    made = InstalledNetwork(host, "10.244.1.0/24", tmp_path / "records")
    yield made
    made._release_namespace("pod")


def test_the_first_configuration_decides_whether_the_network_is_ready(host, network):
    assert network.problem().endswith("cni plugin not initialized")
    host.install()
    host.write("etc/cni/net.d/00-kubeconfig", "no configuration")
    assert network.problem() == ""
    host.write("etc/cni/net.d/10-broken.conflist", "{")
    assert "/etc/cni/net.d/10-broken.conflist: it is not JSON" in network.problem()


@pytest.mark.root
@pytest.mark.machine
async def test_a_pod_from_before_a_reboot_is_deleted_before_it_is_added_again(host, network):
    host.install()
    for _ in range(2):
        assert await network.attach("pod", NETNS, {}) == "10.9.8.7"
    network._release_namespace("pod")  # as a reboot empties /run
    await network.attach("pod", NETNS, {})
    await network.detach("pod", None)
    assert host.calls() == [f"ADD {NAMED}", "DEL none", f"ADD {NAMED}", f"DEL {NAMED}"]
    assert mounts_below(host.top) == []


@pytest.mark.root
@pytest.mark.machine
@pytest.mark.real_clock
async def test_an_interrupted_attachment_is_undone(host, network):
    host.install()
    host.write("opt/cni/bin/hangs", "")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(network.attach, "pod", NETNS, {})
        await until(host.calls)
        nursery.cancel_scope.cancel()
    assert host.calls() == [f"ADD {NAMED}", f"DEL {NAMED}"]
    assert (list(network.directory.iterdir()), mounts_below(host.top)) == ([], [])
