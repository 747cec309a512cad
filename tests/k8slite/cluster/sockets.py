"""Sockets in the network namespaces of a real cluster's pods, as clients and servers.

The pods only sleep. So any pod can become a server on any port at once, and a request takes a
millisecond.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

from k8slite.network.namespaces import inside
from tests.k8slite.cluster.real import Cluster
from tests.waiting import eventually

Obj = dict[str, Any]
NAMESPACE: Final = "/api/v1/namespaces/default"
PODS: Final = f"{NAMESPACE}/pods"
SERVICES: Final = f"{NAMESPACE}/services"
PORTS: Final = ({"name": "http", "port": 80, "targetPort": 8080},)
KINDS: Final = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}
ANSWER_SECONDS: Final = 2.0


def sleeper(
    name: str,
    node: str,
    app: str = "",
    *,
    command: str = "sleep 3600",
    ports: tuple[Obj, ...] = (),
    **spec: Any,
) -> Obj:
    """A pod that only runs `command`."""
    container = {
        "name": "main",
        "image": "busybox",
        "command": ["sh", "-c", command],
        "env": [{"name": "SLEEPER", "value": name}],
        "ports": ports,
    }
    metadata = {"name": name, "labels": {"app": app or name}}
    more = {"nodeName": node, "terminationGracePeriodSeconds": 0, **spec}
    return {"metadata": metadata, "spec": {"containers": [container], **more}}


def service(name: str, app: str, *, ports: tuple[Obj, ...] = PORTS, **spec: Any) -> Obj:
    return {"metadata": {"name": name}, "spec": {"selector": {"app": app}, "ports": ports, **spec}}


def is_ready(made: Cluster, pod: str) -> bool:
    conditions = made.get(f"{PODS}/{pod}")["status"].get("conditions") or ()
    return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)


def netns_of(made: Cluster, pod: str) -> str:
    """The network namespace of a sleeper, once it is running."""
    wanted = f"SLEEPER={pod}".encode()
    own = str(made.layout.root).encode()

    def is_there(process: Path) -> bool:
        try:
            variables = (process / "environ").read_bytes().split(b"\0")
            return wanted in variables and own in (process / "mountinfo").read_bytes()
        except OSError:  # it has exited, or is a kernel thread
            return False

    def look() -> str:
        return next(
            (f"{each}/ns/net" for each in Path("/proc").glob("[0-9]*") if is_there(each)), ""
        )

    return eventually(look, explain=lambda: f"{pod} does not run")


def ask(netns: str, address: str, port: int, protocol: str = "TCP") -> str:
    """The response, or "error"."""
    with inside(netns):
        client = socket.socket(
            socket.AF_INET6 if ":" in address else socket.AF_INET, KINDS[protocol]
        )
    with client:
        client.settimeout(ANSWER_SECONDS)
        try:
            client.connect((address, port))
            if protocol == "UDP":
                client.send(b"?")
            return client.recv(99).decode()
        except OSError:
            return "error"


@contextlib.contextmanager
def speaking(netns: str, address: str, port: int) -> Iterator[Callable[[], str]]:
    """A UDP client that keeps its port; its requests return "" if nobody answers."""
    with inside(netns):
        client = socket.socket(
            socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM
        )

    def ask() -> str:
        try:
            client.sendto(b"?", (address, port))
            return client.recv(99).decode()
        except OSError:
            return ""

    with client:
        client.settimeout(0.2)
        yield ask


@contextlib.contextmanager
def answering(netns: str, port: int, name: str) -> Iterator[None]:
    """Like `serving`, over UDP."""
    with inside(netns):
        server = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    ended = threading.Event()

    def serve() -> None:
        while not ended.is_set():
            with contextlib.suppress(OSError):
                server.sendto(name.encode(), server.recvfrom(99)[1])

    with server:
        server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        server.bind(("::", port))
        server.settimeout(0.1)
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()


def askers(netns: str, address: str, port: int, times: int = 24) -> set[str]:
    """The names of all servers that answer within `times` requests."""
    return {ask(netns, address, port) for _ in range(times)}


@contextlib.contextmanager
def serving(netns: str, port: int, name: str) -> Iterator[None]:
    """A server that answers with its name, over TCP in both families."""
    with inside(netns):
        listener = socket.create_server(
            ("::", port), family=socket.AF_INET6, dualstack_ipv6=True, backlog=64
        )

    def serve() -> None:
        with contextlib.suppress(OSError):  # shut down
            while True:
                connection, _ = listener.accept()
                with connection:
                    connection.sendall(name.encode())

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield
    finally:
        listener.shutdown(socket.SHUT_RDWR)
        thread.join()
        listener.close()
