"""Services to table, and table to rules, as texts to review: `golden/*.txt`."""

from __future__ import annotations

from collections.abc import Callable

import attrs
import pytest

from k8slite.proxy.modes.iptables import rules
from k8slite.proxy.modes.ipvs import plan
from k8slite.proxy.modes.nftables import rules as nft_rules
from k8slite.proxy.modes.nftables.wire import FAMILIES
from k8slite.proxy.table import build_table
from tests.k8slite.proxy.objects import endpoint, endpoint_slice, service

PODS = "10.244.0.0/16"
HERE, THERE = endpoint("10.244.1.2"), endpoint("10.244.2.2", "node-2")
ENDING = endpoint("10.244.1.3", ready=False, serving=True, terminating=True)
OPEN = [{"name": "http", "port": 80, "protocol": "TCP", "nodePort": 30080}]
BALANCER = service(
    type="LoadBalancer",
    ports=OPEN,
    externalTrafficPolicy="Local",
    healthCheckNodePort=30081,
    loadBalancerSourceRanges=["198.51.100.0/24"],
) | {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}
CASES = {
    "cluster_ip": (service(), [HERE, THERE, ENDING]),
    "no_endpoints": (service(externalIPs=["192.0.2.2"]), []),
    "node_port_affinity": (
        service(type="NodePort", ports=OPEN, sessionAffinity="ClientIP"),
        [THERE],
    ),
    "local_balancer": (BALANCER, [THERE, ENDING]),
}


@pytest.mark.parametrize("name", CASES)
def test_golden(name: str, golden: Callable[[str, str], None]) -> None:
    given, endpoints = CASES[name]
    table = build_table([given], [endpoint_slice(*endpoints)], "node-1")
    [port] = table.values()
    ipvs = plan.make_plan(table, ["10.89.0.11"])
    messages = nft_rules.changes(
        FAMILIES["IPv4"], {}, nft_rules.RulesetBuilder(PODS, "IPv4").build(table), None
    )
    parts = {
        "table": [f"{k}: {v}" for k, v in attrs.asdict(port, recurse=False).items() if v],
        "iptables": rules.changes({}, rules.ChainBuilder(PODS).build(table)),
        "ipvs": [f"{server}\n  {state}" for server, state in ipvs.servers.items()],
        "sets of ipvs": [plan.set_changes(plan.IpvsPlan(), ipvs)],
        "nftables": [message.what for message in messages],
    }
    golden(name, "\n".join("\n".join([f"== {k}", *v]).rstrip() + "\n" for k, v in parts.items()))
