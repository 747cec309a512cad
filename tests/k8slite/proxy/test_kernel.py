"""Real rules in real namespaces with real connections, for all kinds of rule writers."""

from __future__ import annotations

import contextlib
import functools
import random
import socket
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from k8slite.network.namespaces import inside, set_sysctls
from k8slite.proxy.cleanup import cleanup
from k8slite.proxy.conntrack import FlowCleaner
from k8slite.proxy.modes.iptables.writer import IptablesWriter
from k8slite.proxy.modes.ipvs.kernel import INTERFACE
from k8slite.proxy.modes.ipvs.writer import IpvsWriter, why_unusable
from k8slite.proxy.modes.nftables.writer import NftablesWriter
from k8slite.proxy.table import build_table
from k8slite.proxy.writer import WriteFailed
from tests.k8slite.network.lab import Lab, open_lab
from tests.k8slite.proxy.objects import endpoint, endpoint_slice, service

pytestmark = [
    pytest.mark.root,
    pytest.mark.tool("iptables-restore"),
    pytest.mark.tool("nft"),
]
Kind = Callable[..., Any]
PODS = "10.244.0.0/16,fd00:10:244::/48"
WEB = "10.96.0.10"
SIX = "fd00:10:96::a"
NODE_PORT = [{"name": "http", "port": 80, "nodePort": 30080}]
BOTH = [endpoint_slice(endpoint("10.244.1.2"), endpoint("10.244.2.2", "node-2"))]


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with open_lab("proxytest", 2) as lab:
        for node, name in ((1, "one"), (2, "two")):
            lab.serve(lab.pod(name, node, 2), 8080, name)
            lab.pod(f"client-{node}", node, 9)
        lab.serve(lab.nodes[0].netns, 9090, "node")
        yield lab


KINDS: dict[str, Kind] = {
    "iptables": IptablesWriter,
    "nftables": NftablesWriter,
    "ipvs": IpvsWriter,
}
NO_IPVS = "needs a kernel with IPVS: .ci/kernel-vm pytest tests/k8slite/proxy/test_kernel.py"


def make_writers(lab: Lab, kind: Kind) -> list[Any]:
    writers = []
    for node in lab.nodes:
        more: dict[str, Any] = {}
        if kind is not NftablesWriter:
            more["command"] = lab.way_into(node.netns)
        if kind is not IptablesWriter:
            more["enter"] = functools.partial(inside, node.netns)
        if kind is IpvsWriter:
            more["node_addresses"] = [node.address, node.second_address]
        writers.append(kind(PODS, **more))
    return writers


@pytest.fixture(params=sorted(KINDS))
def kind(request: pytest.FixtureRequest, lab: Lab) -> Kind:
    chosen = KINDS[request.param]
    if chosen is IpvsWriter and why_unusable(enter=functools.partial(inside, lab.nodes[0].netns)):
        pytest.skip(NO_IPVS)
    return chosen


@pytest.fixture
async def writers(lab: Lab, kind: Kind) -> AsyncIterator[list[Any]]:
    writers = make_writers(lab, kind)
    yield writers
    for writer in writers:
        await writer.cleanup()
        await writer.cleanup()
    for node in lab.nodes:
        assert "KUBE-" not in lab.run(node.netns, ["iptables-save"]).stdout
        tables = lab.run(node.netns, ["nft", "list", "tables"]).stdout
        assert "k8slite-proxy" not in tables
        assert "k8slite-ipvs" not in tables
        assert INTERFACE not in lab.run(node.netns, ["ip", "link"]).stdout


async def sync(writers: list[Any], services: list[Any], slices: list[Any]) -> None:
    for number, writer in enumerate(writers, 1):
        assert await writer.sync(build_table(services, slices, f"node-{number}")) == []


def netns(name: str) -> str:
    return f"/run/netns/k8slite.proxytest.{name}"


