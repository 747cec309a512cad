"""Adapts the objects of a backup to the name, directory and addresses of its new cluster. Pure.

The original may still run on the same machine. So nothing may point to its API servers, pods or
volumes afterwards, not even for the seconds until a controller would correct it. Only what k8slite
itself has assigned is changed: an address that a user has written into a ConfigMap stays.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable, Iterator
from typing import Final

import attrs

from k8slite.api.meta import Obj
from k8slite.cloud.provider import ADDRESS_ANNOTATION
from k8slite.cluster.nodes.machines import node_names, provider_prefix, type_of
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec

Key = tuple[str, str]
"""The resource of an object, and its `namespace/name` or `name`."""
Network = ipaddress.IPv4Network | ipaddress.IPv6Network

IP_ADDRESSES: Final = "ipaddresses.networking.k8s.io"
SERVICE_CIDRS: Final = "servicecidrs.networking.k8s.io"
SLICES: Final = "endpointslices.discovery.k8s.io"
LEASES: Final = "leases.coordination.k8s.io"
RESOURCES: Final = (
    "services", "endpoints", "nodes", "pods", "persistentvolumes",
    IP_ADDRESSES, SERVICE_CIDRS, SLICES, LEASES,
)  # fmt: skip
"""The resources that `relocate` needs."""
KUBERNETES: Final = "default/kubernetes"
RESERVED: Final = 16
"""The first addresses of a range are for well-known Services."""


@attrs.frozen
class Site:
    """A cluster's options, addresses and directory."""

    spec: ClusterSpec
    place: Place
    directory: str

    @property
    def service_ranges(self) -> list[Network]:
        return [ipaddress.ip_network(each) for each in self.place.service_cidr.split(",")]


def relocate(objects: dict[Key, Obj], old: Site, new: Site) -> dict[Key, Obj]:
    """Adapt objects to the new site and return them. The input objects are modified in place.

    Raises ValueError if the Services do not fit into the new range.
    """
    move = _Move(old, new, objects)
    adapters: dict[str, Callable[[str, Obj], bool | None]] = {
        "services": move.service,
        "endpoints": move.endpoints,
        "nodes": move.node,
        "pods": move.pod,
        "persistentvolumes": move.volume,
        IP_ADDRESSES: move.ip_address,
        SERVICE_CIDRS: move.service_cidr,
        SLICES: move.endpoint_slice,
        LEASES: move.lease,
    }
    moved = {}
    for (resource, path), obj in objects.items():
        if adapters[resource](path, obj) is not False:
            moved[resource, obj["metadata"]["name"] if resource == IP_ADDRESSES else path] = obj
    return moved


def volume_names(objects: dict[Key, Obj], directory: str) -> list[str]:
    """The volumes in the cluster's directory to which PersistentVolumes refer."""
    volumes = (obj for (resource, _), obj in objects.items() if resource == "persistentvolumes")
    paths = [(volume["spec"].get("hostPath") or {}).get("path", "") for volume in volumes]
    splits = (path.rpartition("/") for path in paths)
    return [name for parent, _, name in splits if parent == f"{directory}/volumes"]


def volumes_on_nodes(objects: dict[Key, Obj], site: Site) -> list[str]:
    """The PersistentVolumes whose paths lead to the disk of an isolated node."""
    spec = site.spec
    return [
        name
        for (resource, name), volume in objects.items()
        if resource == "persistentvolumes" and spec.isolated_nodes
        for source in filter(None, map(volume["spec"].get, ("hostPath", "local")))
        if not source["path"].startswith(f"{site.directory}/volumes/")
        if not any(spec.on_machine(number, source["path"]) for number in spec.node_numbers)
    ]


def volumes_on_devices(objects: dict[Key, Obj], spec: ClusterSpec) -> list[str]:
    """The local PersistentVolumes that are block devices, whose data no backup has."""

    def is_in_dev(path: str) -> bool:
        shared = (spec.on_machine(number, path) for number in spec.node_numbers)
        return any(each.startswith("/dev/") for each in (path, *shared))

    return [
        name
        for (resource, name), volume in objects.items()
        if resource == "persistentvolumes" and (local := volume["spec"].get("local"))
        if is_in_dev(local["path"]) or volume["spec"].get("volumeMode") == "Block"
    ]


