"""Pod faults meet their packets whatever an add-on does to the node, or say that they cannot."""

from __future__ import annotations

import contextlib
import random
import socket
from collections.abc import AsyncIterator, Iterator

import pytest
import trio

from k8slite.lab.faults.pod_faults import Chance, PodFault, Shaping
from k8slite.lab.injection.processes.pods import node_links, packet_hooks
from k8slite.lab.injection.processes.pods.node_network import NodeNetworks
from k8slite.lab.injection.processes.pods.packets import packed
from k8slite.lab.injection.processes.pods.traffic import Filter, Traffic
from k8slite.network import namespaces, topology
from tests.k8slite.network.lab import Lab, open_lab

pytestmark = [
    pytest.mark.root,
    pytest.mark.real_clock,
    pytest.mark.tool("iptables-restore"),
    pytest.mark.tool("ip"),
]

CLIENT, SERVER = "10.244.1.2", "10.244.2.2"
CLIENT_SIX, SERVER_SIX = "fd00:10:244:1::2", "fd00:10:244:2::2"
ACCEPT_FIRST = """
for program in iptables ip6tables; do for hook in PREROUTING FORWARD POSTROUTING; do
    $program -t mangle -I $hook -j ACCEPT
done; done
"""


@pytest.fixture
def lab() -> Iterator[Lab]:
    with open_lab("hooks", 2) as lab:
        yield lab


def on_node(lab: Lab, script: str) -> str:
    done = lab.run(lab.nodes[0].netns, ["sh", "-ec", script])
    assert done.returncode == 0, done.stderr
    return done.stdout


def udp_socket(netns: str, address: str) -> trio.socket.SocketType:
    with namespaces.inside(netns):
        sock = socket.socket(
            socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM
        )
    sock.bind((address, 7))
    return trio.socket.from_stdlib_socket(sock)


class Fault:
    """A fault of the client, which the injector would apply twice a second."""

    def __init__(self, lab: Lab, nursery: trio.Nursery, wanted: Filter) -> None:
        self.traffic = Traffic(random.Random(0))
        self.networks = NodeNetworks(lab.cluster, self.traffic, nursery)
        self.filter = wanted

    async def apply(self) -> None:
        await self.networks.apply([self.filter], {"node-1": self.filter.own})

    async def until_counted(self, counter: str, count: int) -> None:
        with trio.fail_after(20):
            while self.traffic.counters[1][counter] < count:
                await trio.sleep(0.01)


@contextlib.asynccontextmanager
async def open_fault(
    lab: Lab, effect: Shaping, client: str = CLIENT, peer: str = ""
) -> AsyncIterator[Fault]:
    fault = PodFault(effect=effect, pods=(), incoming=True, hosts=("peer",) if peer else ())
    peers = frozenset([packed(peer)] if peer else [])
    async with trio.open_nursery() as nursery:
        made = Fault(lab, nursery, Filter(1, fault, frozenset([packed(client)]), peers))
        try:
            await made.apply()
            yield made
        finally:
            await made.networks.apply([], {})


@pytest.mark.parametrize(
    ("client", "server", "has_peer", "has_owned_tables"),
    [
        (CLIENT, SERVER, False, True),
        (CLIENT_SIX, SERVER_SIX, True, True),
        (CLIENT, SERVER, True, False),
    ],
)
async def test_no_rule_of_an_add_on_lets_an_established_flow_through_a_partition(
    lab, monkeypatch, client, server, has_peer, has_owned_tables
):
    if not has_owned_tables:
        monkeypatch.setattr(packet_hooks, "OWNED", 1 << 30)  # a flag that the kernel rejects
    near, far = udp_socket(lab.pod("a", 1, 2), client), udp_socket(lab.pod("b", 2, 2), server)
    with near, far, trio.fail_after(60):
        await near.sendto(b"request", (server, 7))
        assert await far.recv(99) == b"request"
        await far.sendto(b"reply", (client, 7))
        assert await near.recv(99) == b"reply"
        async with open_fault(lab, Shaping(loss=Chance(1)), client, server * has_peer) as fault:
            assert ("K8SLITE-CHAOS" in on_node(lab, "iptables -t mangle -S")) != has_owned_tables
            on_node(lab, ACCEPT_FIRST)
            await fault.apply()
            await near.sendto(b"lost", (server, 7))
            await far.sendto(b"lost", (client, 7))
            await fault.until_counted("packets dropped", 2)
        await near.sendto(b"healed", (server, 7))
        await far.sendto(b"healed", (client, 7))
        assert [await far.recv(99), await near.recv(99)] == [b"healed"] * 2