async def test_cluster_ip_from_pods_and_nodes(lab: Lab, writers: list[Any]) -> None:
    await sync(writers, [service()], BOTH)
    for client in ("pod-client-1", "pod-client-2", "node-1", "node-2"):
        answers = lab.ask_often(netns(client), WEB, 80, 24)
        assert {answer.split()[0] for answer in answers} == {"one", "two"}, client
    assert lab.ask(netns("pod-client-1"), WEB, 80).split()[1] == "10.244.1.9"


async def test_node_port_on_every_node(lab: Lab, writers: list[Any]) -> None:
    await sync(writers, [service(type="NodePort", ports=NODE_PORT)], BOTH)
    for node in lab.nodes:
        answers = lab.ask_often(netns("node-1"), node.address, 30080, 24)
        assert {answer.split()[0] for answer in answers} == {"one", "two"}
    local = service(type="NodePort", ports=NODE_PORT, externalTrafficPolicy="Local")
    await sync(writers, [local], BOTH)
    for node, name in zip(lab.nodes, ("one", "two"), strict=True):
        answers = lab.ask_often("/proc/self/ns/net", node.address, 30080, 6)
        assert {answer.split()[0] for answer in answers} == {name}


async def test_a_pod_reaches_itself_through_its_service(lab: Lab, writers: list[Any]) -> None:
    await sync(writers, [service()], [endpoint_slice(endpoint("10.244.1.2"))])
    assert lab.ask(netns("pod-one"), WEB, 80).startswith("one ")


@pytest.mark.parametrize("kind", ["iptables"], indirect=True)
async def test_a_huge_table_has_chains_only_for_local_endpoints(
    lab: Lab, writers: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("k8slite.proxy.modes.iptables.rules.HUGE_ENDPOINTS", 1)
    monkeypatch.setattr("k8slite.proxy.modes.iptables.writer.FIRST_CHAINS_AT_ONCE", 2)
    await sync(writers, [service(type="NodePort", ports=NODE_PORT)], BOTH)
    assert lab.run(netns("node-1"), ["iptables-save"]).stdout.count(":KUBE-SEP-") == 1
    for address, port in ((WEB, 80), (lab.nodes[1].address, 30080)):
        answers = lab.ask_often(netns("pod-one"), address, port, 24)
        assert {answer.split()[0] for answer in answers} == {"one", "two"}


async def test_no_endpoints_refuses_at_once(lab: Lab, writers: list[Any]) -> None:
    await sync(writers, [service()], [])
    assert lab.ask(netns("pod-client-1"), WEB, 80) == "error 111"
    await sync(writers, [service()], BOTH)
    assert lab.ask(netns("pod-client-1"), WEB, 80).split()[0] in ("one", "two")
    await sync(writers, [], [])


async def test_affinity(lab: Lab, writers: list[Any]) -> None:
    await sync(writers, [service(sessionAffinity="ClientIP")], BOTH)
    assert len(set(lab.ask_often(netns("pod-client-1"), WEB, 80, 10))) == 1


async def test_the_host_is_reached_through_a_service(lab: Lab, writers: list[Any]) -> None:
    """Pods reach the apiserver like this, through the service `kubernetes`."""
    import trio

    listener = socket.create_server((lab.switch.host_address, 0))
    port = listener.getsockname()[1]
    slices = [endpoint_slice(endpoint(lab.switch.host_address), port=port)]
    await sync(writers, [service()], slices)

    def serve() -> None:
        connection, _ = listener.accept()
        connection.sendall(b"host")
        connection.close()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.to_thread.run_sync, serve)
        answer = await trio.to_thread.run_sync(lab.ask, netns("pod-client-1"), WEB, 80)
    listener.close()
    assert answer == "host"


async def test_a_server_of_the_node_itself(lab: Lab, writers: list[Any]) -> None:
    """Pods query the node's DNS server like this: the endpoint is an address of the same node."""
    node = lab.nodes[0]
    slices = [endpoint_slice(endpoint(node.address), port=9090)]
    await sync(writers, [service(internalTrafficPolicy="Local")], slices)
    for client in ("pod-client-1", "node-1"):
        assert lab.ask(netns(client), WEB, 80).split()[0] == "node", client


