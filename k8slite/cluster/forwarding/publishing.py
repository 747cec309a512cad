"""Binds the host ports that a cluster publishes."""

from __future__ import annotations

import contextlib
import errno
import resource
import socket
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from k8slite.cluster.settings.ports import APISERVER, Port, parse_ports
from k8slite.cluster.settings.spec import ClusterSpec

BACKLOG: Final = 512
UNPRIVILEGED: Final = "net.ipv4.ip_unprivileged_port_start"


class PortTaken(Exception):
    """A port requested by the user, or used before, is not available; the text is for the user."""


def published(spec: ClusterSpec) -> list[Port]:
    """List the published ports of the cluster and of its current nodes."""
    own = [(n, settings) for n in spec.node_numbers if (settings := spec.settings_of(n))]
    pinned = [port._replace(node=n) for n, node in own for port in parse_ports(node.publish)]
    return [*parse_ports(spec.publish), *pinned]


def target_of(port: Port, spec: ClusterSpec) -> str:
    """Describe a published port's destination for the user."""
    where = spec.node_name(port.node) if port.node else port.service
    return where if where == APISERVER else f"{where or 'port'} {port.numbers(port.target)}"


@contextlib.contextmanager
def held(ports: Iterable[Port]) -> Iterator[None]:
    """Keep everybody else from these ports within the block. Raises PortTaken."""
    with contextlib.ExitStack() as sockets:
        for port in (each for ranged in ports for each in ranged.each()):
            sockets.enter_context(bind(port))
        yield


def bind(port: Port) -> socket.socket:
    """The socket of a single port, which listens if it is TCP. Raises PortTaken."""
    family = socket.AF_INET6 if ":" in port.address else socket.AF_INET
    try:
        if port.protocol == "TCP":
            return socket.create_server((port.address, port.host), family=family, backlog=BACKLOG)
        sock = socket.socket(family, socket.SOCK_DGRAM)
        try:
            if family == socket.AF_INET6:
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            sock.bind((port.address, port.host))
        except OSError:
            sock.close()
            raise
        return sock
    except OSError as error:
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if error.errno == errno.EMFILE and soft < hard:  # a range may have thousands of ports
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
            return bind(port)
        raise PortTaken(f"{port.listener} cannot be published: {_why(port, error)}") from error


def _why(port: Port, error: OSError) -> str:
    if error.errno == errno.EADDRINUSE:
        listing = f"ss -l{port.protocol[0].lower()}np | grep :{port.host}"
        return f"it is in use; end what listens there ({listing}) or choose another port"
    if error.errno == errno.EACCES:
        return (
            f"it is only for root; choose a port from {first_unprivileged()} on, or allow it: "
            f"sudo sysctl {UNPRIVILEGED}={port.host}"
        )
    if error.errno == errno.EADDRNOTAVAIL:
        return f"this machine does not have the address {port.address}"
    return str(error.strerror)


def first_unprivileged() -> int:
    """The lowest port on which a non-root user may listen."""
    try:
        return int(Path("/proc/sys", *UNPRIVILEGED.split(".")).read_text())
    except (OSError, ValueError):
        return 1024
