"""The requested cluster, and the names and addresses derived from it. Pure.

A `ClusterSpec` has the options of `up`; `scale` and `up` change some. A `Place` has the ports and
address ranges that the cluster got on this machine.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final

import attrs

from k8slite.api.values.cidrs import first_range
from k8slite.cluster import address_ranges
from k8slite.cluster.address_ranges import DEFAULT_PODS, DEFAULT_SERVICES, in_families
from k8slite.cluster.node_numbers import gaps_in, numbers_of, without_twins
from k8slite.cluster.timings import Timings, timings_of
from k8slite.cluster.up_options import (
    CONTROL_PLANES_MAX,
    FAKE_NODES_MAX,
    IP_FAMILIES,
    IPVS_SCHEDULERS,
    PROXIES,
    STORES,
    ZONES_MAX,
    UpOptions,
    options_in,
)
from k8slite.network.addresses import control_plane_range, second_subnet
from raftkv.base.host import Address

if TYPE_CHECKING:
    from k8slite.cluster.node_settings import NodeSettings

__all__ = [
    "LEADERS", "ADMISSION_PLUGINS", "CONTROL_ROLES", "ETCD_FILES", "IPVS_SCHEDULERS", "IP_FAMILIES",
    "NODE_ROLES", "PROXIES", "ROLES", "RUNTIMES", "STORES", "ClusterSpec", "Component",
    "InvalidSpec", "Place", "check_name", "components", "CONTROL_PLANES_MAX",
]  # fmt: skip

RUNTIMES: Final = ("oci", "cri", "process", "fake")
CONTAINERS: Final = ("oci", "cri")
"""Runtimes whose pods have their own IP addresses."""
NODES_MAX: Final = 100
FAST_NODES_MAX: Final = 500
"""The most nodes with --fast, as one machine cannot renew more Leases every second."""
FLEET_FROM: Final = 20
"""The number of fake nodes from which on they share one process."""
NAME_LENGTH: Final = 32
PORTS_PER_CLUSTER: Final = 3 * CONTROL_PLANES_MAX + 1
"""The size of the port block of a `Place`: two for each raftkv member, one for each API server, and
the last one, which is only bound to reserve the block.
"""
KUBELET_PORT: Final = 10250
BRIDGED: Final = ("iptables", "nftables", "ipvs")

CONTROL_ROLES: Final = ("raftkv", "apiserver", "scheduler", "controller-manager")
NODE_ROLES: Final = ("kubelet", "proxy", "fleet")
ROLES: Final = (*CONTROL_ROLES, *NODE_ROLES)
LEADERS: Final = {
    "raft-leader": "raftkv",
    "scheduler-leader": "scheduler",
    "controller-manager-leader": "controller-manager",
}
"""The role of each target that stands for a leader."""

_ON_NODE: Final = ("kubelet", "proxy")
_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?")
_PREFIX: Final = re.compile(r"(/[-\w.]+)+", re.ASCII)


class InvalidSpec(ValueError):
    """The cluster is not possible; the message is for the user."""


def check_name(name: str) -> None:
    """Raise InvalidSpec if a cluster cannot have this name."""
    if not _NAME.fullmatch(name) or len(name) > NAME_LENGTH:
        raise InvalidSpec(
            f"--name {name!r}: must have at most {NAME_LENGTH} lower-case letters, digits and "
            "inner dashes"
        )


def _at_most(value: int, low: int, high: int, flag: str) -> None:
    if not low <= value <= high:
        raise InvalidSpec(f"{flag} {value}: must be from {low} to {high}")


APISERVER_FILES: Final = options_in("apiserver files")
"""The options that name files for the API server, as kube-apiserver's flags do, with their help."""
ADMISSION_PLUGINS: Final = options_in("admission plugins")
"""The options that list admission plugins, with their help."""
ETCD_FILES: Final = options_in("etcd files")
"""The options that name the TLS files for --store etcd=https://..., with their help."""