async def test_a_second_life_takes_over_and_cleans_up(
    lab: Lab, kind: Kind, writers: list[Any]
) -> None:
    await sync(writers, [service(), service("old", "10.96.0.11")], BOTH)
    heirs = make_writers(lab, kind)
    await sync(heirs, [service()], [endpoint_slice(endpoint("10.244.2.2", "node-2"))])
    assert lab.ask(netns("pod-client-1"), WEB, 80).split()[0] == "two"
    assert lab.ask(netns("pod-client-1"), "10.96.0.11", 80).startswith("error")
    if kind is NftablesWriter:
        for heir in heirs:
            heir.close()
    saved = lab.run(netns("node-1"), ["iptables-save"]).stdout
    assert "K8SLITE-EGRESS" in saved
    if kind is IptablesWriter:
        assert "default/old" not in saved
        assert saved.count("-j KUBE-POSTROUTING") == 1
        assert saved.count("-A OUTPUT") == 3


async def test_from_any_table_to_any_other(lab: Lab, writers: list[Any]) -> None:
    """Changing policies, affinity, ports and endpoints: the tools accept every step."""
    rng = random.Random(4)
    for _ in range(25):
        services, slices = [], []
        for number in range(rng.randrange(4)):
            ports = [{"name": "http", "port": 80}]
            if rng.random() < 0.5:
                ports[0]["nodePort"] = 30080 + number
            more: dict[str, Any] = {"externalIPs": ["192.0.2.1"]} if rng.random() < 0.3 else {}
            if rng.random() < 0.5:
                seconds = {"clientIP": {"timeoutSeconds": rng.choice((60, 90))}}
                more |= {"sessionAffinity": "ClientIP", "sessionAffinityConfig": seconds}
            services.append(
                service(
                    f"s{number}",
                    f"10.96.0.{20 + number}",
                    ports,
                    internalTrafficPolicy=rng.choice(("Cluster", "Local")),
                    externalTrafficPolicy=rng.choice(("Cluster", "Local")),
                    **more,
                )
            )
            ends = [
                endpoint(f"10.244.{node}.{last}", f"node-{node}")
                for node in (1, 2)
                for last in (2, 3)
                if rng.random() < 0.5
            ]
            slices.append(endpoint_slice(*ends, name=f"s{number}"))
        await sync(writers, services, slices)
    await sync(writers, [service()], BOTH)
    answers = lab.ask_often(netns("pod-client-1"), WEB, 80, 24)
    assert {answer.split()[0] for answer in answers} == {"one", "two"}


async def test_only_strict_arp_changes_who_answers_arp(
    lab: Lab, kind: Kind, writers: list[Any]
) -> None:
    there = lab.nodes[0].netns
    files = [f"/proc/sys/net/ipv4/conf/all/arp_{name}" for name in ("ignore", "announce")]
    set_sysctls(there, {file.removeprefix("/proc/sys/net/"): "0" for file in files})
    await sync(writers, [service()], BOTH)
    assert lab.run(there, ["cat", *files]).stdout.split() == ["0", "0"]
    if kind is IpvsWriter:
        enter = functools.partial(inside, there)
        await IpvsWriter(PODS, [], strict_arp=True, command=lab.way_into(there), enter=enter).sync(
            {}
        )
        assert lab.run(there, ["cat", *files]).stdout.split() == ["1", "2"]


async def test_failure_says_why(lab: Lab, kind: Kind, writers: list[Any]) -> None:
    """The existing rules stay in place."""
    await sync(writers, [service()], BOTH)
    more: dict[str, Any] = {"node_addresses": []} if kind is IpvsWriter else {}
    if kind is not NftablesWriter:
        broken = kind(PODS, command=["/nowhere/nsenter"], **more)
        with pytest.raises(WriteFailed, match="can't be run"):
            await broken.sync({})
        more["command"] = writers[0]._command
    if kind is not IptablesWriter:
        more["enter"] = writers[0]._enter
    odd = kind("not a network", **more)
    table = build_table([service()], BOTH, "node-1")
    with pytest.raises(WriteFailed, match=r"failed with|not a range of addresses"):
        await odd.sync(table)
    if kind is NftablesWriter:
        assert lab.ask(netns("pod-client-1"), WEB, 80).split()[0] in ("one", "two")


