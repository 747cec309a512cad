"""A node's network after a reboot has what it was created with, and nothing that others added."""

from __future__ import annotations

import re
import shutil
import sys

import pytest

from k8slite.cloud.machines import NodeAddresses
from k8slite.network import topology
from k8slite.network.routes import NodeRoutes
from tests.k8slite.network.lab import SERVICE_CIDRS, Lab, open_lab

pytestmark = [
    pytest.mark.root,
    pytest.mark.tool("iptables-restore"),
    pytest.mark.tool("ip"),
    pytest.mark.tool("nft"),
    pytest.mark.tool("busybox"),
]

LISTINGS = """
ip -o link; ip -o address | grep -v 'fe80::.*:.*:'
ip route show table all | grep -v '^[a-z]* *f[ef]'
ip rule; ip -6 rule; nft list tables; iptables -S; iptables -t nat -S; ip6tables -t nat -S
ip nexthop; cd /proc/sys/net; grep -s . ipv[46]/conf/*/* ipv4/ip_* ipv4/tcp_*time* core/somaxconn
"""
ADD_ON = """
ip link add tunnel0 type bridge; ip link set tunnel0 up; ip address add 192.0.2.1/24 dev tunnel0
ip address add 192.0.2.7/32 dev eth0; ip address add 192.0.2.8/32 dev lo
ip address add 2001:db8::7/128 dev eth0; ip link set eth0 mtu 1400
ip route add blackhole 198.51.100.0/24; ip route add blackhole 2001:db8:1::/64
ip route add local default dev lo table 7
ip rule add fwmark 7 table 7; ip -6 rule add fwmark 7 table 7
ip rule add priority 100 table local; ip rule delete priority 0
iptables -N ADD-ON; iptables -P FORWARD DROP; iptables -t nat -F; nft add table inet addon
ip nexthop add id 7 via 192.0.2.2 fdb || true
cd /proc/sys/net; echo 17 > ipv4/tcp_fin_timeout; echo 0 > ipv4/ip_forward; echo 9 > core/somaxconn
echo 1 | tee ipv4/conf/*/arp_ignore ipv4/conf/*/rp_filter ipv6/conf/all/disable_ipv6
"""
OPTIONAL = {
    "iptables-legacy": ("iptables-legacy -P FORWARD DROP", "iptables-legacy -S | grep DROP"),
    "ipset": (
        "ipset create addon hash:ip; iptables -A ADD-ON -m set --match-set addon src -j DROP",
        "ipset list -n",
    ),
}


def shell(lab: Lab, script: str, *flags: str) -> str:
    done = lab.run(lab.nodes[0].netns, ["sh", *flags, "-c", script])
    assert not (flags and done.returncode), done.stderr
    # Interfaces get new indexes, and a bridge has no carrier until it has a port.
    return re.sub(r"(?m)^\d+: |@if\d+|<.*>|state \w+| linkdown", "", done.stdout)


def test_a_reset_node_is_as_it_was_created_and_works() -> None:
    with open_lab("reset", 2) as lab:
        node, other = lab.nodes
        far = lab.pod("far", 2, 2)
        created = shell(lab, LISTINGS)
        lab.pod("dead", 1, 2)
        shell(lab, ADD_ON, "-e")
        installed = [pair for program, pair in OPTIONAL.items() if shutil.which(program)]
        for change, listing in installed:
            shell(lab, change, "-e")
            assert shell(lab, listing)

        switch = topology.find_switch(lab.cluster, lab.switch.subnet)
        assert switch == lab.switch
        topology.reset_node(switch, node, others=[other], service_cidrs=SERVICE_CIDRS)

        assert sorted(shell(lab, LISTINGS).splitlines()) == sorted(created.splitlines())
        assert [shell(lab, listing) for _, listing in installed] == [""] * len(installed)
        lab.pod("new", 1, 3)
        assert lab.pings(far, "10.244.1.3")
        assert lab.pings(far, "fd00:10:244:1::3")


IPSEC = """
ip xfrm policy add src 192.0.2.1 dst 192.0.2.2 dir out tmpl proto esp
ip xfrm state allocspi src 192.0.2.1 dst 192.0.2.2 proto esp
"""
IPVS = """
import socket, struct
service = struct.pack("=H2x4s2s2xI16sIII", 6, bytes([192, 0, 2, 1]), b"\\0P", 0, b"rr", 0, 0, 0)
socket.socket().setsockopt(socket.IPPROTO_IP, 1154, service)  # IP_VS_SO_SET_ADD
"""


@pytest.mark.parametrize(
    ("change", "listings"),
    [
        (["sh", "-ec", IPSEC], ["ip xfrm policy", "ip xfrm state"]),
        ([sys.executable, "-c", IPVS], ["grep ^TCP /proc/net/ip_vs"]),
    ],
    ids=["ipsec", "ipvs"],
)
def test_a_reset_node_loses_other_kernel_state(change, listings) -> None:
    with open_lab("reset", 1) as lab:
        (node,) = lab.nodes
        done = lab.run(node.netns, change)
        if "Protocol not available" in done.stderr:
            pytest.skip("needs a kernel with IPVS, such as that of .ci/kernel-vm")
        assert all(shell(lab, listing) for listing in listings), done.stderr
        topology.reset_node(lab.switch, node)
        assert not any(shell(lab, listing) for listing in listings)


def test_routes_of_other_programs_stay_while_a_node_lives() -> None:
    with open_lab("reset", 2) as lab:
        places = {
            f"node-{node.index}": NodeAddresses(node.address, node.pod_cidr) for node in lab.nodes
        }
        gateway = lab.switch.host_address
        script = f"""
        ip route add 192.0.2.0/24 via {gateway}; ip route add 10.244.9.0/26 via {gateway}
        ip route add 198.51.100.0/24 via {gateway} table 7
        ip route replace 10.244.2.0/24 via {gateway}
        """
        shell(lab, script, "-e")
        before = shell(lab, "ip -4 route show table all")
        NodeRoutes(lab.cluster).ensure(places)
        assert shell(lab, "ip -4 route show table all") == before

        shell(lab, "ip route delete 10.244.2.0/24", "-e")
        NodeRoutes(lab.cluster).ensure(places)
        assert f"10.244.2.0/24 via {lab.nodes[1].address}" in shell(lab, "ip route")


@pytest.mark.skipif(not topology.BRIDGE_SETTINGS.exists(), reason="br_netfilter is not loaded")
def test_the_bridge_of_an_add_on_passes_iptables_also_after_a_reset() -> None:
    read = "cat /proc/sys/net/bridge/bridge-nf-call-iptables"
    with open_lab("reset", 0) as lab:
        node = topology.create_node(lab.switch, 1, "10.244.1.0/24", pod_network=False)
        lab.nodes.append(node)
        assert shell(lab, read) == "1\n"
        topology.reset_node(lab.switch, node, pod_network=False)
        assert shell(lab, read) == "1\n"
