"""The ports and address ranges that a cluster got on this machine (pure)."""

from __future__ import annotations

import ipaddress
from typing import Any, Final

import attrs

from k8slite.api.values.cidrs import first_range
from k8slite.cluster.settings import address_ranges
from k8slite.cluster.settings.address_ranges import DEFAULT_PODS, DEFAULT_SERVICES, in_families
from k8slite.cluster.settings.up_options import CONTROL_PLANES_MAX
from k8slite.network.addresses import control_plane_range, second_subnet
from raftkv.base.host import Address

KUBELET_PORT: Final = 10250


@attrs.frozen(kw_only=True)
class Place:
    """The ports and addresses of a cluster on this machine.

    `slot`: the number of its port block and, if nodes share the loopback, of its range
    127.(16+slot).0.0/16. `bridge`: the host's address on the switch. `relayed`: Services are
    relayed in user space, so they have loopback addresses. `dual_stack`: ranges are pairs of IPv4
    and IPv6, separated by a comma.
    """

    port: int
    slot: int
    first_port: int
    relayed: bool = True
    user_namespace: bool = False
    """Whether the nodes are in a user namespace. The machine then cannot reach their switch, so
    nodes and load balancers also have loopback addresses, which are relayed.
    """
    bridge: str = ""
    subnet: str = ""
    dual_stack: bool = False
    service_slot: int | None = None
    """The slot for addresses of relayed Services, if different. Services keep their addresses when
    the cluster gets another slot.
    """
    pods: str = ""
    services: str = ""
    """The spec's `pod_cidr` and `service_cidr`."""

    def to_json(self) -> dict[str, Any]:
        return attrs.asdict(self)

    @classmethod
    def from_json(cls, stored: dict[str, Any]) -> Place:
        return cls(**stored)

    @property
    def host(self) -> str:
        """The host's address for nodes and pods."""
        return self.bridge or "127.0.0.1"

    @property
    def api(self) -> Address:
        """The shared address of all API servers, which kubectl uses."""
        return Address("127.0.0.1", self.port)

    def shared_addresses(self) -> list[Address]:
        """The shared addresses of all API servers: on loopback, and on the switch for nodes."""
        return [self.api, *([Address(self.bridge, self.port)] if self.bridge else [])]

    def raft_client(self, number: int) -> Address:
        return Address("127.0.0.1", self.first_port + 2 * number - 2)

    def raft_clients(self) -> list[Address]:
        """The client addresses of all possible store members. Unused ones refuse connections."""
        return [self.raft_client(number) for number in range(1, CONTROL_PLANES_MAX + 1)]

    def raft_peer(self, number: int) -> Address:
        return Address("127.0.0.1", self.first_port + 2 * number - 1)

    def apiserver(self, number: int) -> Address:
        """The address of a single API server, for processes in the machine's network."""
        host, port = self.apiserver_for_nodes(number)
        return Address("127.0.0.1" if self.user_namespace else host, port)

    def apiserver_for_nodes(self, number: int) -> Address:
        return Address(self.host, self.first_port + 2 * CONTROL_PLANES_MAX + number - 1)

    def apiserver_addresses(self, number: int) -> list[Address]:
        """All addresses of a single API server."""
        return list(dict.fromkeys((self.apiserver(number), self.apiserver_for_nodes(number))))

    def control_plane_address(self, number: int) -> str:
        """Return a control plane's own IP address; see `ClusterSpec.has_plane_addresses`."""
        if self.bridge:
            return str(control_plane_range(self.subnet)[number])
        return f"127.{self._octet}.242.{number}"

    def apiserver_for_pods(self, number: int) -> Address:
        """Return an API server's endpoint in the Service `kubernetes`, if it has its own."""
        return Address(self.control_plane_address(number), self.port)

    def control_plane_addresses(self, count: int = CONTROL_PLANES_MAX) -> list[str]:
        return [self.control_plane_address(number) for number in range(1, count + 1)]

    def component_address(self, role: int, number: int) -> str:
        """Return a control plane component's source address. `role` indexes CONTROL_ROLES."""
        return f"127.{self._octet}.241.{role * 16 + number}"

    @property
    def _octet(self) -> int:
        return 16 + self.slot

    @property
    def loopback_range(self) -> str:
        """The loopback addresses that belong to this cluster."""
        return f"127.{self._octet}.0.0/16"

    @property
    def service_cidr(self) -> str:
        if not self.relayed:
            return in_families(self.services, DEFAULT_SERVICES, dual_stack=self.dual_stack)
        slot = self.slot if self.service_slot is None else self.service_slot
        return f"127.{16 + slot}.0.0/17"

    def moved(self, slot: int, first_port: int) -> Place:
        """Return a copy with another slot and port block. Services keep their addresses."""
        service_slot = self.slot if self.service_slot is None else self.service_slot
        return attrs.evolve(self, slot=slot, first_port=first_port, service_slot=service_slot)

    @property
    def dns_address(self) -> str:
        """The address of the Service kube-dns: the tenth in the range, as usual."""
        return self.service_address(10)

    def service_address(self, number: int) -> str:
        """The address with this number in the first range of Services."""
        return str(ipaddress.ip_network(first_range(self.service_cidr))[number])

    @property
    def balancer_pool(self) -> str:
        """The address range for load balancers.

        It is the upper half of the switch's subnet, which has no nodes, or else a loopback range.
        """
        if self.bridge and not self.user_namespace:
            return str(list(ipaddress.IPv4Network(self.subnet).subnets())[1])
        return f"127.{self._octet}.240.0/24"

    def node_address(self, number: int) -> str:
        if self.bridge:
            return str(ipaddress.IPv4Network(self.subnet)[10 + number])
        return self._loopback_address(number)

    def outer_address(self, number: int) -> str:
        """The address of the node's ports in the machine's network."""
        return self._loopback_address(number) if self.user_namespace else self.node_address(number)

    def _loopback_address(self, number: int) -> str:
        return f"127.{self._octet}.128.{number}"

    def second_node_address(self, number: int) -> str:
        """The node's IPv6 address; "" if the cluster has no IPv6."""
        if not self.dual_stack:
            return ""
        return str(ipaddress.IPv6Network(second_subnet(self.subnet))[10 + number])

    def kubelet(self, number: int) -> Address:
        return Address(self.node_address(number), KUBELET_PORT)

    def pod_cidr(self, number: int) -> str:
        if self.bridge:
            return address_ranges.pods_of_node(self.cluster_cidr, number)
        return f"127.{self._octet}.{128 + number}.0/24"

    @property
    def cluster_cidr(self) -> str:
        if self.bridge:
            return in_families(self.pods, DEFAULT_PODS, dual_stack=self.dual_stack)
        return f"127.{self._octet}.128.0/17"
