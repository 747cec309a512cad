"""Services: allocates their cluster IPs and node ports in the same commit.

A cluster IP is an IPAddress object with that name, from the range of any ready ServiceCIDR. A node
port is an internal key. Both are created on condition that they do not exist, so any number of API
servers can allocate. Free ones are looked up in the watch cache; after a collision, the commit
fails and is retried.
"""

from __future__ import annotations

import ipaddress
import itertools
from collections.abc import Sequence
from typing import Any, NoReturn

import orjson

from k8slite.api.kinds import KIND
from k8slite.api.meta import Obj, deleting, format_time
from k8slite.api.status import FieldError, internal, invalid, invalid_value
from k8slite.apiserver.identity import new_uid
from k8slite.apiserver.objects import ROOT, encode, storage_key
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.options import is_dry_run
from k8slite.apiserver.store.base import ANY, Write
from k8slite.apiserver.strategies.ip_families import family_of, settle_families
from k8slite.apiserver.strategies.strategy import Strategy

IP_ADDRESSES = KIND["ipaddresses.networking.k8s.io"]
SERVICE_CIDRS = KIND["servicecidrs.networking.k8s.io"]
NODE_PORTS = ROOT + b"k8slite.internal/nodeports/"
_WITH_PORTS = ("NodePort", "LoadBalancer")
_TRIES = 100
_NOBODYS_PORT = 32768
_RESERVED = 16
"""The first addresses of the range are only allocated on request, as in Kubernetes."""
Address = ipaddress.IPv4Address | ipaddress.IPv6Address
Network = ipaddress.IPv4Network | ipaddress.IPv6Network


class ServiceStrategy(Strategy):
    """The strategy for Services, which allocates and frees cluster IPs and node ports."""

    has_companions = True

    async def extra_writes(self, call: Call, new: Obj | None, old: Obj | None) -> Sequence[Write]:
        before_ips, before_ports = _held(old)
        if new is None:
            return [*_free_ips(before_ips), *_free_ports(before_ports)]
        if _held(new) != _held(old):  # what it asks for may have been released a moment ago
            await call.context.watch_cache.wait_fresh()
        writes: list[Write] = []
        _allocate_ips(call, new, old, before_ips, writes)
        _allocate_ports(call, new, before_ports, writes)
        after_ips, after_ports = _held(new)
        writes += _free_ips([ip for ip in before_ips if ip not in after_ips])
        writes += _free_ports([port for port in before_ports if port not in after_ports])
        return writes


def _held(service: Obj | None) -> tuple[list[str], list[int]]:
    """Return the cluster IPs and node ports of a Service."""
    spec: Obj = (service or {}).get("spec") or {}
    if spec.get("type") == "ExternalName":
        return [], []
    ips = [ip for ip in (spec.get("clusterIPs") or [spec.get("clusterIP", "")]) if _is_ip(ip)]
    ports = [port["nodePort"] for port in spec.get("ports") or () if port.get("nodePort")]
    if spec.get("healthCheckNodePort"):
        ports.append(spec["healthCheckNodePort"])
    return ips, list(dict.fromkeys(ports))


def _is_ip(text: str) -> bool:
    return bool(text) and text != "None"


# --- addresses ----------------------------------------------------------------------------------


def _allocate_ips(
    call: Call, service: Obj, old: Obj | None, before: list[str], writes: list[Write]
) -> None:
    """Allocate one address for each IP family of the Service."""
    spec = service["spec"]
    if spec.get("type") == "ExternalName":
        return
    ranges = _ranges(call)
    errors = settle_families(spec, (old or {}).get("spec") or {}, [*ranges])
    if errors:
        raise invalid(KIND["services"], service["metadata"]["name"], errors)
    asked = spec.get("clusterIPs") or [spec.get("clusterIP") or ""]
    if asked[0] == "None":
        spec["clusterIP"], spec["clusterIPs"] = "None", ["None"]
        return
    given = []
    for family, ip in itertools.zip_longest(spec["ipFamilies"], asked, fillvalue=""):
        if ip not in before:
            if ip:
                ip = str(_address_in(service, ip, ranges[family]))
                if call.context.watch_cache.cache(IP_ADDRESSES).get("", ip) is not None:
                    _refuse(service, ip, "provided IP is already allocated")
            else:
                ip = _pick_ip(call, ranges[family])
            writes.append(_take_ip(call, service, ip))
        given.append(ip)
    spec["clusterIP"], spec["clusterIPs"] = given[0], given


