"""Network policies between real pods on two nodes, compared with their documented meaning."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
import trio

from k8slite.api.kinds import NAMESPACES, NETWORK_POLICIES, PODS
from k8slite.client.informer import open_informers
from k8slite.network.namespaces import command_inside, path_of
from k8slite.network.policy.enforcer import Enforcer, PolicyWriter
from k8slite.network.policy.plan import make_plan, view_of_pod
from k8slite.network.policy.rules import make_rules
from raftkv.base.nursery import open_background
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.client.world import MemoryHost
from tests.k8slite.network.lab import Lab, open_lab
from tests.k8slite.network.policies import World, match, namespace, of_namespace, pod, policy

pytestmark = [
    pytest.mark.long,
    pytest.mark.root,
    pytest.mark.tool("nft"),
    pytest.mark.tool("iptables-restore"),
]

PORTS = (80, 8080)
HTTP = [{"name": "http", "containerPort": 8080}]
THERE = [
    pod("web", "a", "10.244.1.2", "node-1", ports=HTTP),
    pod("db", "a", "10.244.2.2", "node-2", ports=HTTP),
    pod("web", "b", "10.244.1.3", "node-1"),
    pod("db", "b", "10.244.2.3", "node-2"),
]
ALL_NAMESPACES = [namespace("a"), namespace("b")]
IPS = [each["status"]["podIP"] for each in THERE]
SERVER = """
import select, socket, sys
both = {"family": socket.AF_INET6, "dualstack_ipv6": True, "backlog": 64}
listeners = [socket.create_server(("::", int(port)), **both) for port in sys.argv[1:]]
print("ready", flush=True)
while True:
    for listener in select.select(listeners, [], [])[0]:
        listener.accept()[0].close()
"""
"""It accepts: a full backlog would look like a policy that lets nobody in."""
PROBE = """
import select, socket, sys
poll, waiting = select.poll(), {}
for target in sys.argv[2:]:
    ip, _, port = target.rpartition(":")
    sock = socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET)
    sock.setblocking(False); sock.connect_ex((ip, int(port)))
    poll.register(sock, select.POLLOUT); waiting[sock.fileno()] = sock, target
while found := poll.poll(int(sys.argv[1])):
    for fd, _ in found:
        sock, target = waiting.pop(fd); poll.unregister(fd)
        if not sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            print(target)
        sock.close()
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    servers = []
    with open_lab("policytest", 2) as lab:
        for each in THERE:
            name = f"{each['metadata']['name']}-{each['metadata']['namespace']}"
            node, number = map(int, each["status"]["podIP"].split(".")[2:])
            netns = lab.pod(name, node, number)
            command = [sys.executable, "-c", SERVER, *map(str, PORTS)]
            server = subprocess.Popen(command_inside(netns, command), stdout=subprocess.PIPE)
            servers.append(server)
            assert server.stdout is not None
            assert server.stdout.readline() == b"ready\n"
        yield lab
        for server in servers:
            server.kill()
            server.communicate()


@pytest.fixture
async def writers(lab: Lab) -> AsyncIterator[list[PolicyWriter]]:
    writers = [PolicyWriter(command=command_inside(node.netns, [])) for node in lab.nodes]
    yield writers
    for node, writer in zip(lab.nodes, writers, strict=True):
        await writer.cleanup()
        assert "k8slite-policy" not in lab.run(node.netns, ["nft", "list", "tables"]).stdout


def netns_of(each: dict[str, Any]) -> str:
    name = f"{each['metadata']['name']}-{each['metadata']['namespace']}"
    return path_of(f"k8slite.policytest.pod-{name}")


def matrix(there: list[dict[str, Any]] = THERE, silence_ms: int = 400) -> set[tuple[str, str, int]]:
    """Try all connections from each pod to each port of the others; returns the successful ones.

    Ends when no connection has succeeded for `silence_ms`.
    """
    ips = [each["status"]["podIP"] for each in there]
    targets = {ip: [f"{to}:{port}" for to in ips if to != ip for port in PORTS] for ip in ips}
    probes = {}
    for each in there:
        ip = each["status"]["podIP"]
        words = [sys.executable, "-c", PROBE, str(silence_ms), *targets[ip]]
        command = command_inside(netns_of(each), words)
        probes[ip] = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    found = set()
    for ip, probe in probes.items():
        for line in probe.communicate()[0].splitlines():
            to, _, port = line.rpartition(":")
            found.add((ip, to, int(port)))
    return found


