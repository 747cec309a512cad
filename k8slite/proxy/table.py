"""Computes what a node must forward, from Services and EndpointSlices. Pure.

The rules are those of kube-proxy:

- A Service has one entry per port and IP family, unless it is headless, an ExternalName, or handled
  by another proxy (label `service.kubernetes.io/service-proxy-name`).
- Ready endpoints are used. If there are none, terminating ones that still serve are used, so that a
  rollout that terminates all old pods at once loses no connections.
- Hints (`trafficDistribution`) keep traffic local: on this node, if all ready endpoints have node
  hints and one is for this node; otherwise in its zone, by the same rule.
- Traffic policy Local only allows endpoints on this node: the internal policy for cluster IPs, the
  external one for node ports and external addresses. If all local ones are terminating, those that
  still serve are used here too.
- Existing connections are not affected while their endpoint still serves.
- Source ranges only apply to load balancer addresses, each to its IP family.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Any, Final, NamedTuple

import attrs

from k8slite.api.meta import Obj

IPV4: Final = "IPv4"
IPV6: Final = "IPv6"
PROXY_NAME_LABEL: Final = "service.kubernetes.io/service-proxy-name"
HEADLESS_LABEL: Final = "service.kubernetes.io/headless"
SERVICE_NAME_LABEL: Final = "kubernetes.io/service-name"
AFFINITY_SECONDS: Final = 10800
SOURCE_RANGES_ANNOTATION: Final = "service.beta.kubernetes.io/load-balancer-source-ranges"
KUBERNETES: Final = ("default", "kubernetes")
RULES_MAX: Final = 200_000
"""For one Service: its ports times its addresses, source ranges and endpoints."""
EVERYBODY: Final = ("0.0.0.0/0", "::/0")


def family_of(address: str) -> str:
    """Return the IP family of an address or range."""
    return IPV6 if ":" in address else IPV4


def by_family(ranges: str) -> dict[str, str]:
    """Return the pods' range for each IP family, from a list like that of kube-proxy
    ("10.244.0.0/16,fd00::/56").

    "" means IPv4 without a range.
    """
    return {family_of(each): each.strip() for each in ranges.split(",")}


class Endpoint(NamedTuple):
    """A Service endpoint, `local` if on this node and `remote` if known to be on another."""

    ip: str
    port: int
    local: bool = False
    remote: bool = False

    def __str__(self) -> str:
        return f"[{self.ip}]:{self.port}" if ":" in self.ip else f"{self.ip}:{self.port}"


@attrs.frozen
class ServicePort:
    """One port of a Service in one IP family.

    `external_ips` include those of the load balancer. `balancer_ips` are only the latter, and
    restricted to `source_ranges`, if there are any. `node_port` and `affinity_seconds` are 0 if
    there is none. `cluster_endpoints` serve the cluster IP, `external_endpoints` everything else;
    with the external policy Local, these are on this node. At `health_port` (0: none), load
    balancers can read `ready_here`, the number of ready endpoints on this node.
    """

    namespace: str
    name: str
    port_name: str
    protocol: str
    cluster_ip: str
    port: int
    node_port: int = 0
    external_ips: tuple[str, ...] = ()
    affinity_seconds: int = 0
    internal_local: bool = False
    external_local: bool = False
    endpoints: tuple[Endpoint, ...] = ()
    """Endpoints for clients on this node, on any node."""
    local_endpoints: tuple[Endpoint, ...] = ()
    """Endpoints on this node: the ready ones, or else terminating ones that still serve."""
    former_endpoints: tuple[Endpoint, ...] = ()
    """For UDP: other endpoints that still serve. They keep their clients, but get no new ones."""
    balancer_ips: tuple[str, ...] = ()
    source_ranges: tuple[str, ...] = ()
    health_port: int = 0
    ready_here: int = 0

    @property
    def family(self) -> str:
        return family_of(self.cluster_ip)

    @property
    def key(self) -> str:
        """The port's name in kube-proxy: "namespace/name:port name"."""
        suffix = f":{self.port_name}" if self.port_name else ""
        return f"{self.namespace}/{self.name}{suffix}"

    @property
    def cluster_endpoints(self) -> tuple[Endpoint, ...]:
        return self.local_endpoints if self.internal_local else self.endpoints

    @property
    def external_endpoints(self) -> tuple[Endpoint, ...]:
        return self.local_endpoints if self.external_local else self.endpoints

    @property
    def all_endpoints(self) -> tuple[Endpoint, ...]:
        """All endpoints that can get new connections."""
        return tuple(dict.fromkeys((*self.endpoints, *self.local_endpoints)))

    @property
    def lasting_endpoints(self) -> tuple[Endpoint, ...]:
        """The endpoints that existing UDP clients may keep using."""
        return (*self.all_endpoints, *self.former_endpoints)