class _Move:
    """Adapts objects to a new site. Each method returns False if its object should be deleted."""

    def __init__(self, old: Site, new: Site, objects: dict[Key, Obj]) -> None:
        self._old, self._new = old, new
        self._nodes = set(node_names(old.spec))
        services = [obj["spec"] for (kind, _), obj in objects.items() if kind == "services"]
        self._cluster_ips = _assign([_cluster_ips(spec) for spec in services], old, new)
        self._hosts = _host_addresses(old, new)

    def _address(self, address: str) -> str:
        """Translate a host, node or load balancer address. Other addresses are unchanged."""
        return self._hosts.get(address, address)

    def service(self, path: str, service: Obj) -> None:
        spec = service["spec"]
        if before := _cluster_ips(spec):
            spec["clusterIPs"] = [self._cluster_ips[ip] for ip in before if ip in self._cluster_ips]
            spec["clusterIP"] = spec["clusterIPs"][0]
        if "IPv6" in (spec.get("ipFamilies") or ()) and self._loses_ipv6:
            spec["ipFamilies"] = ["IPv4"]
            if spec.get("ipFamilyPolicy") == "RequireDualStack":
                spec["ipFamilyPolicy"] = "PreferDualStack"
        if path == KUBERNETES:
            spec["ports"][0]["targetPort"] = self._new.place.port
        if spec.get("externalIPs"):
            spec["externalIPs"] = [self._address(ip) for ip in spec["externalIPs"]]
        balancer = (service.get("status") or {}).get("loadBalancer") or {}
        holders = [
            (spec, "loadBalancerIP"),
            *((each, "ip") for each in balancer.get("ingress", ())),
        ]
        for holder, field in (
            *holders,
            (service["metadata"].get("annotations"), ADDRESS_ANNOTATION),
        ):
            if holder and field in holder:
                holder[field] = self._address(holder[field])

    @property
    def _loses_ipv6(self) -> bool:
        return self._old.spec.dual_stack and not self._new.spec.dual_stack

    def ip_address(self, path: str, address: Obj) -> bool:
        if address["spec"]["parentRef"].get("resource") != "services":
            return True
        if path not in self._cluster_ips:
            return False
        metadata = address["metadata"]
        metadata["name"] = self._cluster_ips[path]
        family = "IPv6" if ":" in metadata["name"] else "IPv4"
        metadata.setdefault("labels", {})["ipaddress.kubernetes.io/ip-family"] = family
        return True

    def service_cidr(self, path: str, cidr: Obj) -> None:
        if path == "kubernetes":
            cidr["spec"]["cidrs"] = self._new.place.service_cidr.split(",")

    def lease(self, path: str, lease: Obj) -> bool:
        """Keep a Lease, unless it is an API server's, which holds that server's address."""
        return "apiserver.kubernetes.io/identity" not in (lease["metadata"].get("labels") or {})

    def endpoints(self, path: str, endpoints: Obj) -> bool:
        for subset in endpoints.get("subsets") or ():
            for field in {"addresses", "notReadyAddresses"} & subset.keys():
                subset[field] = [each for each in subset[field] if not self._is_on_node(each)]
                for each in subset[field]:
                    each["ip"] = self._address(each["ip"])
        if endpoints.get("subsets"):
            endpoints["subsets"] = [
                each
                for each in endpoints["subsets"]
                if each.get("addresses") or each.get("notReadyAddresses")
            ]
        return path != KUBERNETES

    def endpoint_slice(self, path: str, slice_: Obj) -> bool:
        if slice_.get("endpoints"):
            slice_["endpoints"] = [e for e in slice_["endpoints"] if not self._is_on_node(e)]
            for endpoint in slice_["endpoints"]:
                endpoint["addresses"] = [self._address(ip) for ip in endpoint["addresses"]]
        metadata = slice_["metadata"]
        service = (metadata.get("labels") or {}).get("kubernetes.io/service-name")
        return f"{metadata['namespace']}/{service}" != KUBERNETES

    def _is_on_node(self, endpoint: Obj) -> bool:
        """Whether it is a pod or a name server, which will announce its new address itself."""
        is_dns = endpoint.get("addresses", [""])[0] in self._hosts and "targetRef" not in endpoint
        return endpoint.get("nodeName") in self._nodes and ("targetRef" in endpoint or is_dns)

    def node(self, name: str, node: Obj) -> None:
        spec = node.setdefault("spec", {})
        prefix = provider_prefix(self._old.spec)
        if name not in self._nodes and not spec.get("providerID", "").startswith(prefix):
            return
        spec["providerID"] = provider_prefix(self._new.spec) + name
        for field in ("podCIDR", "podCIDRs"):  # the kubelet sets them if they are missing
            spec.pop(field, None)
        (node.get("status") or {}).pop("addresses", None)
        labels = node["metadata"].get("labels") or {}
        if labels.get("node.kubernetes.io/instance-type") == type_of(self._old.spec):
            labels["node.kubernetes.io/instance-type"] = type_of(self._new.spec)

    def pod(self, path: str, pod: Obj) -> None:
        status = pod.get("status") or {}
        has_ended = status.get("phase") in ("Succeeded", "Failed")
        if pod["spec"].get("nodeName") not in self._nodes or has_ended:
            return
        for field in ("podIP", "podIPs", "hostIP", "hostIPs"):
            status.pop(field, None)
        for container in status.get("containerStatuses") or ():
            container["ready"] = False
        for condition in status.get("conditions") or ():
            if condition["type"] in ("Ready", "ContainersReady"):
                condition["status"] = "False"

    def volume(self, name: str, volume: Obj) -> None:
        # On an isolated node, any other path is on the node's disk, which is restored as it was.
        moved = "/volumes/" if self._old.spec.isolated_nodes else "/"
        for source in filter(None, map(volume["spec"].get, ("hostPath", "local"))):
            if source["path"].startswith(self._old.directory + moved):
                rest = source["path"].removeprefix(self._old.directory)
                source["path"] = self._new.directory + rest


