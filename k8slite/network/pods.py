"""Connects pods to their node, for a kubelet in the node's namespace.

A pod has a /32 address and a default route through the node's bridge. So even packets between pods
of the same node are routed and pass its iptables rules. Services therefore work for such pods, and
from a pod to itself, without br_netfilter.

Owns the table of pod addresses, in a file that survives restarts of the kubelet.
"""

from __future__ import annotations

import contextlib
import errno
import json
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

import trio

from k8slite.api.meta import Obj
from k8slite.api.values.cidrs import addresses_of, first_range
from k8slite.network.addresses import AddressPool, pod_interface
from k8slite.network.host_ports import HostPorts
from k8slite.network.namespaces import set_sysctls
from k8slite.network.netlink import Rtnl
from k8slite.network.topology import POD_BRIDGE
from raftkv.base.atomic_files import write_file

POD_LINK: Final = "eth0"
SIX_SYSCTLS: Final = {
    "ipv6/conf/all/disable_ipv6": "0",
    "ipv6/conf/all/accept_redirects": "0",
    f"ipv6/conf/{POD_LINK}/accept_redirects": "0",
}


def attach_pod(
    node_netns: str | None, pod_netns: str, pod_id: str, ip: str, gateway: str, *more: str
) -> None:
    """Create a link between a node's bridge and a pod's namespace, with addresses and routes.

    `more` is an IPv6 address and gateway.

    A `node_netns` of None means the current namespace. An existing connection is kept, unless the
    pod has a new namespace because its sandbox was recreated. Raises OSError.
    """
    interface = pod_interface(pod_id)
    with Rtnl(pod_netns) as pod, Rtnl(node_netns) as node:
        if not pod.has_link(POD_LINK):
            node.delete_link(interface)
            node.add_veth(interface, POD_LINK, pod_netns, bridge=POD_BRIDGE)
        pod.set_up("lo")
        pod.set_up(POD_LINK)
        pod.add_address(POD_LINK, f"{ip}/32")
        pod.set_route(f"{gateway}/32", link=POD_LINK)
        pod.set_route("0.0.0.0/0", gateway=gateway)
        if more:
            # Otherwise the node would send ICMP redirects, and pods would bypass its rules for
            # Services.
            set_sysctls(pod_netns, SIX_SYSCTLS)
            second, second_gateway = more
            pod.add_address(POD_LINK, f"{second}/128")
            pod.set_route(f"{second_gateway}/128", link=POD_LINK)
            pod.set_route("::/0", gateway=second_gateway)


def detach_pod(node_netns: str | None, pod_id: str) -> None:
    """Delete both ends of the link, which need not exist."""
    with Rtnl(node_netns) as node:
        node.delete_link(pod_interface(pod_id))


class BridgeNetwork:
    """The pod network of a node created by `topology.create_node`."""

    def __init__(
        self, pod_cidr: str, directory: str | Path | None = None, *, node_netns: str | None = None
    ) -> None:
        """Set up address allocation for `pod_cidr`, which may have an IPv6 range after a comma.

        Allocations are saved in `directory`. Without one, they are lost when the process exits.
        """
        self._pool = AddressPool(first_range(pod_cidr))
        self._ranges = pod_cidr
        self._node_netns = node_netns
        self._one = trio.CapacityLimiter(1)  # rules are written as a whole
        self._host_ports = HostPorts(None if directory is None else Path(directory), node_netns)
        self._file = None if directory is None else Path(directory) / "addresses.json"
        if self._file is not None:
            self._file.parent.mkdir(parents=True, exist_ok=True)
            with contextlib.suppress(FileNotFoundError):
                self._pool.load_json(json.loads(self._file.read_text()))

    @property
    def host_ports(self) -> bool:
        return self._host_ports.can_bind

    def link_of(self, pod_id: str) -> str:
        return pod_interface(pod_id) if self._pool.get(pod_id) else ""

    async def attach(self, pod_id: str, netns: str | None, pod: Obj | None = None) -> str:
        """Connect the pod and return its address. Repeated calls return the same one. Raises
        OSError, also if no address is left.
        """
        if netns is None:
            raise OSError(errno.EINVAL, f"pod {pod_id} has no network namespace to connect")
        known = self._pool.get(pod_id)
        try:
            address = known or self._pool.take(pod_id)
        except ValueError as error:
            raise OSError(errno.EADDRNOTAVAIL, str(error)) from error
        if known is None:
            self._store()
        own, gateways = (addresses_of(each, self._ranges) for each in (address, self._pool.gateway))
        ends = [end for pair in zip(own, gateways, strict=True) for end in pair]
        attach_pod(self._node_netns, netns, pod_id, *ends)
        if pod is not None and pod.get("ports"):
            await self._set_ports(pod_id, own, pod["ports"])
        return address

    async def detach(self, pod_id: str, netns: str | None) -> None:
        """Disconnect the pod and release its address. The pod need not be connected."""
        # The kernel takes about 20 ms to remove a link, and the call blocks until then.
        await trio.to_thread.run_sync(detach_pod, self._node_netns, pod_id)
        if pod_id in self._host_ports:
            await self._set_ports(pod_id, (), ())
        if self._pool.give_back(pod_id):
            self._store()

    async def _set_ports(self, pod_id: str, addresses: Sequence[str], ports: Sequence[Obj]) -> None:
        ports_of = partial(self._host_ports.set, pod_id, addresses, ports)
        await trio.to_thread.run_sync(ports_of, limiter=self._one)

    def _store(self) -> None:
        if self._file is None:
            return
        write_file(self._file, json.dumps(self._pool.to_json()).encode(), sync=False)