@pytest.mark.sampled(1)
async def test_cleanup_whatever_the_mode(lab: Lab, writers: list[Any]) -> None:
    await sync(writers, [service()], BOTH)
    there = lab.nodes[0].netns
    ip6 = "*nat\n:KUBE-SERVICES - [0:0]\n-A OUTPUT -j KUBE-SERVICES\nCOMMIT\n"
    lab.run(there, ["sh", "-c", f"printf '{ip6}' | ip6tables-restore"])
    assert await cleanup(lab.way_into(there), functools.partial(inside, there)) == []
    rules = lab.run(there, ["sh", "-c", "iptables-save; ip6tables-save; nft list tables"]).stdout
    assert "KUBE-" not in rules
    assert "k8slite-" not in rules
    assert "K8SLITE-EGRESS" in rules, "the node's own"
    assert not lab.ask(netns("node-1"), WEB, 80).startswith(("one", "two"))


def six(*endpoints: Any, **more: Any) -> dict[str, Any]:
    return {**endpoint_slice(*endpoints, suffix="6", **more), "addressType": "IPv6"}


async def test_ipv6(lab: Lab, kind: Kind, writers: list[Any]) -> None:
    """The same service in both families: cluster IP, node port, external address, itself."""
    dual = service(
        type="NodePort", ports=NODE_PORT, clusterIPs=[WEB, SIX], externalIPs=["2001:db8::1"]
    )
    ends = endpoint("fd00:10:244:1::2"), endpoint("fd00:10:244:2::2", "node-2")
    await sync(writers, [dual], [*BOTH, six(*ends)])
    client = netns("pod-client-1")
    for address in (WEB, SIX, "2001:db8::1"):
        answers = lab.ask_often(client, address, 80, 24)
        assert {answer.split()[0] for answer in answers} == {"one", "two"}, address
    assert lab.ask(client, SIX, 80).split()[1] == "fd00:10:244:1::9", "pods are seen as they are"
    for node in lab.nodes:
        answers = lab.ask_often("/proc/self/ns/net", node.second_address, 30080, 24)
        assert {answer.split()[0] for answer in answers} == {"one", "two"}
    await sync(writers, [dual], [*BOTH, six(ends[0])])
    assert lab.ask(netns("pod-one"), SIX, 80).startswith("one "), "back to itself"
    sticky = {**dual, "spec": {**dual["spec"], "sessionAffinity": "ClientIP"}}
    await sync(writers, [sticky], [*BOTH, six(*ends)])
    assert len(set(lab.ask_often(client, SIX, 80, 10))) == 1
    await sync(writers, [dual], BOTH)
    assert lab.ask(client, SIX, 80) == "error 111", "refused at once"
    assert lab.ask(client, WEB, 80).split()[0] in ("one", "two")


BALANCER = "192.0.2.9"


def balanced(*ranges: str, **spec: Any) -> dict[str, Any]:
    one = service(type="LoadBalancer", loadBalancerSourceRanges=list(ranges), **spec)
    one["status"] = {"loadBalancer": {"ingress": [{"ip": BALANCER}]}}
    return one


