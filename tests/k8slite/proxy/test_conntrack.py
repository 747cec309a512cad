"""Which UDP flows must be removed from conntrack; real flows are tested in test_kernel.py."""

from __future__ import annotations

import socket

import pytest
from pyroute2.netlink.nfnetlink.nfctsocket import NFCTAttrTuple, nfct_msg

from k8slite.proxy.conntrack import Fronts, changed_ports, fronts_of, is_stale
from k8slite.proxy.conntrack_netlink import Flow, flow_of
from k8slite.proxy.table import IPV4, build_table
from tests.k8slite.proxy.objects import endpoint, endpoint_slice, service

ONE, TWO, GONE = ("10.244.1.2", 8080), ("10.244.2.2", 8080), ("10.244.2.9", 8080)
CLUSTER, NODE, ELSEWHERE = ("10.96.0.10", 53), ("172.30.0.2", 30053), ("192.0.2.1", 30053)


@pytest.mark.parametrize(
    ("asked", "answers", "answered", "stale"),
    [
        (CLUSTER, ONE, True, False),
        (CLUSTER, TWO, True, False),  # terminating, but still serving
        (CLUSTER, GONE, True, True),
        (CLUSTER, (ONE[0], 9090), True, True),
        (CLUSTER, CLUSTER, False, True),  # from before the service had rules
        (("10.96.0.10", 54), GONE, True, False),
        (NODE, ONE, True, False),
        (NODE, GONE, True, True),
        (NODE, (NODE[0], 53), True, True),  # a removed endpoint in the node's own network
        (NODE, NODE, False, True),
        (ELSEWHERE, ELSEWHERE, True, False),  # another server at the same port
    ],
)
def test_flows_that_lead_to_nobody(
    asked: tuple[str, int], answers: tuple[str, int], answered: bool, stale: bool
) -> None:
    ports = [{"name": "dns", "port": 53, "nodePort": 30053, "protocol": "UDP"}]
    dying = endpoint("10.244.2.2", "node-2", ready=False, serving=True, terminating=True)
    ends = endpoint_slice(endpoint("10.244.1.2"), dying, protocol="UDP", port_name="dns")
    table = build_table([service(ports=ports)], [ends], "node-1")
    fronts = fronts_of(table, IPV4)
    assert changed_ports(Fronts({}, {}), fronts) == {53, 30053}
    assert changed_ports(fronts, fronts) == set()
    assert is_stale(fronts, Flow(asked, answers, answered, b"")) is stale


@pytest.mark.parametrize("ips", [("10.244.1.9", "10.96.0.10"), ("fd00::9", "fd00:10:96::a")])
def test_flows_are_read_as_the_kernel_writes_them(ips: tuple[str, str]) -> None:
    family = socket.AF_INET6 if ":" in ips[0] else socket.AF_INET
    there = NFCTAttrTuple(family, *ips, proto=17, sport=999, dport=53)
    back = NFCTAttrTuple(family, ips[0], ips[0], proto=17, sport=8080, dport=999)
    for protocol in (17, 6):
        there.proto = protocol
        message = nfct_msg.create_from(
            tuple_orig=there, tuple_reply=back, status=0x18A, timeout=30, zone=7
        )
        message.encode()
        data = bytes(message.data)
        flow = flow_of(data, 16, len(data))
        if protocol == 6:
            assert flow is None
        else:
            assert flow is not None
            assert flow[:3] == ((ips[1], 53), (ips[0], 8080), True)
            assert flow.key == data[20 : 20 + len(flow.key) - 8] + data[-8:], "original and zone"
