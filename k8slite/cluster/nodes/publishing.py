"""Forwards published host ports to nodes, from a process that can reach node addresses.

A connection enters a node as one from another machine would. So whatever serves that port there
gets it: a node port, a host port, or a pod in the node's network. With dual stack it enters at the
node's IPv4 address, unless that port is served only at the IPv6 address.
"""

from __future__ import annotations

import json
import os
import socket
import struct
from collections.abc import Sequence
from typing import Final, NamedTuple

import attrs
import trio

from k8slite.api import kinds, meta
from k8slite.api.meta import Obj
from k8slite.api.values.cidrs import addresses_of
from k8slite.client.client import open_client
from k8slite.client.informer import open_informers
from k8slite.cluster.components.context import Context
from k8slite.cluster.forwarding.publishing import first_unprivileged
from k8slite.cluster.settings.ports import APISERVER, Port
from k8slite.network.addresses import second_subnet
from k8slite.proxy.modes.userspace.relay import TcpRelay, UdpRelay
from k8slite.proxy.modes.userspace.writer import PRIVILEGED_OFFSET
from k8slite.proxy.table import Endpoint
from raftkv.base.host import Address

PAUSE_SECONDS: Final = 0.1
"""The least pause between two updates of the relays, in which changes of objects gather."""
MESSAGE_BYTES: Final = 1024


class Objects(NamedTuple):
    nodes: Sequence[Obj] = ()
    pods: Sequence[Obj] = ()
    services: Sequence[Obj] = ()
    slices: Sequence[Obj] = ()


def destinations(port: Port, objects: Objects) -> list[Endpoint]:
    """Find the destinations of a cluster-wide published port.

    That is the first of: the Service that it names, pods with this host port, a Service with this
    node port, the oldest load balancer with this port, and this port on all nodes. Nodes that are
    not ready are used only if no other has the target.
    """
    number = port.target
    names = {node for node, _ in _host_ports(number, port.protocol, objects)}
    if port.service or not names:
        names = set()
        service, entry = _service(port, objects.services)
        if service is not None:
            names = _serving(service, objects)
            number = entry["nodePort"]
        elif not port.service:
            names = {meta.name(node) for node in objects.nodes}
    nodes = [node for node in objects.nodes if meta.name(node) in names]
    ready = [n for n in nodes if (meta.get_condition(n, "Ready") or {}).get("status") == "True"]
    found = [
        Endpoint(each["address"], number)
        for node in ready or nodes
        for each in (node.get("status") or {}).get("addresses") or ()
        if each["type"] == "InternalIP"
    ]
    ipv4, ipv6 = [e for e in found if ":" not in e.ip], [e for e in found if ":" in e.ip]
    return ipv6 if ipv6 and _needs_ipv6(number, port.protocol, objects) else ipv4


def _needs_ipv6(number: int, protocol: str, objects: Objects) -> bool:
    """Whether all Services and pods that have this port of the nodes have it only for IPv6."""
    of_services = [
        each["spec"].get("ipFamilies") == ["IPv6"]
        for each in objects.services
        for entry in each["spec"].get("ports") or ()
        if (entry.get("nodePort"), entry["protocol"]) == (number, protocol)
    ]
    of_pods = [":" in each.get("hostIP", "") for _, each in _host_ports(number, protocol, objects)]
    return {*of_services, *of_pods} == {True}


def _host_ports(number: int, protocol: str, objects: Objects) -> list[tuple[str, Obj]]:
    """The node and the entry in `ports` of each container that has this host port."""
    return [
        (pod["spec"]["nodeName"], each)
        for pod in objects.pods
        if (pod.get("status") or {}).get("phase") == "Running"
        for container in (*pod["spec"]["containers"], *(pod["spec"].get("initContainers") or ()))
        for each in container.get("ports") or ()
        if (each.get("hostPort"), each["protocol"]) == (number, protocol)
    ]


def _service(port: Port, services: Sequence[Obj]) -> tuple[Obj | None, Obj]:
    """The Service that has the target, and its entry in `ports`."""
    found = [
        (entry["nodePort"] != port.target, each["metadata"]["creationTimestamp"], key, each, entry)
        for each in services
        if port.service in ("", key := meta.key(each))
        for entry in each["spec"].get("ports") or ()
        if entry.get("nodePort") and entry["protocol"] == port.protocol
        if entry["nodePort"] == port.target
        or (
            entry["port"] == port.target
            and (port.service or each["spec"]["type"] == "LoadBalancer")
        )
    ]
    return min(found, key=lambda each: each[:3])[3:] if found else (None, {})


