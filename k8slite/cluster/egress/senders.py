"""Finds the pod behind a packet on the switch, where it usually has the address of its node.

It reads the nodes' conntrack tables and files, so it also works while a fault stops the API.
"""

from __future__ import annotations

import contextlib
import ipaddress
import socket
import time
from collections.abc import Iterator
from typing import Final

from k8slite.cluster.settings.place import Place
from k8slite.cluster.state.layout import Layout, NoSuchCluster
from k8slite.kubelet.inputs.dns import own_addresses
from k8slite.kubelet.paths import Paths
from k8slite.network import namespaces, raw_netlink
from k8slite.network.addresses import control_plane_range, namespace_name
from k8slite.network.allowances import API_SERVER
from k8slite.network.raw_netlink import attribute, attributes_of, nested
from k8slite.network.refusals import Packet

CONNTRACK, GET_FLOW, ORIGINAL, REPLY = 1, 1, 1, 2
FRESH_SECONDS: Final = 1.0


class Senders:
    """The pods and nodes of a cluster, by address."""

    def __init__(self, layout: Layout, network: str, place: Place) -> None:
        self._layout, self._network, self._place = layout, network, place
        self._nodes: dict[str, str] = {}
        self._pods: dict[str, str] = {}
        self._read_at = -FRESH_SECONDS

    def is_pod(self, address: str) -> bool:
        """Whether a pod has or had this address, which a network add-on may have chosen."""
        if time.monotonic() > self._read_at + FRESH_SECONDS:
            self._read()
        return address in self._pods

    def of(self, packet: Packet) -> str:
        """Name the sender of a packet that has had no answer yet: a pod, or else its node."""
        if packet.source in control_plane_range(self._place.subnet):
            return API_SERVER
        address = str(packet.source)
        if node := self._nodes.get(address):
            with contextlib.suppress(OSError):
                address = self._before_nat(node, packet)
        if address not in self._pods and address not in self._nodes:
            self._read()
        return self._pods.get(address) or node or address

    def _read(self) -> None:
        self._read_at = time.monotonic()
        with contextlib.suppress(NoSuchCluster):
            spec, place = self._layout.read()  # `scale` changes the nodes
            for number in spec.node_numbers:
                name = spec.node_name(number)
                addresses = place.node_address(number), place.second_node_address(number)
                self._nodes |= dict.fromkeys(addresses, name)
                self._pods |= _pods_on(Paths(self._layout.node(name)))

    def _before_nat(self, node: str, packet: Packet) -> str:
        """Ask a node for the original source of the flow that awaits a reply. Raises OSError."""
        is_six = packet.source.version == 6
        first = 3 if is_six else 1
        ends = (
            attribute(first, packet.destination.packed),
            attribute(first + 1, packet.source.packed),
        )
        source, destination = (port.to_bytes(2) for port in packet.ports)
        ports = attribute(2, destination), attribute(3, source)
        protocol = nested(2, attribute(1, bytes([packet.protocol])), *ports)
        family = socket.AF_INET6 if is_six else socket.AF_INET
        flow = nested(REPLY, nested(1, *ends), protocol)
        message = raw_netlink.netfilter_message(CONNTRACK, GET_FLOW, family, flow)
        with namespaces.inside(namespaces.path_of(namespace_name(self._network, node))):
            kernel = raw_netlink.open_socket(raw_netlink.NETLINK_NETFILTER)
        with kernel:
            found = attributes_of(raw_netlink.get(kernel, message)[4:])
        addresses = attributes_of(attributes_of(found[ORIGINAL])[1])
        return str(ipaddress.ip_address(addresses[first]))


def _pods_on(paths: Paths) -> Iterator[tuple[str, str]]:
    """Yield the address and the NAMESPACE/NAME of each pod that has a network of its own."""
    for directory in paths.logs.glob("*_*_*"):
        namespace, name, uid = directory.name.split("_", 2)
        with contextlib.suppress(OSError):
            for address in own_addresses((paths.etc(uid) / "hosts").read_text(errors="replace")):
                yield address, f"{namespace}/{name}"
