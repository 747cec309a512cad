"""Refuses and records the packets that the egress filter drops, so that senders fail at once.

The filter does not depend on this job: without it, blocked connections would time out.
"""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import socket
import time
from typing import Final

import trio

from k8slite.cluster.components.context import Context
from k8slite.cluster.egress.attempts import Attempt, Recorder
from k8slite.cluster.egress.names import KnownNames
from k8slite.cluster.egress.senders import Senders
from k8slite.cluster.egress.webhooks import Guard
from k8slite.network import namespaces
from k8slite.network.addresses import hardware_address, host_interface, second_subnet
from k8slite.network.allowances import API_SERVER, Allowance
from k8slite.network.egress_filter import Dropped, admit, drops_in, listen_to_drops, switch_of
from k8slite.network.refusals import Packet, parse_packet, refusal_of

RECEIVE_BYTES: Final = 1 << 16
BUFFER_BYTES: Final = 1 << 22


def refuse_egress(context: Context) -> None:
    """Run until the process is killed. It starts in the network of the switch's host."""
    refuser = _Refuser(context)
    with listen_to_drops(refuser.network) as drops:
        drops.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
        while True:
            try:
                data = drops.recv(RECEIVE_BYTES)
            except OSError as error:
                if error.errno != errno.ENOBUFS:  # a flood, of which some packets go unanswered
                    raise
                continue
            for dropped in drops_in(data):
                refuser.handle(dropped)


class _Refuser:
    def __init__(self, context: Context) -> None:
        layout, place = context.layout, context.place
        self.network = layout.network(context.spec.name)
        self._recorder = Recorder(layout)
        self._names = KnownNames(layout)
        self._senders = Senders(layout, self.network, place)
        self._guard = Guard(layout, context.spec, place)
        subnets = [ipaddress.ip_network(c) for c in (place.subnet, second_subnet(place.subnet))]
        others = f"{place.cluster_cidr},{place.service_cidr}".split(",")
        self._inner = [*subnets, *map(ipaddress.ip_network, others)]
        self._host = {subnet[1] for subnet in subnets}
        self._gateway = bytes.fromhex(hardware_address(str(subnets[0][2])).replace(":", ""))
        self._host_link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        self._host_link.bind((host_interface(self.network), 0))
        with namespaces.inside(switch_of(self.network)):
            self._wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)

    def handle(self, dropped: Dropped) -> None:
        now = time.time()
        packet = parse_packet(dropped.packet)
        if packet is None or not self._is_leaving(dropped, packet):
            return
        address = str(packet.destination)
        port = packet.ports[1]
        sender = self._senders.of(packet)
        if sender == API_SERVER and trio.run(self._guard.allows_address, address, port):
            # kube-apiserver resolves names by itself, and may call the test's own webhooks.
            # Its next SYN passes.
            admit(self.network, [Allowance("", ipaddress.ip_network(address), (port, port))])
            return
        name = self._names.of(address)
        self._recorder.record(Attempt(now, sender, address, port, packet.protocol_name, name))
        with contextlib.suppress(OSError):  # the node has just lost its link
            self._send_back(dropped, refusal_of(packet))

    def _is_leaving(self, dropped: Dropped, packet: Packet) -> bool:
        """The filter also drops flooded frames, and packets for pods that have no route."""
        # udev may change the address of the host's interface at any time.
        if dropped.link_header[:6] not in (self._gateway, self._host_link.getsockname()[4]):
            return False
        if packet.destination in self._host:
            return True
        is_inner = any(packet.destination in network for network in self._inner)
        return not (is_inner or self._senders.is_pod(str(packet.destination)))

    def _send_back(self, dropped: Dropped, packet: bytes) -> None:
        header = dropped.link_header
        with namespaces.inside(switch_of(self.network)):
            port = socket.if_indextoname(dropped.port)
            self._wire.sendto(header[6:12] + header[:6] + header[12:] + packet, (port, 0))
