"""The requested cluster, and the names and addresses derived from it. Pure.

A `ClusterSpec` has the options of `up`; `scale` and `up` change some.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final

import attrs

from k8slite.cluster.settings import address_ranges
from k8slite.cluster.settings.cluster_kind import ONLY_REALISTIC, why_no_kind
from k8slite.cluster.settings.endpoint import (
    CONTROL_PLANE,
    PLANE_NODES_AFTER,
    check_endpoint,
    parse_endpoint,
    plane_node_settings,
)
from k8slite.cluster.settings.mounts import SharedPath, parse_mounts
from k8slite.cluster.settings.node_numbers import gaps_in, numbers_of, resized, without_twins
from k8slite.cluster.settings.store_backends import StoreBackend, find_store, why_no_store
from k8slite.cluster.settings.timings import Timings, timings_of
from k8slite.cluster.settings.up_options import (
    CONTROL_PLANES_MAX,
    FAKE_NODES_MAX,
    IP_FAMILIES,
    IPVS_SCHEDULERS,
    PROXIES,
    QUOTA_BYTES_MAX,
    QUOTA_BYTES_MIN,
    ZONES_MAX,
    UpOptions,
    options_in,
)
from k8slite.network.allowances import ALL

if TYPE_CHECKING:
    from k8slite.cluster.settings.node_settings import NodeSettings
    from raftkv.base.host import Address

RUNTIMES: Final = ("oci", "cri", "process", "fake", "none")
CONTAINERS: Final = ("oci", "cri")
"""Runtimes whose pods have their own IP addresses."""
NODES_MAX: Final = 100
FAST_NODES_MAX: Final = 500
"""The most nodes with --fast, as one machine cannot renew more Leases every second."""
FLEET_FROM: Final = 20
"""The number of fake nodes from which on they share one process."""
NAME_LENGTH: Final = 32
HIDDEN: Final = "[hidden]"
PORTS_PER_CLUSTER: Final = 3 * CONTROL_PLANES_MAX + 1
"""The size of the port block of a `Place`: two for each raftkv member, one for each API server, and
the last one, which is only bound to reserve the block.
"""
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
_SKIPPED: Final = re.compile(r"([1-9](,[1-9])*)?")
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
    fast: bool = False
    realistic: bool = attrs.field(
        init=False, default=attrs.Factory(lambda spec: not spec.fast, takes_self=True)
    )
    isolated_nodes: bool = False
    runtime: str = "process"
    runtime_endpoint: str = ""
    """The URL of --runtime cri=URL. If it is empty, each node starts its own containerd."""
    proxy: str = "userspace"
    etcd_servers: str = ""
    """The URLs of --store etcd=URL,... `store` is then just "etcd"."""
    store_argument: str = attrs.field(default="", repr=False)
    """The argument of a store plugin, as in --store NAME=ARGUMENT."""
    store_package: str = ""
    """The package of the store plugin. Such a spec stays valid if the package is uninstalled."""
    user_namespace: bool = False
    """Whether the nodes are in a user namespace, for non-root users (`user_namespace.py`)."""
    node_settings: tuple[NodeSettings, ...] = ()
    """The settings of node 1, 2, ... There may be fewer than nodes, or after `scale` more."""
    vacant: tuple[int, ...] = ()
    """The numbers that no node has, since nodes keep theirs when others leave."""
    plane_settings: tuple[NodeSettings, ...] = ()
    """With an endpoint, the settings from a config file for the nodes of control plane 1, 2, ..."""
    test_process: int = 0
    """The pid of the test for which the cluster was made. API servers may call its webhooks."""
    runs_only_shipped: bool = False
    """Whether a test has only k8slite's own pods, which may run where egress cannot be blocked."""

    def __attrs_post_init__(self) -> None:
        check_name(self.name)
        kind = {name: getattr(self, name) for name in ("fast", *ONLY_REALISTIC)}
        if problem := why_no_kind(kind):
            raise InvalidSpec(problem)
        _at_most(self.control_planes, 1, CONTROL_PLANES_MAX, "--control-planes")
        self._check_skipped()
        try:
            check_endpoint(self, self.worker_numbers)
        except ValueError as error:
            raise InvalidSpec(str(error)) from None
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
        self._check_isolation()
        self._check_store()
        if self.upstream:
            self._check_upstream()
        if not _PREFIX.fullmatch(self.etcd_prefix):
            raise InvalidSpec(f"--etcd-prefix {self.etcd_prefix!r}: must be like /registry")
        if self.bridged != (self.proxy in BRIDGED) and self.proxy != "none":
            raise InvalidSpec(
                f"--runtime {self.runtime} and --proxy {self.proxy} do not go together: containers "
                "(oci, cri) need iptables, nftables or ipvs, and processes need userspace"
            )
        self._check_quota()
        self._check_ranges()
        try:
            _ = self.timings
        except ValueError as error:
            raise InvalidSpec(str(error)) from None

    def _check_skipped(self) -> None:
        flag = f"--skip-control-planes {self.skip_control_planes}"
        if not _SKIPPED.fullmatch(self.skip_control_planes):
            raise InvalidSpec(f"{flag}: must be numbers from 1 to {CONTROL_PLANES_MAX}, like 1,3")
        if self.plane_numbers[-1] > CONTROL_PLANES_MAX:
            raise InvalidSpec(
                f"{flag} leaves too few numbers for {self.control_planes} control planes, as the "
                f"highest is {CONTROL_PLANES_MAX}"
            )
        if self.skip_control_planes and not self.backend.is_shared:
            raise InvalidSpec(f"{flag}: with --store {self.store} there is only control plane 1")

    def _check_isolation(self) -> None:
        flag = "--disable-default-cni" if self.disable_default_cni else "--isolated-nodes"
        if self.disable_default_cni and self.bridged and not self.isolated_nodes:
            raise InvalidSpec(f"{flag} needs isolated nodes: leave out --isolated-nodes=false")
        if (self.isolated_nodes or self.disable_default_cni) and not self.bridged:
            raise InvalidSpec(
                f"{flag} needs containers, and --runtime {self.runtime} has none: use --runtime oci"
            )
        if self.disable_default_cni and self.cni_conf:
            raise InvalidSpec(f"{flag} leaves the pod network to an add-on: leave out --cni-conf")
        if self.disable_default_cni and self.runtime_endpoint:
            raise InvalidSpec(
                f"{flag} would let the add-on change this machine's network, in which an external "
                "runtime runs hostNetwork pods: use --runtime oci or cri"
            )
        if self.disable_default_cni and self.dual_stack:
            raise InvalidSpec(f"{flag} supports only IPv4: leave out --ip-families")

    def _check_store(self) -> None:
        if not self.store_package and (problem := why_no_store(self.kept_in)):
            raise InvalidSpec(problem)
        if self.control_planes > 1 and not self.backend.is_shared:
            raise InvalidSpec(
                f"--store {self.store} allows only one API server: --control-planes "
                f"{self.control_planes} needs --store raftkv"
            )

    def _check_upstream(self) -> None:
        own = {
            "--api-only": self.api_only,
            f"--store {self.store}": not self.backend.has_members,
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

    def _check_quota(self) -> None:
        flag = "--quota-backend-bytes"
        if self.quota_backend_bytes and not self.raft_members:
            raise InvalidSpec(f"{flag} configures the cluster's own store: leave out --store")
        if self.quota_backend_bytes:
            _at_most(self.quota_backend_bytes, QUOTA_BYTES_MIN, QUOTA_BYTES_MAX, flag)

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
        return self.tuned(timings_of(self.fast, self.control_planes))

    @property
    def kind(self) -> str:
        """The kind of cluster, as results name it: upstream, realistic or fast."""
        return "upstream" if self.upstream else "fast" if self.fast else "realistic"

    @property
    def has_plane_addresses(self) -> bool:
        """Whether each control plane has its own IP address, which pods can reach."""
        return self.metrics or not self.timings.protections.shared_endpoint

    @property
    def endpoint(self) -> Address | None:
        """The address of --control-plane-endpoint."""
        return parse_endpoint(self.control_plane_endpoint) if self.control_plane_endpoint else None

    @property
    def plane_nodes(self) -> dict[int, int]:
        """The number of each control plane's node. Only clusters with an endpoint have these."""
        planes = self.plane_numbers if self.control_plane_endpoint else ()
        return {plane: PLANE_NODES_AFTER + plane for plane in planes}

    @property
    def labelled_nodes(self) -> list[int]:
        """The numbers of the nodes with the role `control-plane`, as a kind config has them."""
        return [
            number
            for number in self.node_numbers
            if (settings := self.settings_of(number)) and CONTROL_PLANE in settings.all_labels
        ]

    @property
    def api_nodes(self) -> dict[int, int]:
        """The nodes that relay their port 6443, each with the number of its API server."""
        nodes = self.labelled_nodes if self.bridged and not self.control_plane_endpoint else ()
        return dict(zip(nodes, self.plane_numbers, strict=False))

    @property
    def kept_in(self) -> str:
        """The store in the syntax of --store."""
        argument = self.etcd_servers or self.store_argument
        return f"{self.store}={argument}" if argument else self.store

    @property
    def shown(self) -> ClusterSpec:
        """The spec for output. A store plugin's argument is hidden, since it may be a password."""
        return attrs.evolve(self, store_argument=HIDDEN) if self.store_argument else self

    @property
    def backend(self) -> StoreBackend:
        """The description of the store, or a placeholder if its plugin cannot be loaded."""
        return find_store(self.store).backend

    @property
    def bridged(self) -> bool:
        """Whether nodes are network namespaces. Otherwise all share the machine's loopback."""
        return self.runtime in CONTAINERS

    @property
    def runs_pods(self) -> bool:
        """Whether the runtime starts real processes for a pod."""
        return self.runtime not in ("fake", "none")

    @property
    def blocks_egress(self) -> bool:
        """Whether only the destinations of --allow-egress may be reached."""
        return self.allow_egress not in ("", ALL)

    @property
    def why_egress_is_open(self) -> str:
        """Explain why pods could reach what is to be blocked, or return ""."""
        if not (self.blocks_egress and self.nodes):
            return ""
        if self.runtime != "process" and not self.runtime_endpoint:
            return ""
        pods = "hostNetwork pods" if self.runtime_endpoint else "pods"
        return (
            f"with --runtime {self.runtime_flag}, {pods} use this machine's network, so nothing "
            "keeps them from other machines or from your own services. If they may reach all of "
            "these, pass --allow-egress without a list (`allowEgress: true` in a scenario, "
            "`allow_egress=True` in Python)"
        )

    @property
    def has_pod_network(self) -> bool:
        """Whether k8slite routes between pods and enforces policies, and not an add-on."""
        return self.bridged and not self.disable_default_cni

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
        return self.control_planes if self.backend.has_members else 0

    @property
    def plane_numbers(self) -> list[int]:
        """The numbers of the control planes, which keep theirs when others are removed."""
        skipped = [int(number) for number in self.skip_control_planes.split(",") if number]
        return numbers_of(self.control_planes, skipped)

    @property
    def member_numbers(self) -> list[int]:
        return self.plane_numbers if self.raft_members else []

    def with_planes(self, numbers: Collection[int]) -> ClusterSpec:
        """The spec with the control planes of exactly these numbers. Raises InvalidSpec."""
        skipped = ",".join(map(str, gaps_in(numbers)))
        return attrs.evolve(self, control_planes=len(numbers), skip_control_planes=skipped)

    def with_plane_count(self, count: int) -> ClusterSpec:
        """Drop the highest control planes, or add the lowest free numbers. Raises InvalidSpec."""
        _at_most(count, 1, CONTROL_PLANES_MAX, "--control-planes")
        return self.with_planes(resized(self.plane_numbers, count))

    @property
    def worker_numbers(self) -> list[int]:
        """The numbers of the nodes that `nodes` counts."""
        return numbers_of(self.nodes, self.vacant)

    @property
    def node_numbers(self) -> list[int]:
        return [*self.worker_numbers, *self.plane_nodes.values()]

    @property
    def last_node(self) -> int:
        return max(self.node_numbers, default=0) if self.vacant or self.plane_nodes else self.nodes

    def with_nodes(self, numbers: Collection[int], **changes: Any) -> ClusterSpec:
        """The spec with the nodes of exactly these numbers. Raises InvalidSpec."""
        return attrs.evolve(self, nodes=len(numbers), vacant=gaps_in(numbers), **changes)

    def settings_of(self, number: int) -> NodeSettings | None:
        if self.control_plane_endpoint and (plane := number - PLANE_NODES_AFTER) > 0:
            given = self.plane_settings[plane - 1] if plane <= len(self.plane_settings) else None
            return plane_node_settings(plane, given, alone=not self.nodes)
        return self.node_settings[number - 1] if number <= len(self.node_settings) else None

    def mounts_of(self, number: int) -> list[SharedPath]:
        """The mounts of a node, the most specific first. Its own replace those of --mount."""
        settings = self.settings_of(number)
        own = settings.mounts if settings else ()
        mounts = {mount.target: mount for mount in parse_mounts(self.mount)}
        mounts |= {m.node_path: SharedPath(m.host_path, m.node_path, m.read_only) for m in own}
        return sorted(mounts.values(), key=lambda mount: -len(mount.target))

    def on_machine(self, number: int, path: str) -> str:
        """Translate a node's path to the machine's, or return "" if no mount covers it."""
        for mount in self.mounts_of(number):
            if f"{path}/".startswith(f"{mount.target}/"):
                return mount.host_path + path.removeprefix(mount.target)
        return ""

    def node_name(self, number: int) -> str:
        settings = self.settings_of(number)
        return (settings and settings.name) or f"node-{number}"

    def named_nodes(self) -> dict[str, int]:
        """Map custom node names to numbers, also for nodes that `scale` may add or has removed."""
        numbers = [*range(1, len(self.node_settings) + 1)]
        if self.control_plane_endpoint:
            numbers += range(PLANE_NODES_AFTER + 1, PLANE_NODES_AFTER + CONTROL_PLANES_MAX + 1)
        return {self.node_name(number): number for number in reversed(numbers)}

    def component(self, role: str, number: int) -> Component:
        settings = self.settings_of(number) if role in _ON_NODE else None
        return Component(role, number, settings.name if settings else "")

    def to_json(self) -> dict[str, Any]:
        # The name comes first, since `Layout.is_ours` recognises the file by its beginning.
        stored = {"name": self.name, **attrs.asdict(self, recurse=False)}
        nodes = [each.to_json() for each in self.node_settings]
        stored["plane_settings"] = [node.to_json() for node in self.plane_settings]
        return {**stored, "node_settings": nodes, "vacant": list(self.vacant)}

    @classmethod
    def from_json(cls, stored: dict[str, Any]) -> ClusterSpec:
        """Read a stored spec, ignoring fields of later versions. Names of nodes become unique.

        Up to format 5, a cluster could be neither fast nor realistic. It becomes realistic.
        """
        lists = {"node_settings", "plane_settings", "vacant"}
        known = {field.name for field in attrs.fields(cls) if field.init} - lists
        values = {key: value for key, value in stored.items() if key in known}
        spec = cls(**values, vacant=tuple(map(int, stored.get("vacant", ()))))
        if not (stored.get("node_settings") or stored.get("plane_settings")):
            return spec  # most clusters start without importing their grammar
        from k8slite.cluster.settings.node_settings import NODE

        listed = [*map(NODE.read, stored["node_settings"])]
        nodes, kept = without_twins(listed, spec.worker_numbers)
        whole = spec if len(kept) == spec.nodes else spec.with_nodes(kept)
        planes = tuple(map(NODE.read, stored.get("plane_settings", ())))
        return attrs.evolve(whole, node_settings=nodes, plane_settings=planes)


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
    numbers = {
        "raftkv": spec.member_numbers,
        "apiserver": spec.plane_numbers,
        "controller-manager": [] if spec.api_only else spec.plane_numbers,
        "kubelet": [] if spec.has_fleet else spec.node_numbers,
        "fleet": [1] if spec.has_fleet else [],
        "scheduler": [] if spec.api_only else spec.plane_numbers,
        "proxy": [] if spec.proxy == "none" or spec.has_fleet else spec.node_numbers,
    }
    return [spec.component(role, number) for role in numbers for number in numbers[role]]