Key = tuple[str, str, str]
"""The port's name, its protocol, and its IP family."""
Table = dict[Key, ServicePort]
"""Sorted. Unchanged entries remain the same objects."""
_Row = tuple[Key, ServicePort]
_Name = tuple[str, str]
"""Namespace and name of a Service."""


class TableBuilder:
    """Maintains the table of a node.

    Changes are reported by an informer's events (`service_changed`, `slice_changed`) or found by
    comparing everything (`replace`). `table` then recomputes what may differ. Objects are compared
    by identity, since informers create a new object for each change.
    """

    def __init__(
        self, node_name: str, zone: str = "", api_balancer: Endpoint | None = None
    ) -> None:
        self._api_balancer = api_balancer
        self._node_name = node_name
        self._zone = zone
        self._services: dict[_Name, Obj] = {}
        self._slices: dict[_Name, dict[str, Obj]] = {}
        self._dirty: set[_Name] = set()
        self._rows: dict[_Name, list[_Row]] = {}
        self._table: Table = {}
        self.problems: dict[_Name, str] = {}
        """Services that were left out of the last table."""

    def set_zone(self, zone: str) -> bool:
        """Set the node's zone. Returns whether it has changed."""
        if zone == self._zone:
            return False
        self._zone = zone
        self._dirty.update(self._services)
        return True

    def service_changed(self, old: Obj | None, new: Obj | None) -> None:
        name = _name(old or new or {})
        if new is None:
            self._services.pop(name, None)
        else:
            self._services[name] = new
        self._dirty.add(name)

    def slice_changed(self, old: Obj | None, new: Obj | None) -> None:
        for each, is_there in ((old, False), (new, True)):
            service = _service_of(each)
            if each is None or service is None:
                continue
            own = self._slices.setdefault(service, {})
            if is_there:
                own[each["metadata"]["name"]] = each
            else:
                own.pop(each["metadata"]["name"], None)
            if not own:
                del self._slices[service]
            self._dirty.add(service)

    def replace(self, services: Iterable[Obj], slices: Iterable[Obj]) -> None:
        """Replace all objects."""
        new_services = {_name(each): each for each in services}
        new_slices: dict[_Name, dict[str, Obj]] = {}
        for each in slices:
            service = _service_of(each)
            if service is not None:
                new_slices.setdefault(service, {})[each["metadata"]["name"]] = each
        for name in new_services.keys() | self._services.keys():
            if new_services.get(name) is not self._services.get(name) or not _same(
                new_slices.get(name) or {}, self._slices.get(name) or {}
            ):
                self._dirty.add(name)
        self._services, self._slices = new_services, new_slices

    def table(self) -> Table:
        """Return the table of Service ports that this node must forward."""
        dirty, self._dirty = self._dirty, set()
        if not dirty:
            return self._table
        table = dict(self._table)
        is_ordered = True
        for name in dirty:
            old = self._rows.pop(name, [])
            service = self._services.get(name)
            new: list[_Row] = []
            slices = list((self._slices.get(name) or {}).values())
            self.problems.pop(name, None)
            if service is not None and _is_ours(service) and self._fits(service, slices):
                ports = _service_ports(service, slices, self._node_name, self._zone)
                if name == KUBERNETES and (balancer := self._api_balancer):
                    ports = (attrs.evolve(each, endpoints=(balancer,)) for each in ports)
                new = [((each.key, each.protocol, each.family), each) for each in ports]
                self._rows[name] = new
            if [key for key, _ in old] != [key for key, _ in new]:
                is_ordered = False
                for key, _ in old:
                    table.pop(key, None)
            for key, entry in new:
                if table.get(key) != entry:
                    table[key] = entry
        if not is_ordered:
            table = dict(sorted(table.items(), key=itemgetter(0)))
        self._table = table
        return table

    def _fits(self, service: Obj, slices: list[Obj]) -> bool:
        spec = service["spec"]
        name = _name(service)
        endpoints = (endpoint for each in slices for endpoint in each.get("endpoints") or ())
        per_port = sum(len(each.get("addresses") or ()) for each in endpoints)
        per_port += len(spec.get("externalIPs") or ())
        for family in (IPV4, IPV6) if spec.get("type") == "LoadBalancer" else ():
            balancers = len([*_balancer_ips(service, family)])
            per_port += max(1, balancers) * max(1, len(_source_ranges(service, family)))
        if per_port * len(spec.get("ports") or ()) > RULES_MAX:
            self.problems[name] = f"service {'/'.join(name)} needs more than {RULES_MAX} rules"
        return name not in self.problems

    def build(self, services: Iterable[Obj], slices: Iterable[Obj]) -> Table:
        """Replace all Services and EndpointSlices, and return the resulting table."""
        self.replace(services, slices)
        return self.table()