async def test_a_delayed_packet_still_meets_the_rules_of_an_add_on(lab):
    near, far = udp_socket(lab.pod("a", 1, 2), CLIENT), udp_socket(lab.pod("b", 2, 2), SERVER)
    with near, far, trio.fail_after(60):
        async with open_fault(lab, Shaping(delay=0.01)) as fault:
            on_node(lab, "iptables -t mangle -A PREROUTING -p udp -m length --length 29 -j DROP")
            await near.sendto(b"x", (SERVER, 7))
            await near.sendto(b"allowed", (SERVER, 7))
            assert await far.recv(99) == b"allowed"
            await fault.until_counted("packets delayed", 2)


async def test_a_fault_outlasts_the_reboot_of_its_node(lab):
    async with open_fault(lab, Shaping(loss=Chance(1))) as fault:
        topology.reset_node(lab.switch, lab.nodes[0], others=lab.nodes[1:])
        with udp_socket(lab.pod("a", 1, 2), CLIENT) as near:
            await fault.apply()
            await near.sendto(b"lost", (SERVER, 7))
            await fault.until_counted("packets dropped", 1)


def test_links_that_bypass_the_hooks_are_named(lab):
    on_node(
        lab,
        """
        ip link add routed type veth peer name peer; ip link add direct link eth0 type macvlan
        ip link add switched type bridge
        n=0; for link in routed direct switched; do
            n=$((n + 1)); ip link set $link up; ip route add 192.0.2.$n dev $link
        done
        """,
    )
    netns, addresses = lab.nodes[0].netns, [f"192.0.2.{n}" for n in (1, 2, 3, 4)]
    assert list(node_links.why_bypassed(netns, addresses).values()) == [
        "",
        "it is behind the macvlan device direct",
        "the bridge switched does not call netfilter (try `modprobe br_netfilter`)",
        node_links.NOT_ROUTED,
    ]


def test_a_nodes_tunnel_addresses_are_told_from_those_of_services(lab):
    on_node(
        lab,
        """
        ip link add tunnel type bridge; ip address add 10.244.1.0/32 dev tunnel
        ip link add kube-ipvs0 type bridge; ip address add 10.96.0.1/32 dev kube-ipvs0
        ip address add 192.0.2.7/32 dev eth0
        ip address add 192.0.2.8/32 dev lo; ip address add 10.244.200.0/32 dev lo
        """,
    )
    own, virtual = node_links.addresses_of_node(lab.nodes[0].netns, "10.244.0.0/16")
    assert set(own) == {"10.244.1.0", "10.244.1.1", "10.244.200.0", "fd00:10:244:1::1"}
    assert {"192.0.2.7", "192.0.2.8"} <= set(virtual)
    assert {"10.96.0.1", "127.0.0.1"}.isdisjoint(virtual)


def test_a_bpf_filter_on_a_pods_link_counts_as_a_bypass(lab):
    on_node(lab, "ip link add lxc up type veth peer name peer; ip route add 192.0.2.1 dev lxc")
    attach = "tc qdisc add dev lxc clsact; tc filter add dev lxc ingress bpf bytecode '1,6 0 0 0'"
    if lab.run(lab.nodes[0].netns, ["sh", "-ec", attach]).returncode:
        pytest.skip("the kernel has no BPF filters for tc")
    reasons = node_links.why_bypassed(lab.nodes[0].netns, ["192.0.2.1"])
    assert reasons == {"192.0.2.1": "an eBPF program on lxc can forward them"}