@pytest.mark.sampled(1)
async def test_source_ranges_of_a_load_balancer(lab: Lab, writers: list[Any]) -> None:
    client, other = netns("pod-client-1"), netns("pod-client-2")
    await sync(writers, [balanced(externalIPs=["192.0.2.1"])], BOTH)
    for ip in (BALANCER, "192.0.2.1"):
        answers = lab.ask_often(client, ip, 80, 16)
        assert {answer.split()[0] for answer in answers} == {"one", "two"}
    await sync(writers, [balanced("10.244.1.9/32", externalIPs=["192.0.2.1"])], BOTH)
    assert lab.ask(client, BALANCER, 80).split()[0] in ("one", "two")
    assert lab.ask(other, BALANCER, 80).startswith("error")
    assert lab.ask(other, "192.0.2.1", 80).split()[0] in ("one", "two")
    assert lab.ask(other, WEB, 80).split()[0] in ("one", "two")


async def test_flushed_rules_are_written_again(lab: Lab, writers: list[Any]) -> None:
    await sync(writers, [service()], BOTH)
    for writer in writers:
        await writer.check()
        assert writer.is_written
    lab.run(lab.nodes[0].netns, ["nft", "flush", "ruleset"])
    for writer in writers:
        await writer.check()
    assert [writer.is_written for writer in writers] == [False, True]
    await sync(writers, [service()], BOTH)
    assert lab.ask(netns("pod-client-1"), WEB, 80).split()[0] in ("one", "two")


async def test_clients_of_udp_leave_a_pod_that_has_gone(lab: Lab, writers: list[Any]) -> None:
    """Their sockets keep the same port, as those of DNS clients do."""
    ports = [{"name": "http", "port": 53, "nodePort": 30053, "protocol": "UDP"}]
    ends = [endpoint_slice(endpoint("10.244.1.2"), protocol="UDP")]
    moved = [endpoint_slice(endpoint("10.244.2.2", "node-2"), protocol="UDP")]
    other = [endpoint_slice(endpoint("10.244.2.2", "node-2"), protocol="UDP", port=9090)]

    cleaner = FlowCleaner(functools.partial(inside, lab.nodes[0].netns))
    with contextlib.ExitStack() as stack:
        for pod, port, name in (("one", 8080, "one"), ("two", 8080, "two"), ("two", 9090, "new")):
            stack.enter_context(udp_server(netns(f"pod-{pod}"), port, name))
        clients = [
            stack.enter_context(udp_client(netns("pod-client-1"), *where))
            for where in ((WEB, 53), (lab.nodes[0].address, 30053))
        ]
        assert [client(0.5) for client in clients] == ["", ""], "nobody yet"
        for slices, name in ((ends, "one"), (moved, "two"), (other, "new")):
            await sync(writers, [service(ports=ports)], slices)
            assert await cleaner.sync(build_table([service(ports=ports)], slices, "node-1")) == []
            assert [client() for client in clients] == [name, name]


@contextlib.contextmanager
def udp_server(netns: str, port: int, name: str) -> Iterator[None]:
    """A UDP server that answers with its name."""
    with inside(netns):
        sock = socket.socket(type=socket.SOCK_DGRAM)

    def serve() -> None:
        while (asked := sock.recvfrom(99))[0] != b"":
            sock.sendto(name.encode(), asked[1])

    with sock:
        sock.bind(("", port))
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            with inside(netns), socket.socket(type=socket.SOCK_DGRAM) as last:
                last.sendto(b"", ("127.0.0.1", port))
            thread.join()


@contextlib.contextmanager
def udp_client(netns: str, address: str, port: int) -> Iterator[Callable[..., str]]:
    """A UDP client that returns the name of the server; "" if there is no answer."""
    with inside(netns):
        sock = socket.socket(type=socket.SOCK_DGRAM)

    def ask(seconds: float = 20.0) -> str:
        sock.settimeout(seconds)
        sock.sendto(b"?", (address, port))
        try:
            return sock.recv(99).decode()
        except OSError:
            return ""

    with sock:
        yield ask


async def test_every_endpoint_has_its_share(lab: Lab, writers: list[Any]) -> None:
    """Of 200 connections each gets 100; fewer than 69 happen once in a hundred thousand runs."""
    await sync(writers, [service()], BOTH)
    answers = [each.split()[0] for each in lab.ask_often(netns("pod-client-1"), WEB, 80, 200)]
    assert 69 <= answers.count("one") <= 131
    assert answers.count("one") + answers.count("two") == 200