def _name(obj: Obj) -> _Name:
    return obj["metadata"]["namespace"], obj["metadata"]["name"]


def _service_of(endpoint_slice: Obj | None) -> _Name | None:
    metadata = (endpoint_slice or {}).get("metadata") or {}
    service = (metadata.get("labels") or {}).get(SERVICE_NAME_LABEL)
    return (metadata["namespace"], service) if service else None


def _same(one: Mapping[str, Obj], two: Mapping[str, Obj]) -> bool:
    return len(one) == len(two) and all(two.get(name) is each for name, each in one.items())


def build_table(
    services: Iterable[Obj], slices: Iterable[Obj], node_name: str, zone: str = ""
) -> Table:
    """Build the table from scratch, without caching."""
    return TableBuilder(node_name, zone).build(services, slices)


def _is_ours(service: Obj) -> bool:
    labels = service["metadata"].get("labels") or {}
    return (
        PROXY_NAME_LABEL not in labels
        and HEADLESS_LABEL not in labels
        and service["spec"].get("type") != "ExternalName"
    )


def _cluster_ips(spec: dict[str, Any]) -> Iterator[str]:
    """Return a Service's cluster IPs, one per family. A headless Service has none."""
    for ip in spec.get("clusterIPs") or [spec.get("clusterIP") or ""]:
        if ip not in ("", "None"):
            yield ip


def _service_ports(
    service: Obj, slices: list[Obj], node_name: str, zone: str
) -> Iterator[ServicePort]:
    for cluster_ip in _cluster_ips(service["spec"]):
        own = [each for each in slices if each.get("addressType") == family_of(cluster_ip)]
        yield from _family_ports(service, cluster_ip, own, node_name, zone)


