"""The way to other machines. Two namespaces play this machine and another one."""

from __future__ import annotations

import contextlib
import socket
import subprocess
from collections.abc import Iterator

import pytest

from k8slite.network import namespaces
from k8slite.network.addresses import namespace_name
from k8slite.network.netlink import Rtnl
from k8slite.network.removal import delete_cluster
from k8slite.network.topology import (
    POD_BRIDGE,
    connect_switch,
    create_node,
    create_switch,
)
from tests.waiting import eventually

pytestmark = [pytest.mark.machine, pytest.mark.root, pytest.mark.tool("iptables-restore")]

CLUSTER, WORLD = "nettest-out", "nettest-world"
MACHINE, OTHER, LIKE_A_POD = "192.0.2.1", "192.0.2.2", "10.244.7.7"
MTU = 1400


@contextlib.contextmanager
def on_a_machine() -> Iterator[str]:
    """Run the block on a machine that forwards no packets. Yields the other machine."""
    try:
        machine, other = (namespaces.create(namespace_name(WORLD, n)) for n in ("this", "other"))
        namespaces.set_sysctls(machine, {"ipv4/ip_forward": "0"})
        with Rtnl(other) as rtnl:
            rtnl.add_bridge("lan", "02:00:00:00:00:01", MTU)
            rtnl.add_veth("port", "eth0", machine, bridge="lan")
            rtnl.add_address("lan", f"{OTHER}/24")
            rtnl.add_address("lan", f"{LIKE_A_POD}/32")
        with Rtnl(machine) as rtnl:
            rtnl.set_up("eth0")
            rtnl.add_address("eth0", f"{MACHINE}/24")
            rtnl.set_route("0.0.0.0/0", gateway=OTHER)
        with namespaces.inside(machine):
            yield other
    finally:
        delete_cluster(CLUSTER)
        delete_cluster(WORLD)


def test_links_have_the_mtu_of_the_default_route() -> None:
    with on_a_machine():
        node = create_node(create_switch(CLUSTER), 1, "10.244.1.0/24")
        with Rtnl(node.netns) as rtnl:
            assert rtnl.mtu("eth0") == rtnl.mtu(POD_BRIDGE) == MTU


@pytest.mark.tool("slirp4netns")
@pytest.mark.tool("pgrep")
def test_packets_leave_as_the_machines_own_unless_they_are_for_the_cluster() -> None:
    with on_a_machine() as other:
        switch = connect_switch(create_switch(CLUSTER), ["10.244.0.0/16"])
        node = create_node(switch, 1, "10.244.1.0/24")
        with _socket_in(other, "", 5000) as far, _socket_in(node.netns, "10.244.1.1", 0) as pod:
            pod.sendto(b"private", (LIKE_A_POD, 5000))
            pod.sendto(b"hello", (OTHER, 5000))
            said, sender = far.recvfrom(100)
            assert (said, sender[0]) == (b"hello", MACHINE)
            far.sendto(b"welcome", sender)
            assert pod.recv(100) == b"welcome"
        assert _is_served(switch.netns)
    assert eventually(lambda: not _is_served(switch.netns))


def _socket_in(netns: str, address: str, port: int) -> socket.socket:
    with namespaces.inside(netns):
        made = socket.socket(type=socket.SOCK_DGRAM)
    made.settimeout(60)
    made.bind((address, port))
    return made


def _is_served(netns: str) -> bool:
    return not subprocess.run(["pgrep", "-f", netns], capture_output=True, check=False).returncode
