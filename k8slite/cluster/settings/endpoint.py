"""The rules of `--control-plane-endpoint`: its address, and the nodes of the control planes (pure).

Control plane N runs on the node with the number 90 + N. Its address is therefore known before the
cluster exists, as a load balancer's configuration needs, and workers scale independently of it.

No process moves there: each API server opens one more socket inside its node's namespace, and the
resolver of targets treats both as one machine.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

import attrs

from k8slite.cluster.settings.address_ranges import (
    DEFAULT_PODS,
    DEFAULT_SERVICES,
    SPECIAL,
    check_ranges,
    pods_of_node,
)
from k8slite.cluster.settings.up_options import CONTROL_PLANES_MAX, UpOptions
from k8slite.network.addresses import control_plane_range
from raftkv.base.host import Address

if TYPE_CHECKING:
    from k8slite.cluster.settings.node_settings import NodeSettings

FLAG: Final = "--control-plane-endpoint"
API_PORT: Final = 6443
"""The port of an API server on its node, and the endpoint's default port."""
PLANE_NODES_AFTER: Final = 90
FIRST_NODE_ADDRESS: Final = 10
CONTROL_PLANE: Final = "node-role.kubernetes.io/control-plane"
NO_BALANCER: Final = "node.kubernetes.io/exclude-from-external-load-balancers"


def parse_endpoint(text: str) -> Address:
    """Read IP or IP:PORT. Raises ValueError."""
    if text.count(":") > 1:
        raise ValueError("IPv6 is not supported: give an IPv4 address, such as 10.89.0.100:6443")
    host, colon, port = text.partition(":")
    try:
        address = ipaddress.IPv4Address(host)
    except ValueError:
        raise ValueError(
            "must be an IPv4 address with an optional port, such as 10.89.0.100:6443; "
            "host names are not supported"
        ) from None
    if colon and not (port.isascii() and port.isdecimal() and 0 < int(port) <= 65535):
        raise ValueError("the port must be from 1 to 65535")
    if special := next((network for network in SPECIAL if address in network), None):
        raise ValueError(f"{special} is reserved: choose a private address, such as 10.89.0.100")
    return Address(host, int(port or API_PORT))


def subnet_of(endpoint: Address) -> ipaddress.IPv4Network:
    """Return the nodes' subnet, which must contain the endpoint so that ARP can move it."""
    return ipaddress.IPv4Network(f"{endpoint.host}/24", strict=False)


def check_endpoint(options: UpOptions, workers: Collection[int]) -> None:
    """Raise ValueError for options that cannot work with the endpoint, or without one."""
    text = options.control_plane_endpoint
    has_check = bool(options.apiserver_health_check)
    if not text:
        for flag in ("static_pods", "control_plane_files"):
            if getattr(options, flag):
                raise ValueError(f"--{flag.replace('_', '-')} needs {FLAG}")
        return
    conflicts = {
        "--upstream": (options.upstream, "the real programs run outside the nodes"),
        "--api-only": (options.api_only, "your program needs nodes to run on"),
        "--apiserver-health-check": (has_check, "your program replaces the built-in load balancer"),
    }
    for flag, (is_given, why) in conflicts.items():
        if is_given:
            raise ValueError(f"{FLAG} does not work with {flag}, because {why}: leave out one")
    if options.runtime not in ("oci", "cri"):
        raise ValueError(
            f"{FLAG} needs containers, and --runtime {options.runtime} has none: use --runtime oci"
        )
    if not options.isolated_nodes:
        raise ValueError(f"{FLAG} needs isolated nodes")
    if max(workers, default=0) > PLANE_NODES_AFTER:
        raise ValueError(f"--nodes {options.nodes}: with {FLAG}, at most {PLANE_NODES_AFTER}")
    ranges = options.node_cidr, options.pod_cidr, options.service_cidr
    last = PLANE_NODES_AFTER + CONTROL_PLANES_MAX
    check_ranges(*ranges, count=0, dual_stack=options.ip_families != "ipv4")
    try:
        pods_of_node(options.pod_cidr or DEFAULT_PODS[0], last)
    except IndexError:
        raise ValueError(
            f"--pod-cidr {options.pod_cidr}: with {FLAG}, it must be at least a /17"
        ) from None
    try:
        endpoint = parse_endpoint(text)
        _check_ranges(endpoint, options)
        _check_unused(endpoint, workers)
    except ValueError as error:
        raise ValueError(f"{FLAG} {text}: {error}") from None


def _check_ranges(endpoint: Address, options: UpOptions) -> None:
    subnet = subnet_of(endpoint)

    def overlaps(ranges: str) -> bool:
        return subnet.overlaps(ipaddress.IPv4Network(ranges.partition(",")[0], strict=False))

    if options.node_cidr and not overlaps(options.node_cidr):
        raise ValueError(f"it is not in --node-cidr {options.node_cidr}: leave out that flag")
    inner = options.pod_cidr or DEFAULT_PODS[0], options.service_cidr or DEFAULT_SERVICES[0]
    for ranges in filter(overlaps, inner):
        raise ValueError(f"pods or Services use {ranges}: choose an address outside that range")


def _check_unused(endpoint: Address, workers: Collection[int]) -> None:
    """Raise ValueError if something else in the nodes' subnet needs the endpoint's address."""
    subnet = subnet_of(endpoint)
    address = ipaddress.IPv4Address(endpoint.host)
    last = address.packed[-1]
    number = last - FIRST_NODE_ADDRESS
    if number in workers:
        owner = f"node {number}"
    elif 0 < number - PLANE_NODES_AFTER < 10 or address in control_plane_range(str(subnet)):
        owner = "a control plane"
    elif last in (0, 1, 2, 255):
        owner = "the nodes' network itself"
    else:
        return
    raise ValueError(f"{owner} needs this address: choose another, such as {subnet[100]}")


def pool_without(pool: str, endpoint: Address | None) -> str:
    """Return the built-in load balancer's address pool, halved if it contains the endpoint."""
    network = ipaddress.IPv4Network(pool)
    if endpoint is None or (address := ipaddress.IPv4Address(endpoint.host)) not in network:
        return pool
    return next(str(half) for half in network.subnets() if address not in half)


def plane_node_settings(plane: int, given: NodeSettings | None, *, alone: bool) -> NodeSettings:
    """Return the settings of a control plane's node: those of the config file, or kubeadm's.

    If the cluster has no workers, it is `alone`, and must accept all pods.
    """
    from k8slite.cluster.settings.node_settings import NodeSettings

    name = f"control-plane-{plane}"
    if given is not None:
        return attrs.evolve(given, name=given.name or name)
    if alone:
        return NodeSettings(name=name, labels=((CONTROL_PLANE, ""),))
    labels = (CONTROL_PLANE, ""), (NO_BALANCER, "")
    return NodeSettings(name=name, labels=labels, taints=(f"{CONTROL_PLANE}:NoSchedule",))