def _cluster_ips(spec: Obj) -> list[str]:
    return [ip for ip in spec.get("clusterIPs") or [spec.get("clusterIP")] if ip and ip != "None"]


def _host_addresses(old: Site, new: Site) -> dict[str, str]:
    """Map the old host, node and load balancer addresses to their new addresses."""
    pools = (ipaddress.ip_network(site.place.balancer_pool) for site in (old, new))
    found = {str(before): str(now) for before, now in zip(*pools, strict=False)}
    for number in () if old.spec.has_fleet else old.spec.node_numbers:
        found[old.place.outer_address(number)] = new.place.outer_address(number)
        found[old.place.node_address(number)] = new.place.node_address(number)
    if old.spec.has_plane_addresses:
        planes = (site.place.control_plane_addresses() for site in (old, new))
        found.update(zip(*planes, strict=True))
    if old.place.bridge:
        found[old.place.bridge] = new.place.host
    return found


def _assign(services: Iterable[list[str]], old: Site, new: Site) -> dict[str, str]:
    """Map each Service's old cluster IPs to new ones.

    An address keeps its position in the range if it can, so `kubernetes` stays the first and the
    name server the tenth. The second address of a Service is dropped if its family is gone.
    """
    sources = {network.version: network for network in old.service_ranges}
    targets = {network.version: network for network in new.service_ranges}
    found: dict[str, str] = {}
    homeless: list[tuple[str, int]] = []
    for addresses in services:
        for text in addresses:
            address = ipaddress.ip_address(text)
            source = sources.get(address.version)
            target = targets.get(address.version)
            if source is None or target is None:
                if len(addresses) == 1:
                    homeless.append((text, 4))
            elif address in source:
                offset = int(address) - int(source.network_address)
                if offset < target.num_addresses - 1:
                    found[text] = str(target[offset])
                else:
                    homeless.append((text, address.version))
            elif address in target or (new.place.relayed and source != target):
                homeless.append((text, address.version))
            else:
                found[text] = text  # from a ServiceCIDR that the user has added
    taken = set(found.values())
    free: dict[int, Iterator[str]]
    free = {version: _free(network, taken) for version, network in targets.items()}
    return found | {text: next(free[version]) for text, version in homeless}


def _free(network: Network, taken: set[str]) -> Iterator[str]:
    for offset in range(RESERVED, network.num_addresses - 1):
        if str(network[offset]) not in taken:
            yield str(network[offset])
    raise ValueError(f"the Services do not fit into {network}")
