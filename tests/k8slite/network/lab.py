"""Network namespaces for tests: a switch, nodes, pods and their processes, with clean-up."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence

from k8slite.network import namespaces
from k8slite.network.addresses import host_interface, namespace_name
from k8slite.network.netlink import Rtnl
from k8slite.network.pods import attach_pod
from k8slite.network.removal import delete_cluster
from k8slite.network.topology import NodeNetwork, Switch, create_node, create_switch

SERVER = """
import socket, sys
where = ("::", int(sys.argv[1]))
listener = socket.create_server(where, family=socket.AF_INET6, dualstack_ipv6=True)
print("ready", flush=True)
while True:
    connection, peer = listener.accept()
    client = peer[0].removeprefix("::ffff:")
    connection.sendall(f"{sys.argv[2]} {client}".encode())
    connection.close()
"""


SERVICE_CIDRS = "10.96.0.0/16", "fd00:10:96::/112"


def list_leftovers(cluster: str) -> list[str]:
    """Return the descriptions of the cluster's resources on this machine; empty after
    `delete_cluster`.
    """
    prefix = namespace_name(cluster, "")
    found = [f"network namespace {name}" for name in namespaces.names() if name.startswith(prefix)]
    interface = host_interface(cluster)
    with Rtnl() as host:
        if host.has_link(interface):
            found.append(f"interface {interface}")
    return found


class Lab:
    def __init__(self, cluster: str) -> None:
        self.cluster = cluster
        self.switch: Switch
        self.nodes: list[NodeNetwork] = []
        self._processes: list[subprocess.Popen[str]] = []

    def open(self, nodes: int) -> None:
        delete_cluster(self.cluster)
        self.switch = create_switch(self.cluster)
        for index in range(1, nodes + 1):
            ranges = f"10.244.{index}.0/24,fd00:10:244:{index}::/64"
            node = create_node(
                self.switch, index, ranges, others=self.nodes, service_cidrs=SERVICE_CIDRS
            )
            self.nodes.append(node)

    def close(self) -> None:
        for process in self._processes:
            process.kill()
            process.communicate()
        delete_cluster(self.cluster)

    def pod(self, name: str, node: int, number: int) -> str:
        """Create a pod and return its namespace.

        Its addresses are 10.244.NODE.NUMBER and fd00:10:244:NODE::NUMBER.
        """
        netns = namespaces.create(namespace_name(self.cluster, f"pod-{name}"))
        there = self.nodes[node - 1]
        four, six = f"10.244.{node}", f"fd00:10:244:{node}:"
        ends = f"{four}.{number}", f"{four}.1", f"{six}:{number:x}", f"{six}:1"
        attach_pod(there.netns, netns, name, *ends)
        return netns

    @contextlib.contextmanager
    def open_sandbox(self) -> Iterator[str]:
        """The namespace of a process, as container runtimes create it."""
        sandbox = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "echo ready; exec sleep 60"],
            stdout=subprocess.PIPE,
            text=True,
        )
        try:
            assert sandbox.stdout is not None
            assert sandbox.stdout.readline() == "ready\n"
            yield f"/proc/{sandbox.pid}/ns/net"
        finally:
            sandbox.kill()
            sandbox.communicate()

    def way_into(self, netns: str) -> list[str]:
        """The command prefix that enters the namespace; faster than `namespaces.command_inside`."""
        return ["nsenter", f"--net={netns}", "--"]

    def run(self, netns: str, command: Sequence[str]) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self.way_into(netns), *command], capture_output=True, text=True, check=False
        )

    def serve(self, netns: str, port: int, name: str) -> None:
        """Run a server that answers with its name and the client's address as it sees it."""
        process = subprocess.Popen(
            [*self.way_into(netns), sys.executable, "-ISc", SERVER, str(port), name],
            stdout=subprocess.PIPE,
            text=True,
        )
        self._processes.append(process)
        assert process.stdout is not None
        assert process.stdout.readline() == "ready\n"

    def ask(self, netns: str, address: str, port: int) -> str:
        return self.ask_often(netns, address, port, 1)[0]

    def ask_often(self, netns: str, address: str, port: int, times: int) -> list[str]:
        """The responses to `times` successive connections; "error ERRNO" for failures."""
        return [_ask(netns, address, port) for _ in range(times)]

    def pings(self, netns: str, address: str) -> bool:
        return self.run(netns, ["busybox", "ping", "-c1", "-W2", address]).returncode == 0


def _ask(netns: str, address: str, port: int) -> str:
    """Uses a socket in the namespace, which is a hundred times faster than a program there."""
    with namespaces.inside(netns):
        connection = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    with connection:
        try:
            connection.settimeout(2)
            connection.connect((address, port))
            connection.settimeout(5)
            return connection.recv(200).decode()
        except OSError as error:
            return f"error {error.errno or 'timeout'}"


@contextlib.contextmanager
def open_lab(cluster: str, nodes: int = 2) -> Iterator[Lab]:
    lab = Lab(cluster)
    try:
        lab.open(nodes)
        yield lab
    finally:
        lab.close()
        deadline = time.monotonic() + 2
        while list_leftovers(cluster) and time.monotonic() < deadline:
            delete_cluster(cluster)
        assert list_leftovers(cluster) == []