def _family_ports(
    service: Obj, cluster_ip: str, slices: list[Obj], node_name: str, zone: str
) -> Iterator[ServicePort]:
    spec = service["spec"]
    metadata = service["metadata"]
    family = family_of(cluster_ip)
    external = [ip for ip in spec.get("externalIPs") or () if family_of(ip) == family]
    is_balanced = spec.get("type") == "LoadBalancer"
    balancer = tuple(_balancer_ips(service, family)) if is_balanced else ()
    external_local = spec.get("externalTrafficPolicy") == "Local"
    affinity = 0
    if spec.get("sessionAffinity") == "ClientIP":
        config = (spec.get("sessionAffinityConfig") or {}).get("clientIP") or {}
        affinity = config.get("timeoutSeconds") or AFFINITY_SECONDS
    for port in spec.get("ports") or ():
        protocol = port.get("protocol") or "TCP"
        found = _endpoints(slices, port.get("name") or "", protocol, node_name, zone)
        yield ServicePort(
            namespace=metadata["namespace"],
            name=metadata["name"],
            port_name=port.get("name") or "",
            protocol=protocol,
            cluster_ip=cluster_ip,
            port=port["port"],
            node_port=port.get("nodePort") or 0,
            external_ips=tuple(dict.fromkeys((*external, *balancer))),
            affinity_seconds=affinity,
            internal_local=spec.get("internalTrafficPolicy") == "Local",
            external_local=external_local,
            endpoints=found.usable,
            local_endpoints=found.local,
            former_endpoints=found.former if protocol == "UDP" else (),
            balancer_ips=balancer,
            source_ranges=_source_ranges(service, family) if is_balanced else (),
            health_port=spec.get("healthCheckNodePort") or 0 if external_local else 0,
            ready_here=found.ready_here,
        )


def _balancer_ips(service: Obj, family: str) -> Iterator[str]:
    balancer = (service.get("status") or {}).get("loadBalancer") or {}
    for ingress in balancer.get("ingress") or ():
        ip = ingress.get("ip", "")
        if ip and family_of(ip) == family and ingress.get("ipMode", "VIP") == "VIP":
            yield ip


def _source_ranges(service: Obj, family: str) -> tuple[str, ...]:
    """Return the allowed source ranges from the field or legacy annotation. Empty allows all."""
    ranges = service["spec"].get("loadBalancerSourceRanges")
    if not ranges:
        text = (service["metadata"].get("annotations") or {}).get(SOURCE_RANGES_ANNOTATION) or ""
        ranges = text.split(",") if text.strip() else []
    kept = tuple(sorted({each.strip() for each in ranges if family_of(each) == family}))
    return () if any(each in EVERYBODY for each in kept) else kept


class _Found(NamedTuple):
    usable: tuple[Endpoint, ...]
    local: tuple[Endpoint, ...]
    former: tuple[Endpoint, ...]
    ready_here: int


def _endpoints(
    slices: list[Obj], port_name: str, protocol: str, node_name: str, zone: str
) -> _Found:
    ready: dict[tuple[str, int], tuple[Endpoint, Obj]] = {}
    serving: dict[tuple[str, int], Endpoint] = {}
    for each in slices:
        numbers = [
            port["port"]
            for port in each.get("ports") or ()
            if (port.get("name") or "") == port_name
            and (port.get("protocol") or "TCP") == protocol
            and port.get("port")
        ]
        for endpoint in each.get("endpoints") or ():
            conditions = endpoint.get("conditions") or {}
            is_ready = conditions.get("ready")
            still_serves = conditions.get("serving") is not False and conditions.get("terminating")
            node = endpoint.get("nodeName")
            for number in numbers:
                for ip in endpoint.get("addresses") or ():
                    found = Endpoint(
                        ip, number, node == node_name, bool(node) and node != node_name
                    )
                    if is_ready is None or is_ready:
                        ready[ip, number] = found, endpoint.get("hints") or {}
                    elif still_serves:
                        serving[ip, number] = found
    ready_here = [found for found, _ in ready.values() if found.local]
    usable = _near(list(ready.values()), node_name, zone) or serving.values()
    local = ready_here or [each for each in serving.values() if each.local]
    former = {*(found for found, _ in ready.values()), *serving.values()}.difference(usable, local)
    count = len({each.ip for each in ready_here})
    return _Found(tuple(sorted(usable)), tuple(sorted(local)), tuple(sorted(former)), count)


def _near(found: Sequence[tuple[Endpoint, Obj]], node_name: str, zone: str) -> list[Endpoint]:
    """Return the endpoints with hints for this node or its zone; all of them if some
    have no hints.
    """
    for field, here in (("forNodes", node_name), ("forZones", zone)):
        names = [{each["name"] for each in hints.get(field) or ()} for _, hints in found]
        if here and all(names) and any(here in each for each in names):
            return [each for (each, _), for_ in zip(found, names, strict=True) if here in for_]
    return [each for each, _ in found]