def _ranges(call: Call) -> dict[str, list[Network]]:
    """Return the ranges of cluster IPs by family, in the cluster's order."""
    own = [ipaddress.ip_network(each) for each in call.context.config.service_cidrs]
    cidrs = [
        entry.parsed() for entry in call.context.watch_cache.cache(SERVICE_CIDRS).entries.values()
    ]
    ready = [ipaddress.ip_network(n) for c in cidrs if _is_ready(c) for n in c["spec"]["cidrs"]]
    known = ready if cidrs else own  # before the first ServiceCIDR exists
    return {f"IPv{o.version}": [n for n in known if n.version == o.version] for o in own}


def _is_ready(cidr: Obj) -> bool:
    """Return whether it is ready. Without a condition from the controller it counts as ready."""
    conditions = (cidr.get("status") or {}).get("conditions") or ()
    readiness = [c["status"] == "True" for c in conditions if c["type"] == "Ready"]
    return all(readiness) and not deleting(cidr)


def _usable(network: Network) -> tuple[int, int]:
    """Return the first usable address, and the one after the last.

    Excludes the network address, and the broadcast address of IPv4.
    """
    first = int(network.network_address)
    return first + 1, first + network.num_addresses - (network.version == 4)


def _address_in(service: Obj, text: str, networks: Sequence[Network]) -> Address:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        address = None
    network = next((each for each in networks if address in each), None) if address else None
    if address is None or network is None:
        _refuse(service, text, "the provided network does not match the current range")
    first, end = _usable(network)
    if not first <= int(address) < end:
        _refuse(service, text, f"provided IP {address} is not in the valid range")
    return address


def _refuse(service: Obj, ip: str, why: str) -> NoReturn:
    detail = f"failed to allocate IP {ip}: {why}"
    raise invalid(
        KIND["services"],
        service["metadata"]["name"],
        [invalid_value("spec.clusterIPs", [ip], detail)],
    )


def _pick_ip(call: Call, networks: Sequence[Network]) -> str:
    for network in networks:
        ip = _free_ip(call, network)
        if ip:
            return ip
    raise internal("failed to allocate a serviceIP: range is full")


