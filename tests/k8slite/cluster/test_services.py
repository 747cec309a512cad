"""Services and DNS in a real cluster, following Kubernetes' end-to-end tests."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

import dns.message
import dns.rcode
import pytest

from k8slite.network.namespaces import inside
from tests.k8slite.cluster.real import Cluster, cluster
from tests.k8slite.cluster.sockets import (
    PODS,
    SERVICES,
    answering,
    ask,
    askers,
    is_ready,
    netns_of,
    service,
    serving,
    sleeper,
    speaking,
)
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.root,
    pytest.mark.tool("runc"),
]
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
DNS = "10.96.0.10"
DOMAIN = "default.svc.cluster.local."
DEAF = "trap '' TERM; while :; do sleep 1; done"
"""Goes on serving when it is told to stop."""


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("home"), "services") as made:
        size = ("--control-planes", "1", "--nodes", "2", "--zones", "2")
        made.must(
            "up", "--detach", "--fast", *size, "--runtime", "oci", "--ip-families", "ipv4,ipv6"
        )
        for node in (1, 2):
            made.get(PODS, sleeper(f"client-{node}", f"node-{node}"))
        yield made


def addresses(made: Cluster, name: str) -> list[str]:
    found: list[str] = made.get(f"{SERVICES}/{name}")["spec"]["clusterIPs"]
    return found


def lookup(netns: str, name: str, kind: str = "A") -> list[str]:
    """A DNS lookup as a pod makes it; returns the records, or ["NXDOMAIN"]."""
    with inside(netns):
        client = socket.socket(type=socket.SOCK_DGRAM)
    with client:
        client.settimeout(5)
        client.connect((DNS, 53))
        client.send(dns.message.make_query(name + DOMAIN, kind).to_wire())
        answer = dns.message.from_wire(client.recv(4096))
    if answer.rcode() == dns.rcode.NXDOMAIN:
        return ["NXDOMAIN"]
    return sorted(each.to_text() for rrset in answer.answer for each in rrset)


def is_terminating(made: Cluster, name: str) -> bool:
    """Whether an EndpointSlice of a Service has a terminating endpoint."""
    slices = made.get(f"{SLICES}?labelSelector=kubernetes.io/service-name={name}")["items"]
    endpoints = [each for found in slices for each in found.get("endpoints") or ()]
    return any(each["conditions"].get("terminating") for each in endpoints)


def wait_for_proxies(made: Cluster) -> None:
    """Wait until both nodes' proxies have applied all changes so far.

    A proxy receives changes in order, so it has caught up when a new Service works.
    """
    address = made.get(SERVICES, service("barrier", "client-1"))["spec"]["clusterIP"]
    clients = [netns_of(made, f"client-{node}") for node in (1, 2)]
    with serving(clients[0], 8080, "barrier"):
        eventually(lambda: all(ask(each, address, 80) == "barrier" for each in clients))
    made.get(f"{SERVICES}/barrier", method="DELETE")


def test_a_named_port_is_another_one_in_each_pod(made: Cluster) -> None:
    """This holds in both families; headless services publish each pod's own port."""
    ports = ({"name": "http", "port": 80, "targetPort": "web"},)
    both = "RequireDualStack"
    made.get(SERVICES, service("named", "named", ports=ports, ipFamilyPolicy=both))
    headless = service("pets", "named", ports=ports, ipFamilyPolicy=both, clusterIP="None")
    made.get(SERVICES, headless)
    with ExitStack() as stack:
        for number, port in ((1, 8080), (2, 9090)):
            name = f"pet-{number}"
            web = ({"name": "web", "containerPort": port},)
            pet = sleeper(name, f"node-{number}", "named", ports=web, subdomain="pets")
            pet["spec"]["hostname"] = name
            made.get(PODS, pet)
            stack.enter_context(serving(netns_of(made, name), port, name))
        client = netns_of(made, "client-1")
        for address in addresses(made, "named"):
            eventually(
                lambda to=address: askers(client, to, 80) == {"pet-1", "pet-2"},  # type: ignore[misc]
                explain=lambda address=address: address,
            )
    found = eventually(lambda: (there := lookup(client, "_http._tcp.pets.", "SRV"))[1:] and there)
    assert [each.split()[2:] for each in found] == [
        ["8080", f"pet-1.pets.{DOMAIN}"],
        ["9090", f"pet-2.pets.{DOMAIN}"],
    ]
    ips = made.get(f"{PODS}/pet-1")["status"]["podIPs"]
    wanted = [[each["ip"]] for each in ips]
    assert eventually(lambda: [lookup(client, "pet-1.pets.", to) for to in ("A", "AAAA")] == wanted)


