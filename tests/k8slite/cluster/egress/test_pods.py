"""What the pods of a real cluster reach. Two namespaces play this machine and another one."""

import contextlib
import shutil
import socket
import subprocess
import types

import pytest

from k8slite.cluster.egress.attempts import read_attempts
from k8slite.dns.forward import name_servers
from k8slite.network import namespaces
from k8slite.network.netlink import Rtnl
from tests.k8slite.cluster.egress.stand_ins import name_server, web_server
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_user_namespace import pod
from tests.k8slite.network.test_way_out import MACHINE, OTHER, on_a_machine
from tests.ordinary import as_user, make_home
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.root,
    pytest.mark.slow,
    pytest.mark.tool("runc"),
    pytest.mark.tool("iptables-restore"),
    pytest.mark.tool("slirp4netns"),
]

PODS = "/api/v1/namespaces/default/pods"
HOST = "host.k8slite.internal"
NAMED, ALIASED, LISTED = "192.0.2.3", "192.0.2.4", "192.0.2.17"
RECORDS = {
    "backup.example.com.": OTHER,
    "db.example.com.": NAMED,
    "eu.api.example.org.": "edge.example.net.",
    "edge.example.net.": ALIASED,
}
ALLOWED = f"db.example.com:9000,*.example.org,192.0.2.16/30:9000-9001,{HOST}:9002"


@pytest.fixture(
    scope="module", params=["rootless", pytest.param("root", marks=pytest.mark.campaign)]
)
def world(request):
    home = make_home()
    resolver = next((each for each in name_servers("/etc/resolv.conf") if ":" not in each), "")
    if not resolver:
        pytest.skip("/etc/resolv.conf has no IPv4 name server that a stand-in could replace")
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, home)
        other = stack.enter_context(on_a_machine())
        with Rtnl() as rtnl:
            rtnl.set_up("lo")
            if not resolver.startswith("127."):
                rtnl.add_address("lo", f"{resolver}/32")
        with Rtnl(other) as rtnl:
            for address in (NAMED, ALIASED, LISTED):
                rtnl.add_address("lan", f"{address}/24")
        with namespaces.inside(other):
            far = [stack.enter_context(web_server(port)) for port in (9000, 9005)]
            far.append(stack.enter_context(name_server(OTHER, 53, {})))
        near = [stack.enter_context(web_server(port)) for port in (9000, 9002)]
        stack.enter_context(web_server(9003, host="127.0.0.1"))
        stack.enter_context(name_server(resolver, 53, RECORDS))
        prefix = as_user(tun=True) if request.param == "rootless" else ()
        made = stack.enter_context(cluster(home / "clusters", "egress", prefix))
        flags = ["--fast", "--control-planes", "1", "--nodes", "1", "--ip-families", "ipv4,ipv6"]
        flags += ["--host-loopback-ports", "9003", "--allow-egress", ALLOWED]
        made.must("up", "--detach", *flags)
        yield types.SimpleNamespace(made=made, servers=far + near, is_root=not prefix)


def run(made, name, script, **spec):
    """Run a script in a new pod, and return its lines of output."""
    made.get(PODS, pod(name, "sh", "-c", f"exec 2>&1; {script}", restartPolicy="Never", **spec))
    eventually(lambda: made.get(f"{PODS}/{name}")["status"]["phase"] in ("Succeeded", "Failed"))
    return made.text(f"{PODS}/{name}/log").splitlines()


def fetching(*hosts):
    return "; ".join(f"wget -qO- http://{host}/$0" for host in hosts).replace("$0", "secret")


def blocked(made, sender):
    own = (each for each in read_attempts(made.layout) if each.sender == sender)
    return {(each.name, each.address, each.port, each.protocol) for each in own}


@pytest.mark.parametrize("network", ["own", "host"])
def test_blocked_connections_are_refused_and_recorded_with_their_names(world, network):
    made, heard = world.made, [len(server.heard) for server in world.servers]
    place = made.layout.read()[1]
    six = place.second_node_address(1).rpartition(":")[0] + ":1"
    hosts = "backup.example.com:9000", "db.example.com:9005", f"{LISTED}:9005", f"{MACHINE}:9000"
    hosts += f"{place.host}:9000", f"[{six}]:9000"
    script = f"{fetching(*hosts)}; timeout 1 nslookup -type=a update.example.com. {OTHER}; true"
    lines = run(made, f"blocked-{network}", script, hostNetwork=network == "host")
    assert all("Connection refused" in line for line in lines[: len(hosts) + 1]), lines
    assert [len(server.heard) for server in world.servers] == heard
    found = blocked(made, "node-1" if network == "host" else "default/blocked-own")
    assert {each[1:] for each in found} == {
        *((address, 9000, "tcp") for address in (OTHER, MACHINE, place.host, six)),
        (NAMED, 9005, "tcp"),
        (LISTED, 9005, "tcp"),
        (OTHER, 53, "udp"),
    }
    assert ("backup.example.com", OTHER, 9000, "tcp") in found


@pytest.mark.parametrize("network", ["host", "own"])
def test_allowed_destinations_and_loopback_ports_are_reached(world, network):
    hosts = "db.example.com:9000", "eu.api.example.org:9005", f"{LISTED}:9000"
    hosts += f"{HOST}:9002", f"{HOST}:9003"
    lines = run(world.made, f"allowed-{network}", fetching(*hosts), hostNetwork=network == "host")
    assert lines == ["reached"] * len(hosts)


def test_the_machine_gets_udp_replies_from_a_node(world):
    if not world.is_root:
        pytest.skip("the machine has no route to the nodes of a rootless cluster")
    node = world.made.layout.read()[1].node_address(1)
    query = bytes.fromhex("000101000001000000000000") + b"\2db\7example\3com\0\0\1\0\1"
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(30)
        client.sendto(query, (node, 53))
        assert client.recv(512).endswith(socket.inet_aton(NAMED))


def test_a_rebooted_node_without_rules_stays_blocked(world):
    made = world.made

    def boot():
        return made.get("/api/v1/nodes/node-1")["status"]["nodeInfo"]["bootID"]

    before = boot()
    made.must("chaos", "kill", "host:node-1", "--for", "1s")
    eventually(lambda: boot() != before and made.all_run())
    network = f"--net=/proc/{made.row('kubelet-1')['pid']}/ns/net"
    subprocess.run(["nsenter", network, "iptables", "--flush"], check=True)
    lines = run(made, "rebooted", fetching(f"{OTHER}:9000", f"{LISTED}:9000"))
    assert "Connection refused" in lines[0]
    assert lines[1:] == ["reached"]