@attrs.frozen(kw_only=True)
class ClusterSpec(UpOptions):
    """A cluster as it is stored: the options of `up`, with nothing left for the machine to choose.

    Paths are absolute. `runtime` and `proxy` are never "auto" (see `host/capabilities.py`).
    """

    name: str = "local"
    control_planes: int = 3
    nodes: int = 2
    runtime: str = "process"
    runtime_endpoint: str = ""
    """The URL of --runtime cri=URL. If it is empty, each node starts its own containerd."""
    proxy: str = "userspace"
    etcd_servers: str = ""
    """The URLs of --store etcd=URL,... `store` is then just "etcd"."""
    user_namespace: bool = False
    """Whether the nodes are in a user namespace, for non-root users (`user_namespace.py`)."""
    node_settings: tuple[NodeSettings, ...] = ()
    """The settings of node 1, 2, ... There may be fewer than nodes, or after `scale` more."""
    vacant: tuple[int, ...] = ()
    """The numbers that no node has, since nodes keep theirs when others leave."""

    def __attrs_post_init__(self) -> None:
        check_name(self.name)
        _at_most(self.control_planes, 1, CONTROL_PLANES_MAX, "--control-planes")
        most = FAKE_NODES_MAX if self.runtime == "fake" else NODES_MAX
        _at_most(self.nodes, 0, most, "--nodes")
        _at_most(self.last_node, 0, most, "--nodes: the node with the number")
        if self.api_only and self.nodes:
            raise InvalidSpec(f"--nodes {self.nodes}: with --api-only there are none")
        if self.fast and self.nodes > FAST_NODES_MAX:
            raise InvalidSpec(
                f"--nodes {self.nodes}: with --fast at most {FAST_NODES_MAX}, since renewing their "
                "leases every second would keep this machine busy"
            )
        _at_most(self.port, 0, 65535, "--port")
        _at_most(self.zones, 1, ZONES_MAX, "--zones")
        for value, known, flag in (
            (self.runtime, RUNTIMES, "--runtime"),
            (self.proxy, PROXIES, "--proxy"),
            (self.store, STORES, "--store"),
            (self.ipvs_scheduler, IPVS_SCHEDULERS, "--ipvs-scheduler"),
        ):
            if value not in known:
                raise InvalidSpec(f"{flag} {value!r}: must be one of {', '.join(known)}")
        if self.cni_conf and not self.bridged:
            raise InvalidSpec(
                f"--cni-conf connects containers, and --runtime {self.runtime} has none: "
                "it needs --runtime oci or cri"
            )
        if self.runtime_endpoint and self.runtime != "cri":
            raise InvalidSpec(f"--runtime {self.runtime_flag}: only cri takes a socket")
        if self.ip_families not in IP_FAMILIES:
            families = " and ".join(IP_FAMILIES)
            raise InvalidSpec(f"--ip-families {self.ip_families!r}: there are {families}")
        if self.dual_stack and not self.bridged:
            raise InvalidSpec(
                f"--ip-families {self.ip_families} needs containers with addresses of their own "
                f"(--runtime oci), not --runtime {self.runtime}"
            )
        if self.store == "memory" and self.control_planes > 1:
            raise InvalidSpec(
                f"--store memory allows only one API server: --control-planes "
                f"{self.control_planes} needs --store raftkv"
            )
        if self.upstream:
            self._check_upstream()
        if self.realistic and self.store != "raftkv":
            raise InvalidSpec(
                f"--realistic gives each API server its own store member, which --store "
                f"{self.store} cannot do: leave out one of the two"
            )
        if (self.store == "etcd") != bool(self.etcd_servers):
            raise InvalidSpec("--store etcd needs URLs: --store etcd=https://HOST:2379[,...]")
        if not _PREFIX.fullmatch(self.etcd_prefix):
            raise InvalidSpec(f"--etcd-prefix {self.etcd_prefix!r}: must be like /registry")
        if self.bridged != (self.proxy in BRIDGED) and self.proxy != "none":
            raise InvalidSpec(
                f"--runtime {self.runtime} and --proxy {self.proxy} do not go together: containers "
                "(oci, cri) need iptables, nftables or ipvs, and processes need userspace"
            )
        self._check_ranges()
        try:
            _ = self.timings
        except ValueError as error:
            raise InvalidSpec(str(error)) from None

    def _check_upstream(self) -> None:
        own = {
            "--api-only": self.api_only,
            f"--store {self.store}": self.store != "raftkv",
            "--metrics": self.metrics,
            "--scheduler-config": self.scheduler_config,
            f"--ip-families {self.ip_families}": self.dual_stack,
        }
        for flag in filter(own.get, own):
            raise InvalidSpec(f"{flag} needs k8slite's own control plane: leave out --upstream")
        if not self.bridged:
            raise InvalidSpec(
                f"--upstream needs containers, because kube-apiserver refuses the pod addresses of "
                f"--runtime {self.runtime}: use --runtime oci, and see `k8slite doctor`"
            )

    def _check_ranges(self) -> None:
        ranges = self.node_cidr, self.pod_cidr, self.service_cidr
        try:
            count = self.last_node if self.bridged else 0
            address_ranges.check_ranges(*ranges, count=count, dual_stack=self.dual_stack)
        except ValueError as error:
            raise InvalidSpec(str(error)) from None
        applies = self.bridged, self.bridged, not self.relayed
        for name, given, is_used in zip(("node", "pod", "service"), ranges, applies, strict=True):
            if given and not is_used:
                raise InvalidSpec(
                    f"--{name}-cidr needs containers (--runtime oci): with --runtime "
                    f"{self.runtime}, {name}s have loopback addresses"
                )

    @property
    def timings(self) -> Timings:
        return self.tuned(timings_of(self.fast, self.control_planes, realistic=self.realistic))

    @property
    def has_plane_addresses(self) -> bool:
        """Whether each control plane has its own IP address, which pods can reach."""
        return self.metrics or not self.timings.protections.shared_endpoint

    @property
    def kept_in(self) -> str:
        """The store in the syntax of --store."""
        return f"{self.store}={self.etcd_servers}" if self.store == "etcd" else self.store

    @property
    def bridged(self) -> bool:
        """Whether nodes are network namespaces. Otherwise all share the machine's loopback."""
        return self.runtime in CONTAINERS

    @property
    def runtime_flag(self) -> str:
        """The runtime in the syntax of --runtime."""
        return f"{self.runtime}={self.runtime_endpoint}" if self.runtime_endpoint else self.runtime

    @property
    def dual_stack(self) -> bool:
        """Whether the cluster has IPv6 in addition to IPv4."""
        return self.ip_families != "ipv4"

    @property
    def relayed(self) -> bool:
        """Whether Services are relayed in user space."""
        return self.proxy == "userspace" and self.nodes > 0

    @property
    def has_fleet(self) -> bool:
        """Whether all nodes are in one process."""
        return self.runtime == "fake" and self.nodes >= FLEET_FROM

    @property
    def raft_members(self) -> int:
        return self.control_planes if self.store == "raftkv" else 0

    @property
    def node_numbers(self) -> list[int]:
        return numbers_of(self.nodes, self.vacant)

    @property
    def last_node(self) -> int:
        return max(self.node_numbers, default=0) if self.vacant else self.nodes

    def with_nodes(self, numbers: Collection[int], **changes: Any) -> ClusterSpec:
        """The spec with the nodes of exactly these numbers. Raises InvalidSpec."""
        return attrs.evolve(self, nodes=len(numbers), vacant=gaps_in(numbers), **changes)

    def settings_of(self, number: int) -> NodeSettings | None:
        return self.node_settings[number - 1] if number <= len(self.node_settings) else None

    def node_name(self, number: int) -> str:
        settings = self.settings_of(number)
        return (settings and settings.name) or f"node-{number}"

    def component(self, role: str, number: int) -> Component:
        settings = self.settings_of(number) if role in _ON_NODE else None
        return Component(role, number, settings.name if settings else "")

    def to_json(self) -> dict[str, Any]:
        # The name comes first, since `Layout.is_ours` recognises the file by its beginning.
        stored = {"name": self.name, **attrs.asdict(self, recurse=False)}
        nodes = [each.to_json() for each in self.node_settings]
        return {**stored, "node_settings": nodes, "vacant": list(self.vacant)}

    @classmethod
    def from_json(cls, stored: dict[str, Any]) -> ClusterSpec:
        """Read a stored spec, ignoring fields of later versions. Names of nodes become unique."""
        known = {field.name for field in attrs.fields(cls)} - {"node_settings", "vacant"}
        values = {key: value for key, value in stored.items() if key in known}
        spec = cls(**values, vacant=tuple(map(int, stored.get("vacant", ()))))
        if not stored.get("node_settings"):  # most clusters start without importing their grammar
            return spec
        from k8slite.cluster.node_settings import NODE

        nodes, kept = without_twins([*map(NODE.read, stored["node_settings"])], spec.node_numbers)
        whole = spec if len(kept) == spec.nodes else spec.with_nodes(kept)
        return attrs.evolve(whole, node_settings=nodes)