def test_a_pod_that_ends_serves_as_long_as_there_is_no_other(made: Cluster) -> None:
    """This holds under every traffic policy. DNS drops the pod, unless it publishes all."""
    made.get(SERVICES, service("inner", "last", internalTrafficPolicy="Local"))
    made.get(SERVICES, service("outer", "last", type="NodePort", externalTrafficPolicy="Local"))
    made.get(SERVICES, service("ready", "last", clusterIP="None"))
    made.get(SERVICES, service("all", "last", clusterIP="None", publishNotReadyAddresses=True))
    made.get(PODS, sleeper("last", "node-1", command=DEAF, terminationGracePeriodSeconds=120))
    near, far = netns_of(made, "client-1"), netns_of(made, "client-2")
    assert eventually(partial(is_ready, made, "last"))
    ip = made.get(f"{PODS}/last")["status"]["podIP"]
    node = made.get("/api/v1/nodes/node-1")["status"]["addresses"][0]["address"]
    port = made.get(f"{SERVICES}/outer")["spec"]["ports"][0]["nodePort"]
    (inner,), (both,) = addresses(made, "inner"), addresses(made, "outer")
    with serving(netns_of(made, "last"), 8080, "last"):
        assert eventually(lambda: lookup(near, "ready.") == [ip])
        made.get(f"{PODS}/last", method="DELETE")
        assert eventually(lambda: all(is_terminating(made, to) for to in ("inner", "outer", "all")))
        wait_for_proxies(made)
        assert eventually(lambda: lookup(near, "ready.") == ["NXDOMAIN"])
        assert eventually(lambda: lookup(near, "all.") == [ip])
        assert ask(near, inner, 80) == "last"
        assert ask(far, both, 80) == "last"
        assert ask("/proc/self/ns/net", node, port) == "last"
        assert ask(far, inner, 80) == "error", "it is on the other node"
    made.get(f"{PODS}/last", {"gracePeriodSeconds": 0}, method="DELETE")


def test_a_client_of_udp_finds_who_serves_now(made: Cluster) -> None:
    """This holds for every address, even if the client sent requests before there was a server."""
    ports = ({"port": 80, "targetPort": 8080, "protocol": "UDP"},)
    both = {"type": "NodePort", "ipFamilyPolicy": "RequireDualStack"}
    spec = made.get(SERVICES, service("udp", "udp", ports=ports, **both))["spec"]
    found = made.get("/api/v1/nodes/node-2")["status"]["addresses"]
    nodes = [each["address"] for each in found if each["type"] == "InternalIP"]
    wanted = [(ip, 80) for ip in spec["clusterIPs"]]
    wanted += [(ip, spec["ports"][0]["nodePort"]) for ip in nodes]
    assert len(wanted) == 4
    with ExitStack() as stack:
        client = netns_of(made, "client-1")
        clients = [stack.enter_context(speaking(client, *each)) for each in wanted]
        assert {ask() for ask in clients} == {""}
        for number in (1, 2):
            name = f"udp-{number}"
            made.get(PODS, sleeper(name, f"node-{3 - number}", "udp"))
            stack.enter_context(answering(netns_of(made, name), 8080, name))
            if number == 2:
                made.get(f"{PODS}/udp-1", method="DELETE")
            for ask, where in zip(clients, wanted, strict=True):
                eventually(lambda: ask() == name, seconds=10, explain=lambda where=where: where)  # noqa: B023


