"""A pod network that an add-on installs on the node, with a plugin that records its calls."""

import contextlib
import json

import attrs
import pytest
import trio

from k8slite.network.cni.capabilities import ANNOTATIONS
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


async def test_the_first_configuration_decides_whether_the_network_is_ready(host, network):
    assert (await network.problem()).endswith("cni plugin not initialized")
    host.install()
    host.write("etc/cni/net.d/00-kubeconfig", "no configuration")
    assert await network.problem() == ""
    host.write("etc/cni/net.d/10-broken.conflist", "{")
    assert "/etc/cni/net.d/10-broken.conflist: it is not JSON" in await network.problem()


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


def install_scripted(host, version, **answers):
    """Install a chain of two plugins. The second fails each verb in `answers` with that message."""
    script = '#!/bin/sh\ncd "$(dirname "$0")"\ncat > "$0.$CNI_COMMAND"\n'
    result = """echo '{"ips": [{"address": "10.9.8.7/24"}]}'\n"""
    failures = "".join(
        f"""[ $CNI_COMMAND != {verb} ] || {{ echo '{{"msg": "{words}"}}'; exit 1; }}\n"""
        for verb, words in answers.items()
    )
    host.write("opt/cni/bin/first", script + result)
    host.write("opt/cni/bin/second", script + failures + result)
    able = dict.fromkeys(("bandwidth", "dns", "cgroupPath", "ipRanges", "portMappings"), True)
    plugins = [{"type": "first"}, {"type": "second", "capabilities": {**able, ANNOTATIONS: True}}]
    conf = {"cniVersion": version, "name": "tiny", "plugins": plugins}
    host.write("etc/cni/net.d/10-tiny.conflist", json.dumps(conf))


def input_of(host, call):
    file = host.top / "opt/cni/bin" / call
    return json.loads(file.read_text()) if file.exists() else None


@pytest.fixture
def connect(host, network):
    """Calls the installed plugins for a pod without root: its namespace is a plain file."""
    host.write("netns", "")
    return lambda **pod: network._network(network._read_conf()).attach("pod", "/netns", pod)


async def test_a_plugin_that_fails_status_keeps_the_node_and_new_pods_waiting(
    host, network, connect
):
    install_scripted(host, "1.1.0", STATUS="no agent")
    assert (await network.problem()).endswith("CNI plugin second STATUS: no agent")
    with pytest.raises(OSError, match=r"network is not ready: .*no agent"):
        await connect()
    assert input_of(host, "first.ADD") is None
    install_scripted(host, "1.1.0")
    assert await network.problem() == ""


async def test_plugins_of_earlier_versions_are_not_asked_for_their_status(host, network):
    install_scripted(host, "1.0.0", STATUS="unknown command")
    assert await network.problem() == ""


async def test_a_plugin_gets_the_capabilities_that_containerd_passes(host, connect):
    install_scripted(host, "1.0.0")
    annotations = {"kubernetes.io/ingress-bandwidth": "1M"}
    dns = {"servers": ["10.96.0.10"], "searches": [], "options": ["ndots:5"]}
    await connect(annotations=annotations, dns=dns, ports=[])
    assert "runtimeConfig" not in input_of(host, "first.ADD")
    assert input_of(host, "second.ADD")["runtimeConfig"] == {
        "io.kubernetes.cri.pod-annotations": annotations,
        "bandwidth": {
            "IngressRate": 1_000_000,
            "IngressBurst": 4_294_967_295,
            "EgressRate": 0,
            "EgressBurst": 0,
        },
        "dns": {"Servers": ["10.96.0.10"], "Searches": None, "Options": ["ndots:5"]},
        "cgroupPath": "/podpod",
    }


@pytest.mark.parametrize("rate", ["999", "2P", "fast", "", "-1M"])
async def test_an_unreasonable_bandwidth_fails_the_sandbox(rate, host, connect):
    install_scripted(host, "1.0.0")
    with pytest.raises(OSError, match=r"annotation kubernetes.io/egress-bandwidth"):
        await connect(annotations={"kubernetes.io/egress-bandwidth": rate})


@pytest.mark.parametrize(
    ("words", "has_namespace", "is_tolerated"),
    [
        ("endpoint not found", True, True),
        ("open /run/state: no such file or directory", False, True),
        ("open /run/state: no such file or directory", True, False),
        ("connection refused", False, False),
    ],
)
async def test_a_deletion_that_finds_nothing_succeeds_as_in_containerd(
    words, has_namespace, is_tolerated, host, network, connect
):
    install_scripted(host, "1.0.0", DEL=words)
    await connect()
    if has_namespace:
        host.write(NAMED.lstrip("/"), "")
    with contextlib.nullcontext() if is_tolerated else pytest.raises(OSError, match=words):
        await network.detach("pod", None)
    assert (network.directory / "pod.json").exists() != is_tolerated


@pytest.mark.parametrize(("version", "gets_result"), [("0.3.1", False), ("0.4.0", True)])
async def test_only_newer_plugins_get_the_result_on_deletion(
    version, gets_result, host, network, connect
):
    install_scripted(host, version)
    await connect()
    await network.detach("pod", None)
    assert ("prevResult" in input_of(host, "first.DEL")) == gets_result