def expected(
    policies: list[dict[str, Any]], there: list[dict[str, Any]] = THERE
) -> set[tuple[str, str, int]]:
    world = World(policies, there, ALL_NAMESPACES)
    return {
        (source, target, port)
        for source in world.pods
        for target in world.pods
        for port in PORTS
        if source != target and world.allows(source, target, port)
    }


def check(
    policies: list[dict[str, Any]], name: str = "", there: list[dict[str, Any]] = THERE
) -> None:
    """No forbidden connection may succeed; an allowed one may be slow on a busy machine."""
    wanted = expected(policies, there)
    for silence_ms in (400, 2000, 10_000):
        found = matrix(there, silence_ms)
        assert found <= wanted, name
        if found == wanted:
            return
    assert found == wanted, name


async def write(writers: list[PolicyWriter], policies: list[dict[str, Any]]) -> None:
    views = [view for view in map(view_of_pod, THERE) if view is not None]
    for number, writer in enumerate(writers, 1):
        plan = make_plan(policies, views, ALL_NAMESPACES, f"node-{number}")
        await writer.write(make_rules(plan))


FROM_B = {"namespaceSelector": of_namespace("b")}
BOTH = ["Ingress", "Egress"]
SCENARIOS = {
    "nobody is closed": [],
    "default deny": [policy(types=["Ingress", "Egress"])],
    "own namespace only": [policy(ingress=[{"from": [{"podSelector": {}}]}])],
    "one pod, one port, another namespace": [
        policy(
            pods=match(app="db"),
            ingress=[
                {
                    "from": [FROM_B | {"podSelector": match(app="web")}],
                    "ports": [{"port": "http"}],
                }
            ],
        )
    ],
    "out to some": [
        policy(
            egress=[
                {"to": [{"podSelector": match(app="db")}], "ports": [{"port": "http"}]},
                {"to": [{"namespaceSelector": of_namespace("b")}], "ports": [{"port": 80}]},
            ],
            types=["Egress"],
        )
    ],
    "ranges of addresses and ports": [
        policy(
            ingress=[
                {
                    "from": [{"ipBlock": {"cidr": "10.244.0.0/16", "except": ["10.244.1.0/24"]}}],
                    "ports": [{"port": 1000, "endPort": 9000}],
                }
            ]
        ),
        policy("q", "b", ingress=[{"ports": [{"port": 80}]}], egress=[{}], types=BOTH),
    ],
    "two policies add up": [
        policy("p", ingress=[{"from": [{"podSelector": match(app="web")}]}]),
        policy("q", ingress=[{"from": [FROM_B], "ports": [{"port": 80}]}]),
    ],
}


async def test_the_matrix(lab: Lab, writers: list[PolicyWriter]) -> None:
    """All scenarios run in sequence, which also tests the transitions between them."""
    for name, policies in SCENARIOS.items():
        await write(writers, policies)
        check(policies, name)


def in_ipv6(objects: Any) -> Any:
    """The same objects with the pods' IPv6 addresses."""
    text = json.dumps(objects).replace("10.244.0.0/16", "fd00:10:244::/48")
    text = re.sub(r"10\.244\.(\d)\.0/24", r"fd00:10:244:\1::/64", text)
    return json.loads(re.sub(r"10\.244\.(\d)\.(\d)", r"fd00:10:244:\1::\2", text))


