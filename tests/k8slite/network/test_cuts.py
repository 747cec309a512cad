"""Cuts on a real switch, between nodes that share a MAC address as VRRP's do."""

import pytest

from k8slite.network.cuts import Cut, can_cut, set_cuts, set_unlearned_ports
from tests.k8slite.network.lab import open_lab

pytestmark = [pytest.mark.root, pytest.mark.tool("iptables-restore"), pytest.mark.tool("busybox")]
VIRTUAL, MAC = "192.0.2.200", "00:00:5e:00:01:33"
ANNOUNCE = ["busybox", "arping", "-U", "-c1", "-w0", "-I", "eth0", VIRTUAL]


def test_a_node_that_is_cut_off_does_not_attract_a_shared_mac_address():
    with open_lab("cuts", 3) as lab:
        if not can_cut(lab.cluster):
            pytest.skip("this kernel's nftables cannot filter bridges")
        old, new, client = (node.netns for node in lab.nodes)
        holding = f"ip link set eth0 address {MAC}; ip address add {VIRTUAL}/24 dev eth0"
        asking = (
            "ip address add 192.0.2.3/24 dev eth0; "
            f"ip neighbour add {VIRTUAL} lladdr {MAC} dev eth0"
        )
        for netns, script in ((old, holding), (new, holding), (client, asking)):
            assert lab.run(netns, ["sh", "-ec", script]).stderr == ""
        lab.serve(new, 80, "new")
        ends = [("node-1", other) for other in ("host", "node-2", "node-3")]
        set_cuts(lab.cluster, [Cut(1, *way) for pair in ends for way in (pair, pair[::-1])])
        set_unlearned_ports(lab.cluster, ["node-1"])
        lab.run(old, ANNOUNCE)
        assert lab.ask(client, VIRTUAL, 80) == "new 192.0.2.3"
