"""Announces load balancer addresses on the switch.

Each address belongs to one ready node, which has it on its interface and answers ARP, so that the
host and all nodes can reach it. The node's proxy does the rest. The node is chosen by the highest
hash of the names. So nodes need not communicate, and if one fails, only its addresses move. With
the external traffic policy Local, only nodes with ready endpoints are candidates.

`holder` is pure. When a node gets an address, it sends gratuitous ARP, since neighbours would
otherwise use the old node until their caches expire.
"""

from __future__ import annotations

import hashlib
import ipaddress
import logging
import socket
import struct
from collections.abc import Iterable, Sequence
from typing import Final

import trio

from k8slite.api.kinds import ENDPOINT_SLICES, NODES, SERVICES
from k8slite.api.meta import Obj, condition_is, key
from k8slite.client.informer import SharedInformers
from k8slite.network.namespaces import command_inside, inside
from k8slite.network.netlink import Rtnl
from k8slite.network.topology import UPLINK

log = logging.getLogger(__name__)

SERVICE_NAME_LABEL: Final = "kubernetes.io/service-name"
GATHER_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 5.0
ETHERTYPE_ARP: Final = 0x0806
LABEL: Final = f"{UPLINK}:k8slite"
"""Tells our addresses from those that other programs give the node."""
TABLE: Final = "arp k8slite-balancer"
BROADCAST: Final = b"\xff" * 6


def holder(address: str, nodes: Iterable[str]) -> str:
    """Return the node that gets an address, or "" if there is none."""
    return max(
        nodes, key=lambda node: hashlib.sha256(f"{address} {node}".encode()).digest(), default=""
    )


def plan(
    services: Iterable[Obj], slices: Iterable[Obj], nodes: Iterable[Obj], pool: str
) -> dict[str, str]:
    """Return the node for each address.

    `pool` is a range such as "10.89.7.128/25", or a prefix such as "10.89.7.". Other addresses are
    ignored, and so are Services with a loadBalancerClass.
    """
    ready = sorted(
        node["metadata"]["name"]
        for node in nodes
        if condition_is(node, "Ready") and not node["metadata"].get("deletionTimestamp")
    )
    homes: dict[str, set[str]] = {}
    for each in slices:
        service = (each["metadata"].get("labels") or {}).get(SERVICE_NAME_LABEL, "")
        where = homes.setdefault(f"{each['metadata']['namespace']}/{service}", set())
        for endpoint in each.get("endpoints") or ():
            if (endpoint.get("conditions") or {}).get("ready") is not False:
                where.add(endpoint.get("nodeName") or "")
    held: dict[str, str] = {}
    for service in sorted(services, key=key):
        spec = service["spec"]
        if spec.get("type") != "LoadBalancer" or spec.get("loadBalancerClass"):
            continue
        candidates: Sequence[str] = ready
        if spec.get("externalTrafficPolicy") == "Local":
            candidates = [node for node in ready if node in homes.get(key(service), ())]
        balancer = (service.get("status") or {}).get("loadBalancer") or {}
        for ingress in balancer.get("ingress") or ():
            ip = ingress.get("ip") or ""
            if _is_in(ip, pool) and ip not in held:
                held[ip] = holder(ip, candidates or ready)
    return held


def _is_in(ip: str, pool: str) -> bool:
    if "/" not in pool:
        return ip.startswith(pool)
    return bool(ip) and ipaddress.ip_address(ip) in ipaddress.ip_network(pool)


def arp_rules(others: Sequence[str]) -> str:
    """Return the input for `nft -f -` that makes a node ignore ARP for these addresses."""
    rule = f"arp daddr ip {{ {', '.join(others)} }} drop" if others else ""
    chain = f"chain input {{ type filter hook input priority filter; {rule}; }}"
    return f"add table {TABLE}\ndelete table {TABLE}\ntable {TABLE} {{\n{chain}\n}}\n"


class Announcer:
    """Maintains a node's load balancer addresses in `netns`, or in our own namespace if None.

    `has_all_addresses` means that the node would answer ARP for other nodes' addresses too, as with
    IPVS without strict ARP. A filter prevents that, but not for the addresses of an add-on.
    """

    def __init__(
        self,
        informers: SharedInformers,
        node: str,
        pool: str,
        *,
        netns: str | None = None,
        has_all_addresses: bool = False,
    ) -> None:
        self._has_all_addresses = has_all_addresses
        self._node = node
        self._pool = pool
        self._netns = netns
        self._informers = [informers.of(kind) for kind in (SERVICES, ENDPOINT_SLICES, NODES)]
        self._dirty = trio.Event()
        self.addresses: list[str] = []
        """The addresses of this node."""
        self.problems: list[str] = []
        for informer in self._informers:
            informer.add_handler(self._changed)

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        self._dirty.set()

    async def run(self) -> None:
        for informer in self._informers:
            await informer.wait_synced()
        services, slices, nodes = self._informers
        first = True
        held: dict[str, str] = {}
        while True:
            self._dirty = trio.Event()
            before, held = held, plan(services.list(), slices.list(), nodes.list(), self._pool)
            problems: list[str] = []
            if first or held != before:
                try:
                    self._keep([ip for ip, node in held.items() if node == self._node])
                    if self._has_all_addresses:
                        await self._ignore([ip for ip, node in held.items() if node != self._node])
                    first = False
                except OSError as error:
                    first, problems = True, [f"addresses of load balancers: {error}"]
                    log.warning("node=%s problem=%s", self._node, problems[0])
            self.problems = problems
            await trio.sleep(GATHER_SECONDS)
            with trio.move_on_after(RETRY_SECONDS if problems else float("inf")):
                await self._dirty.wait()

    async def _ignore(self, others: list[str]) -> None:
        """Answer no ARP request for exactly these addresses. Raises OSError."""
        command = ["nft", "-f", "-"]
        done = await trio.run_process(
            command_inside(self._netns, command) if self._netns else command,
            stdin=arp_rules(others).encode(),
            capture_stderr=True,
            check=False,
        )
        if done.returncode:
            raise OSError(f"nft: {done.stderr.decode(errors='replace').strip()}")

    def _keep(self, wanted: list[str]) -> None:
        """Set our addresses on the interface to exactly these. Raises OSError."""
        with Rtnl(self._netns) as rtnl:
            labelled = rtnl.labelled_addresses()
            present = {ip for ip, label in labelled if label == LABEL}
            for ip in sorted(present - set(wanted)):
                rtnl.delete_address(UPLINK, f"{ip}/32")
            for ip in sorted(set(wanted) - {ip for ip, _ in labelled}):
                rtnl.add_address(UPLINK, f"{ip}/32", label=LABEL)
                self._tell(ip)
        if present != set(wanted):
            log.info("node=%s addresses=%s", self._node, ",".join(wanted))
        self.addresses = wanted

    def _tell(self, ip: str) -> None:
        with inside(self._netns):
            sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETHERTYPE_ARP))
        with sock:
            sock.bind((UPLINK, ETHERTYPE_ARP))
            hardware: bytes = sock.getsockname()[4]
            address = socket.inet_aton(ip)
            head = BROADCAST + hardware + struct.pack("!HHHBBH", ETHERTYPE_ARP, 1, 0x0800, 6, 4, 1)
            sock.send(head + hardware + address + BROADCAST + address)