@attrs.frozen
class Component:
    """One process, such as `raftkv-1`. `node` is empty for the control plane."""

    role: str
    number: int
    own_node_name: str = ""

    @property
    def name(self) -> str:
        return f"{self.role}-{self.number}"

    @property
    def program(self) -> str:
        """The component's name in Kubernetes, by which tools recognise it in managedFields."""
        return "kubelet" if self.role in ("kubelet", "fleet") else f"kube-{self.role}"

    @property
    def node(self) -> str:
        return self.own_node_name or (f"node-{self.number}" if self.role in _ON_NODE else "")


def components(spec: ClusterSpec) -> list[Component]:
    """All processes of a cluster, in the order in which they are started."""
    counts = {
        "raftkv": spec.raft_members,
        "apiserver": spec.control_planes,
        "controller-manager": 0 if spec.api_only else spec.control_planes,
        "kubelet": 0 if spec.has_fleet else spec.nodes,
        "fleet": 1 if spec.has_fleet else 0,
        "scheduler": 0 if spec.api_only else spec.control_planes,
        "proxy": 0 if spec.proxy == "none" or spec.has_fleet else spec.nodes,
    }
    numbers = {r: numbers_of(n, spec.vacant if r in _ON_NODE else ()) for r, n in counts.items()}
    return [spec.component(role, number) for role in numbers for number in numbers[role]]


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