def test_a_client_of_udp_follows_a_port_of_the_node(made: Cluster) -> None:
    port = ({"containerPort": 53, "hostPort": 5353, "protocol": "UDP"},)
    node = made.get("/api/v1/nodes/node-1")["status"]["addresses"][0]["address"]
    with ExitStack() as stack:
        ask = stack.enter_context(speaking("/proc/self/ns/net", node, 5353))
        assert ask() == ""
        for name in ("first", "second"):
            made.get(PODS, sleeper(name, "node-1", ports=port))
            stack.enter_context(answering(netns_of(made, name), 53, name))
            assert eventually(lambda: ask() == name, seconds=10)  # noqa: B023
            made.get(f"{PODS}/{name}", method="DELETE")
            assert eventually(lambda: ask() == "")


def test_a_policy_holds_from_a_pod_s_first_moment(made: Cluster) -> None:
    spec = {"podSelector": {"matchLabels": {"app": "closed"}}, "policyTypes": ["Egress"]}
    policies = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies"
    made.get(policies, {"metadata": {"name": "closed"}, "spec": spec})
    ip = made.get(f"{PODS}/client-1")["status"]["podIP"]

    def ended(name: str) -> str:
        phase = str(made.get(f"{PODS}/{name}")["status"]["phase"])
        return phase if phase in ("Succeeded", "Failed") else ""

    with serving(netns_of(made, "client-1"), 8080, "hello"):
        for name in ("closed", "open"):
            command = f"nc -w 2 {ip} 8080 </dev/null"
            made.get(PODS, sleeper(name, "node-2", command=command, restartPolicy="Never"))
        assert [eventually(partial(ended, name)) for name in ("closed", "open")] == [
            "Failed",
            "Succeeded",
        ]


def test_traffic_stays_in_the_zone_while_it_can(made: Cluster) -> None:
    made.get(SERVICES, service("near", "near", trafficDistribution="PreferSameZone"))
    with ExitStack() as stack:
        for node in (1, 2):
            made.get(PODS, sleeper(f"near-{node}", f"node-{node}", "near"))
            there = netns_of(made, f"near-{node}")
            stack.enter_context(serving(there, 8080, f"near-{node}"))
        (address,) = addresses(made, "near")
        clients = [netns_of(made, f"client-{node}") for node in (1, 2)]
        assert eventually(
            lambda: [askers(each, address, 80) for each in clients] == [{"near-1"}, {"near-2"}]
        )
        made.get(f"{PODS}/near-1", method="DELETE")
        assert eventually(lambda: askers(clients[0], address, 80) == {"near-2"})


def test_a_load_balancer_keeps_its_address_over_a_restart(made: Cluster) -> None:
    """The whole cluster restarts; afterwards nodes have routes to each other's pods again."""

    def answer(netns: str, address: str, port: int) -> str:
        with inside(netns):
            client = socket.socket()
        with client:
            client.settimeout(2)
            try:
                client.connect((address, port))
                client.sendall(b"GET / HTTP/1.0\r\n\r\n")
                with client.makefile("rb") as said:
                    return said.read().decode().splitlines()[-1]
            except (OSError, IndexError):
                return ""

    def balancer() -> str:
        found = made.get(f"{SERVICES}/kept")["status"]["loadBalancer"].get("ingress") or [{}]
        return str(found[0].get("ip", ""))

    serve = "echo kept > /index.html; exec httpd -f -p 8080 -h /"
    made.get(PODS, sleeper("kept", "node-2", command=serve))
    made.get(SERVICES, service("kept", "kept", type="LoadBalancer"))
    here = "/proc/self/ns/net"
    address = eventually(balancer)
    assert eventually(lambda: answer(here, address, 80)) == "kept"
    made.must("stop")
    assert answer(here, address, 80) == ""
    made.must("start")
    assert eventually(lambda: answer(here, address, 80)) == "kept"
    assert balancer() == address

    def from_other_node() -> str:
        pod = made.get(f"{PODS}/kept")["status"].get("podIP")
        return answer(netns_of(made, "client-1"), pod, 8080) if pod else ""

    assert eventually(from_other_node) == "kept"
