"""Finds ports and address ranges for a cluster that no other cluster on this machine uses.

Component ports are below the kernel's range for outgoing connections and below node ports, so that
nothing else takes them while a component is down. They are reserved as they are found: the sockets
in `Held` are passed to the supervisor, so no other cluster, of any user, can take them in between.
Published ports are held meanwhile, so that a taken one is reported and none is chosen again.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import hashlib
import ipaddress
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import attrs

from k8slite.api.values.cidrs import first_range
from k8slite.cluster.forwarding.publishing import PortTaken, held, published
from k8slite.cluster.settings.address_ranges import DEFAULT_PODS, node_subnet
from k8slite.cluster.settings.endpoint import subnet_of
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import PORTS_PER_CLUSTER, ClusterSpec
from k8slite.cluster.state.layout import Layout, NoSuchCluster, home, known
from k8slite.network.addresses import host_interface
from k8slite.network.host_routes import host_routes

FIRST_PORT: Final = 20_000
SLOTS: Final = 200
USUAL_PORT: Final = 6443
OTHER_PORTS: Final = range(16_443, 17_443)
LOOPBACK: Final = "127.0.0.1"
BACKLOG: Final = 1024


@attrs.frozen
class Held:
    """A place, and the sockets that reserve it for as long as they are open.

    `api` is the API servers' listening socket, and `block` is bound to the last port of the block.
    """

    place: Place
    api: socket.socket
    block: socket.socket

    def close(self) -> None:
        self.api.close()
        self.block.close()


def make_place(layout: Layout, spec: ClusterSpec) -> Held:
    """Choose a place and save it with the spec. Raises PortTaken, OSError."""
    with _others(layout) as others, held(published(spec)), contextlib.ExitStack() as undo:
        api = undo.enter_context(_hold_api_port(spec.port, others))
        port: int = api.getsockname()[1]
        slot, block = _hold_slot(layout, others)
        undo.enter_context(block)
        place = Place(
            port=port,
            slot=slot,
            first_port=_first_port(slot),
            relayed=spec.relayed,
            dual_stack=spec.dual_stack,
            user_namespace=spec.user_namespace,
            pods=spec.pod_cidr,
            services=spec.service_cidr,
        )
        place = _with_network(place, layout, spec, others)
        layout.write(spec, place)
        undo.pop_all()
        return Held(place, api, block)


def refresh_place(layout: Layout, spec: ClusterSpec, place: Place) -> Held:
    """The place of a stopped cluster, with new inner ports if the old ones are taken.

    The API servers' port never changes, since it is in kubeconfigs. Raises PortTaken, OSError.
    """
    with _others(layout) as others, held(published(spec)), contextlib.ExitStack() as undo:
        api = undo.enter_context(_hold_former_port(place.port, others))
        block = _hold_block(place.slot)
        if block is None:
            slot, block = _hold_slot(layout, others)
            place = place.moved(slot, _first_port(slot))
        undo.enter_context(block)
        place = _with_network(place, layout, spec, others)
        layout.write(spec, place)
        undo.pop_all()
        return Held(place, api, block)


@contextmanager
def _others(layout: Layout) -> Iterator[dict[str, Place]]:
    """The places of other clusters by name. Locks the home against other `up` commands."""
    home().mkdir(mode=0o700, parents=True, exist_ok=True)
    lock = os.open(home(), os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        places = {}
        for name, other in known():
            if other.root != layout.root:
                with contextlib.suppress(NoSuchCluster):
                    places[name] = other.read()[1]
        yield places
    finally:
        os.close(lock)


# --- the API servers' port -----------------------------------------------------------------------


def _hold_api_port(wanted: int, others: dict[str, Place]) -> socket.socket:
    """Listen on the wanted port or a free one. A socket that is only bound would not reserve it."""
    if wanted:
        sock = _listen(wanted)
        if sock is None:
            raise PortTaken(_holder_of(wanted, others))
        return sock
    taken = {place.port for place in others.values()}
    for port in (USUAL_PORT, *OTHER_PORTS):
        if port not in taken and (sock := _listen(port)) is not None:
            return sock
    raise PortTaken("no free port for the apiservers: choose one with --port")


def _hold_former_port(port: int, others: dict[str, Place]) -> socket.socket:
    sock = _listen(port)
    if sock is None:
        words = _holder_of(port, others).removesuffix(" or choose another with --port")
        raise PortTaken(f"{words}; kubeconfigs name that port, so it can't be changed")
    return sock


def _listen(port: int) -> socket.socket | None:
    """Listen on a port; None if it is in use. Raises PortTaken if we may not use it."""
    sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((LOOPBACK, port))
        sock.listen(BACKLOG)
    except OSError as error:
        sock.close()
        if error.errno == errno.EADDRINUSE:
            return None
        if error.errno == errno.EACCES:
            raise PortTaken(
                f"port {port} is only for root: choose one from 1024 on with --port"
            ) from error
        raise
    return sock


def _holder_of(port: int, others: dict[str, Place]) -> str:
    names = [f" by cluster {name!r}" for name, place in others.items() if place.port == port]
    return (
        f"port {port} of {LOOPBACK} is in use{''.join(names)}: end what listens there "
        f"(ss -ltnp | grep :{port}) or choose another with --port"
    )


# --- the block of inner ports --------------------------------------------------------------------


def _hold_slot(layout: Layout, others: dict[str, Place]) -> tuple[int, socket.socket]:
    """Reserve a free block.

    The search starts at a number derived from the directory, so that stopped clusters in other
    homes, which are unknown here, rarely lose theirs.
    """
    taken = {place.slot for place in others.values()}
    first = hashlib.sha256(str(layout.root).encode()).digest()[0]
    for step in range(SLOTS):
        slot = (first + step) % SLOTS
        if slot not in taken and (block := _hold_block(slot)) is not None:
            return slot, block
    raise PortTaken(f"no {PORTS_PER_CLUSTER} free ports in a row from {FIRST_PORT} on")


def _first_port(slot: int) -> int:
    return FIRST_PORT + slot * PORTS_PER_CLUSTER


def _hold_block(slot: int) -> socket.socket | None:
    """Reserve a slot's ports by binding the last one exclusively; None if one is in use."""
    *ports, sign = range(_first_port(slot), _first_port(slot) + PORTS_PER_CLUSTER)
    sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    try:
        sock.bind((LOOPBACK, sign))
    except OSError as error:
        sock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return None
    if all(is_free(port) for port in ports):
        return sock
    sock.close()
    return None