def _free_ip(call: Call, network: Network) -> str:
    """Return a random free address of the range, or "" if there is none."""
    taken = call.context.watch_cache.cache(IP_ADDRESSES).entries
    rng = call.context.host.rng
    first, end = _usable(network)
    size = min(end - first, 1 << 20)
    low = min(max(_RESERVED, size // 16), 256) if size > 4 * _RESERVED else 0
    for _ in range(_TRIES if low < size else 0):
        ip = str(ipaddress.ip_address(first + rng.randrange(low, size)))
        if ip not in taken:
            return ip
    for offset in [*range(low, size), *range(low)]:
        ip = str(ipaddress.ip_address(first + offset))
        if ip not in taken:
            return ip
    return ""


def _take_ip(call: Call, service: Obj, ip: str) -> Write:
    metadata = service["metadata"]
    address = {
        "metadata": {
            "name": ip,
            "uid": new_uid(call.context.host.rng),
            "creationTimestamp": format_time(call.context.now()),
            "labels": {
                "ipaddress.kubernetes.io/ip-family": family_of(ip),
                "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io",
            },
        },
        "spec": {
            "parentRef": {
                "group": "",
                "resource": "services",
                "namespace": metadata["namespace"],
                "name": metadata["name"],
            }
        },
    }
    return Write(storage_key(IP_ADDRESSES, "", ip), encode(address), 0)


def _free_ips(ips: Sequence[str]) -> list[Write]:
    return [Write(storage_key(IP_ADDRESSES, "", ip), None, ANY) for ip in ips]


# --- node ports ---------------------------------------------------------------------------------


def _allocate_ports(call: Call, service: Obj, before: list[int], writes: list[Write]) -> None:
    spec = service["spec"]
    ports = spec.get("ports") or []
    if spec.get("type") not in _WITH_PORTS:
        return
    wants = spec.get("type") == "NodePort" or spec.get("allocateLoadBalancerNodePorts", True)
    taken_now: set[int] = set()
    for i, port in enumerate(ports):
        if port.get("nodePort"):
            number = port["nodePort"]
            if number not in taken_now:
                _take_port(call, service, f"spec.ports[{i}].nodePort", number, before, writes)
            taken_now.add(number)
    # In a new Service, the protocols of one port share their node port.
    shared = {port["port"]: port["nodePort"] for port in ports if port.get("nodePort")}
    for port in ports:
        if wants and not port.get("nodePort"):
            if before or port["port"] not in shared:
                number = shared[port["port"]] = _pick_port(call, taken_now)
                taken_now.add(number)
                writes.append(_port_write(service, number))
            port["nodePort"] = shared[port["port"]]
    if spec.get("externalTrafficPolicy") == "Local" and spec.get("type") == "LoadBalancer":
        if not spec.get("healthCheckNodePort"):
            spec["healthCheckNodePort"] = _pick_port(call, taken_now)
            writes.append(_port_write(service, spec["healthCheckNodePort"]))
        else:
            number = spec["healthCheckNodePort"]
            _take_port(call, service, "spec.healthCheckNodePort", number, before, writes)


def _port_cache(call: Call) -> Any:
    return call.context.watch_cache.raw_cache("k8slite.internal", "nodeports").entries


def _take_port(
    call: Call, service: Obj, field: str, number: int, before: list[int], writes: list[Write]
) -> None:
    if number in before:
        return
    config = call.context.config
    problem: FieldError | None = None
    if not is_dry_run(call) and not config.node_port_first <= number <= config.node_port_last:
        problem = invalid_value(
            field,
            number,
            "provided port is not in the valid range. "
            f"The range of valid ports is {config.node_port_first}-{config.node_port_last}",
        )
    elif str(number) in _port_cache(call) or _port_write(service, number) in writes:
        problem = invalid_value(field, number, "provided port is already allocated")
    if problem is not None:
        raise invalid(KIND["services"], service["metadata"]["name"], [problem])
    writes.append(_port_write(service, number))


def _pick_port(call: Call, also_taken: set[int]) -> int:
    if is_dry_run(call):  # like kube-apiserver, shows a port that is not allocated
        return max(also_taken, default=_NOBODYS_PORT) + 1
    config = call.context.config
    rng = call.context.host.rng
    taken = _port_cache(call)
    ports = range(config.node_port_first, config.node_port_last + 1)
    # As in Kubernetes, the lowest ports are used last, so that manifests can safely name them.
    static = min(max(16, len(ports) // 32), 128) if len(ports) > 16 else 0
    dynamic = ports[static:]
    drawn = (rng.choice(dynamic) for _ in range(_TRIES))
    for port in itertools.chain(drawn, dynamic, ports[:static]):
        if str(port) not in taken and port not in also_taken:
            return port
    raise internal("failed to allocate a nodePort: range is full")


def _port_write(service: Obj, port: int) -> Write:
    metadata = service["metadata"]
    owner = f"{metadata['namespace']}/{metadata['name']}"
    value = orjson.dumps({"metadata": {"name": str(port)}, "service": owner})
    return Write(NODE_PORTS + str(port).encode(), value, 0)


def _free_ports(ports: Sequence[int]) -> list[Write]:
    return [Write(NODE_PORTS + str(port).encode(), None, ANY) for port in ports]