def _serving(service: Obj, objects: Objects) -> set[str]:
    """Find a Service's nodes: all of them, or only nodes with a ready pod under policy Local."""
    if service["spec"].get("externalTrafficPolicy") != "Local":
        return {meta.name(node) for node in objects.nodes}
    return {
        endpoint.get("nodeName", "")
        for each in objects.slices
        if meta.namespace(each) == meta.namespace(service)
        and meta.labels(each).get("kubernetes.io/service-name") == meta.name(service)
        for endpoint in each.get("endpoints") or ()
        if (endpoint.get("conditions") or {}).get("ready") is not False
    }


async def relay_ports(context: Context) -> None:
    """The job `Publish`. It ends when the supervisor does."""
    (descriptor,) = context.descriptors
    async with trio.open_nursery() as nursery:
        relays = _Relays(context, nursery)
        with trio.socket.from_stdlib_socket(socket.socket(fileno=descriptor)) as channel:
            await channel.send(b"0")
            while True:
                text, rights, _, _ = await channel.recvmsg(MESSAGE_BYTES, socket.CMSG_SPACE(4))
                if not text:
                    break
                sock = socket.socket(fileno=struct.unpack("i", rights[0][2])[0])
                relays.add(Port(*json.loads(text)), trio.socket.from_stdlib_socket(sock))
        nursery.cancel_scope.cancel()


class _Relays:
    """The relays of all published ports. They watch the API only once a port needs it."""

    def __init__(self, context: Context, nursery: trio.Nursery) -> None:
        # As a node, it uses addresses of API servers that are in the nodes' network.
        self._context = attrs.evolve(context, component=context.spec.component("proxy", 1))
        self._nursery = nursery
        self._relays: dict[Port, TcpRelay | UdpRelay] = {}
        self._followed: list[Port] = []
        self._aimed: set[Port] = set()
        self._changed = trio.Event()
        is_limited = not context.spec.bridged and os.geteuid() != 0
        self._lowest = first_unprivileged() if is_limited else 0

    def add(self, port: Port, sock: trio.socket.SocketType) -> None:
        if port in self._relays:
            sock.close()
            return
        place = self._context.place
        relay = TcpRelay(sock, self._connect) if port.protocol == "TCP" else UdpRelay(sock)
        self._relays[port] = relay
        if port.service == APISERVER:
            self._aim(port, [Endpoint(place.host, place.port)])
            return
        if port.node:
            self._aim(port, self._destinations(port, Objects()))
        if not port.node or place.dual_stack:
            if not self._followed:
                self._nursery.start_soon(self._follow)
            self._followed.append(port)
            self._changed.set()

    def _destinations(self, port: Port, objects: Objects) -> list[Endpoint]:
        if not port.node:
            return destinations(port, objects)
        place = self._context.place
        is_ipv6 = place.dual_stack and _needs_ipv6(port.target, port.protocol, objects)
        address_of = place.second_node_address if is_ipv6 else place.node_address
        return [Endpoint(address_of(port.node), port.target)]

    async def _connect(self, address: Address) -> trio.abc.Stream:
        """Connect to a node, by IPv6 if IPv4 is refused: no object says where a server listens."""
        place, net = self._context.place, self._context.host.net
        try:
            return await net.open_stream(address)
        except ConnectionRefusedError:
            if not place.dual_stack or ":" in address.host:
                raise
        second = addresses_of(address.host, f"{place.subnet},{second_subnet(place.subnet)}")[-1]
        return await net.open_stream(Address(second, address.port))

    def _aim(self, port: Port, found: list[Endpoint]) -> None:
        """Set a port's destinations. Its clients wait until they are first set."""
        relay = self._relays[port]
        if port not in self._aimed:
            self._aimed.add(port)
            self._nursery.start_soon(relay.run, self._nursery)
        # Where a non-root user's pods are processes, their nodes serve low ports higher up.
        usable = [
            Endpoint(each.ip, each.port + PRIVILEGED_OFFSET) if each.port < self._lowest else each
            for each in found
        ]
        relay.balancer.set(usable, 0, lasting=usable)

    async def _follow(self) -> None:
        host = self._context.host
        async with (
            open_client(self._context.client("admin"), host) as client,
            open_informers(client, host) as shared,
        ):
            watched = kinds.NODES, kinds.PODS, kinds.SERVICES, kinds.ENDPOINT_SLICES
            informers = [shared.of(kind) for kind in watched]
            for informer in informers:
                informer.add_handler(lambda old, new: self._changed.set())
            await shared.wait_synced()
            while True:
                await self._changed.wait()
                self._changed = trio.Event()
                began = trio.current_time()
                objects = Objects(*(each.list() for each in informers))
                for port in self._followed:
                    self._aim(port, self._destinations(port, objects))
                await trio.sleep(max(PAUSE_SECONDS, 4 * (trio.current_time() - began)))