async def test_who_a_pod_sees_by_policy(lab: Lab, writers: list[Any]) -> None:
    """Cluster: a node, as the response must return through it. Local: the client itself."""
    outside = lab.switch.host_address
    ends = [endpoint_slice(endpoint("10.244.2.2", "node-2"))]
    ports = service(type="NodePort", ports=NODE_PORT)
    await sync(writers, [ports], ends)
    first, second = lab.nodes
    assert lab.ask("/proc/self/ns/net", first.address, 30080).split()[1] != outside
    local = service(type="NodePort", ports=NODE_PORT, externalTrafficPolicy="Local")
    await sync(writers, [local], ends)
    assert lab.ask("/proc/self/ns/net", second.address, 30080).split() == ["two", outside]
    assert lab.ask("/proc/self/ns/net", first.address, 30080).startswith("error")


@pytest.mark.long
async def test_no_connection_is_lost_while_pods_are_replaced(lab: Lab, writers: list[Any]) -> None:
    """As in a rolling update with readiness and preStop, while clients keep connecting.

    Endpoints are added when ready, are terminating while they still serve, and are then removed.
    """
    import trio

    one, two = endpoint("10.244.1.2"), endpoint("10.244.2.2", "node-2")
    conditions = {"ready": False, "serving": True, "terminating": True}
    one_leaves, two_leaves = ({**each, "conditions": conditions} for each in (one, two))
    steps = [
        [one],
        [one, two],
        [one_leaves, two],
        [two],
        [two, one],
        [two_leaves, one],
        [one_leaves],
        [one],
    ]
    await sync(writers, [service()], [endpoint_slice(one)])
    answers: list[str] = []

    async def ask() -> None:
        answers.extend(
            await trio.to_thread.run_sync(lab.ask_often, netns("pod-client-1"), WEB, 80, 1500)
        )

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        while not answers:
            for ends in steps:
                await sync(writers, [service()], [endpoint_slice(*ends)])
                await trio.sleep(0.02)
    assert {each.split()[0] for each in answers} == {"one", "two"}


async def test_sctp(lab: Lab, writers: list[Any]) -> None:
    """The rules are always written; a connection is made only if the kernel supports SCTP."""
    ports = [{"name": "http", "port": 80, "protocol": "SCTP"}]
    ends = [endpoint_slice(endpoint("10.244.1.2"), protocol="SCTP")]
    await sync(writers, [service(ports=ports)], ends)
    try:
        socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_SCTP).close()
    except OSError:
        pytest.skip("the kernel has no SCTP")
    with inside(netns("pod-one")):
        listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_SCTP)
    with listener:
        listener.bind(("0.0.0.0", 8080))
        listener.listen()
        with inside(netns("pod-client-1")):
            client = socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_SCTP)
        with client:
            client.settimeout(5)
            client.connect((WEB, 80))
            connection, _ = listener.accept()
            with connection:
                connection.sendall(b"one")
                assert client.recv(9) == b"one"


@pytest.mark.parametrize("kind", ["nftables"], indirect=True)
async def test_a_packet_that_races_an_update_is_translated(lab: Lab, writers: list[Any]) -> None:
    tables = [BOTH, [endpoint_slice(endpoint("10.244.1.2"))]]
    await sync(writers, [service()], BOTH)
    # These rules match nothing. They keep packets in the chain long enough to meet a commit.
    padding = "insert rule ip k8slite-proxy nat-prerouting fib daddr type blackhole;" * 1500
    assert lab.run(netns("node-1"), ["nft", padding]).returncode == 0
    with ThreadPoolExecutor(1) as pool:
        for _ in range(20):
            answers = pool.submit(lab.ask_often, netns("pod-client-1"), WEB, 80, 15)
            while not answers.done():
                tables.reverse()
                await sync(writers[:1], [service()], tables[0])
            assert {each.split()[0] for each in answers.result()} <= {"one", "two"}
