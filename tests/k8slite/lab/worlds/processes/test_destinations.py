"""conntrack events tell where a connection went, in a user namespace and without root."""

import contextlib
import socket
import subprocess
import sys

import pytest
import trio

from k8slite.lab.base.delivery import NO_ENDPOINT, begin_delivery
from k8slite.lab.worlds.processes.destinations import Destinations
from k8slite.lab.worlds.processes.node_sockets import open_node_sockets
from k8slite.lab.worlds.processes.source_ports import (
    ABANDONED,
    SYN_SENT,
    UNACKNOWLEDGED,
    connect_from_fresh_port,
    forget_dead_flows,
)
from k8slite.proxy.conntrack_netlink import expiring_connections
from raftkv.base.host import Address

pytestmark = [pytest.mark.slow, *map(pytest.mark.tool, ("nft", "ip", "unshare"))]

RULES = """
table ip test {
  chain services {
    type nat hook output priority -100
    tcp sport 20001 dnat to 127.0.0.2:8080
    tcp sport 20002 dnat to 127.0.0.3:8080
    tcp sport 20004 dnat to 127.0.0.4:8080
  }
  chain silent {
    type filter hook input priority 0
    ip daddr 127.0.0.4 drop
  }
  chain empty {
    type filter hook output priority 0
    tcp sport 20003 reject with tcp reset
  }
}
"""
NODE = """
import socket, subprocess, sys
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
subprocess.run(["nft", "-f", "-"], input=sys.argv[1], text=True, check=True)
with socket.create_server(("127.0.0.2", 8080)):
    print(flush=True)
    sys.stdin.read()
"""
SERVICE = Address("127.0.0.9", 80)


async def test_accepted_refused_and_rejected_connections_are_told_apart():
    async def destination_from(port):
        delivery = begin_delivery()
        sock = sockets.take(0, socket.AF_INET)
        sock.bind(("127.0.0.1", port))
        with contextlib.suppress(ConnectionRefusedError):
            stream = await connect_from_fresh_port(lambda: sock, SERVICE, destinations)
            await stream.aclose()
        return delivery.destination

    with (
        open_node() as pid,
        open_node_sockets([pid]) as sockets,
        sockets.conntrack(0, events=True) as events,
    ):
        destinations = Destinations(events, SERVICE)
        found = [await destination_from(port) for port in (20001, 20002, 20003)]
    assert found == [("127.0.0.2", 8080), ("127.0.0.3", 8080), NO_ENDPOINT]


async def test_a_retransmitted_syn_that_reaches_another_pod_is_noticed():
    async def reroute():
        rule = "insert rule ip test services tcp sport 20004 dnat to 127.0.0.2:8080"
        enter = ["nsenter", "--preserve-credentials", "--user", "--net", f"--target={pid}"]
        await trio.run_process([*enter, "nft", rule])
        await forget_dead_flows(sockets.conntrack(0), {SYN_SENT: 2**31})

    with (
        open_node() as pid,
        open_node_sockets([pid]) as sockets,
        sockets.conntrack(0, events=True) as events,
    ):
        delivery = begin_delivery()
        destinations = Destinations(events, SERVICE)
        sock = sockets.take(0, socket.AF_INET)
        sock.bind(("127.0.0.1", 20004))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(reroute)
            stream = await connect_from_fresh_port(lambda: sock, SERVICE, destinations)
            await stream.aclose()
    assert (delivery.rerouted_from.host, delivery.destination.host) == ("127.0.0.4", "127.0.0.2")


async def test_only_the_flows_to_a_silent_pod_are_forgotten():
    async def pods():
        with trio.socket.from_stdlib_socket(sockets.conntrack(0)) as kernel:
            flows = await expiring_connections(
                kernel, socket.AF_INET, dict.fromkeys(range(9), 2**31)
            )
        return {flow.answers[0] for flow in flows}

    with open_node() as pid, open_node_sockets([pid]) as sockets:
        with sockets.take(0, socket.AF_INET) as live:
            live.bind(("127.0.0.1", 20001))
            live.connect(SERVICE)
            with sockets.take(0, socket.AF_INET) as dead:
                dead.bind(("127.0.0.1", 20004))
                dead.setblocking(False)
                dead.connect_ex(SERVICE)
            assert await pods() == {"127.0.0.2", "127.0.0.4"}
            await trio.sleep(1.5)
            await forget_dead_flows(sockets.conntrack(0), ABANDONED | UNACKNOWLEDGED)
            assert await pods() == {"127.0.0.2"}


@contextlib.contextmanager
def open_node():
    command = ["unshare", "--map-root-user", "--net", sys.executable, "-c", NODE, RULES]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:
        if not node.stdout.readline():
            pytest.skip("needs nftables in a user namespace")
        yield node.pid