# --- the network of nodes that are namespaces ----------------------------------------------------


def _with_network(
    place: Place, layout: Layout, spec: ClusterSpec, others: dict[str, Place]
) -> Place:
    """Add an address range for the nodes' switch. The previous one is kept if it is free."""
    if not spec.bridged:
        return place
    name = layout.network(spec.name)
    inner = [first_range(place.pods) or DEFAULT_PODS[0], first_range(place.service_cidr)]
    taken = [*inner, *(other.subnet for other in others.values() if other.subnet)]
    within = str(subnet_of(spec.endpoint)) if spec.endpoint else spec.node_cidr
    try:
        subnet = node_subnet(
            name,
            within=within,
            previous=place.subnet,
            taken=[ipaddress.IPv4Network(network) for network in taken],
            routes=[r.network for r in host_routes() if r.interface != host_interface(name)],
        )
    except ValueError as error:
        if spec.endpoint:
            users = [f"cluster {n!r}" for n, other in others.items() if other.subnet == within]
            raise PortTaken(
                f"--control-plane-endpoint {spec.endpoint} needs the subnet {within} for the "
                f"nodes, but {users[0] if users else 'a route of this machine'} uses it: free it, "
                "or choose an address in another subnet"
            ) from error
        raise PortTaken(f"no address range for the nodes: {error}") from error
    return attrs.evolve(place, subnet=subnet, bridge=str(ipaddress.IPv4Network(subnet)[1]))


def is_free(port: int, host: str = LOOPBACK) -> bool:
    """Whether a server could listen on the port now."""
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            sock.bind((host, port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return False
        return True