async def test_the_matrix_in_ipv6(lab: Lab) -> None:
    writers = [PolicyWriter("IPv6", command=command_inside(node.netns, [])) for node in lab.nodes]
    there = in_ipv6(THERE)
    views = [view for each in there if (view := view_of_pod(each, "IPv6")) is not None]
    for name, scenario in SCENARIOS.items():
        policies = in_ipv6(scenario)
        for number, writer in enumerate(writers, 1):
            plan = make_plan(policies, views, ALL_NAMESPACES, f"node-{number}", "IPv6")
            await writer.write(make_rules(plan))
        check(policies, name, there)
    for writer in writers:
        await writer.cleanup()
    check([], "nothing is left", there)


async def test_the_own_node_gets_through_and_replies_pass(
    lab: Lab, writers: list[PolicyWriter]
) -> None:
    lab.serve(netns_of(THERE[0]), 7000, "web")
    await write(writers, [policy(types=["Ingress", "Egress"])])
    assert lab.ask(lab.nodes[0].netns, IPS[0], 7000).startswith("web ")
    assert lab.ask(lab.nodes[1].netns, IPS[0], 7000).startswith("error")
    await write(writers, [policy(egress=[{}], types=["Egress"], ingress=[])])
    assert lab.ask(netns_of(THERE[2]), IPS[0], 7000).startswith("web ")


async def test_nobody_is_closed_to_itself(lab: Lab, writers: list[PolicyWriter]) -> None:
    """The connection goes through a service that leads back to the same pod."""
    node, web = lab.nodes[0].netns, IPS[0]
    lab.serve(netns_of(THERE[0]), 7001, "web")
    rules = f"""\
table ip test {{
  chain there {{ type nat hook prerouting priority -100; ip daddr 10.96.0.9 dnat to {web}; }}
  chain back {{ type nat hook postrouting priority 100; ip saddr {web} ip daddr {web} masquerade; }}
}}"""
    assert lab.run(node, ["nft", rules]).returncode == 0
    await write(writers, [policy(types=["Ingress", "Egress"])])
    assert lab.ask(netns_of(THERE[0]), "10.96.0.9", 7001).startswith("web ")
    assert lab.ask(netns_of(THERE[2]), "10.96.0.9", 7001).startswith("error")
    lab.run(node, ["nft", "delete table ip test"])


async def test_the_loop_follows_the_api(lab: Lab, writers: list[PolicyWriter]) -> None:
    api = FakeApi()
    for one in ALL_NAMESPACES:
        api.add(NAMESPACES, one)
    for each in THERE:
        api.add(PODS, each)
    everything = expected([])
    async with open_informers(api, MemoryHost()) as informers, open_background() as nursery:
        for number, writer in enumerate(writers, 1):
            enforcer = Enforcer(informers, f"node-{number}", writer)
            nursery.start_soon(enforcer.run)
        deny = policy(types=["Ingress"])

        async def settles(wanted: set[tuple[str, str, int]]) -> None:
            with trio.fail_after(60):
                while await trio.to_thread.run_sync(matrix) != wanted:
                    await trio.sleep(0.05)

        await settles(everything)
        api.add(NETWORK_POLICIES, deny)
        await settles(expected([deny]))
        allow = policy("q", ingress=[{"from": [{"namespaceSelector": match(team="x")}]}])
        api.add(NETWORK_POLICIES, allow)
        await settles(expected([deny]))
        api.change(NAMESPACES, "b", lambda o: o["metadata"]["labels"].update(team="x"))
        world = [t for t in everything if t[1] not in (IPS[0], IPS[1]) or t[0] in (IPS[2], IPS[3])]
        await settles(set(world))
        api.remove(NETWORK_POLICIES, "a/p")
        api.remove(NETWORK_POLICIES, "a/q")
        await settles(everything)
        assert enforcer.problems == []


async def test_flushed_rules_are_seen(lab: Lab, writers: list[PolicyWriter]) -> None:
    deny = [policy(types=["Ingress"])]
    await write(writers, deny)
    lab.run(lab.nodes[0].netns, ["nft", "flush", "ruleset"])
    for writer in writers:
        await writer.check()
    await write(writers, deny)
    listed = lab.run(lab.nodes[0].netns, ["nft", "list", "table", "ip", "k8slite-policy"]).stdout
    assert "drop" in listed
