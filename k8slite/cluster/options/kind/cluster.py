"""Translates a kind config file's nodes, ports, mounts and networking."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.api.helpers.host_paths import is_cni_directory, is_within
from k8slite.cluster.options.kind import containerd, kubeadm
from k8slite.cluster.options.kind.features import check_api
from k8slite.cluster.options.kind.format import (
    Cluster,
    Mount,
    Networking,
    Node,
    PortMapping,
    read_cluster,
    unsupported,
)
from k8slite.cluster.options.kind.plan import Plan
from k8slite.cluster.options.mistakes import Mistakes, read_past_mistakes
from k8slite.cluster.settings.address_ranges import DEFAULT_PODS, DEFAULT_SERVICES
from k8slite.cluster.settings.node_settings import NodeSettings
from k8slite.cluster.settings.ports import APISERVER, LOOPBACK, Port
from k8slite.grammar.fields import Invalid, at

DEFAULT_NAME: Final = "kind"
KUBERNETES: Final = "1.36"
API_PORT: Final = 6443
CONTROL_PLANE: Final = "node-role.kubernetes.io/control-plane"
NO_BALANCER: Final = "node.kubernetes.io/exclude-from-external-load-balancers"
IMAGE_CACHE: Final = "/var/lib/containerd"
OF_THE_NODE: Final = (
    "/etc/cni", "/etc/containerd/config.toml", "/etc/kubernetes/manifests", "/etc/ssl/certs",
    "/etc/systemd", "/opt/cni", "/usr/local/share/ca-certificates", "/var/lib/containerd",
    "/var/lib/etcd", "/var/local-path-provisioner",
)  # fmt: skip
"""Paths of a node that only the programs of kind's node image read, so a mount has no effect."""


def is_of_kind(data: Any) -> bool:
    return isinstance(data, Mapping) and str(data.get("apiVersion")).startswith("kind.")


def translate(data: Any, name: str = "") -> tuple[dict[str, Any], list[str]]:
    """Translate a kind config to `up` options (with any `name`) and notes. Raises Mistakes.

    Each node of kind is a node here. `name`: replaces the file's in the names of the nodes.
    """
    cluster, mistakes = read_past_mistakes(read_cluster, data)
    cluster = attrs.evolve(cluster, nodes=cluster.nodes or (Node(),))
    roles = [node.role for node in cluster.nodes]
    if "control-plane" not in roles:
        mistakes.append(Invalid("at least one must have the role control-plane", "nodes"))
        raise Mistakes(mistakes)
    plan = Plan([NodeSettings()] * len(roles), roles.index("control-plane"), refusals=mistakes)
    plan.options["control_planes"] = roles.count("control-plane")
    plan.notes += image_notes([node.image for node in cluster.nodes])
    _refuse_networking(cluster.networking, plan)
    with plan.checking("networking"):
        _networking(cluster.networking, plan)
    for index in range(len(roles)):
        with plan.checking("nodes", index):
            _node(cluster, index, name or cluster.name or DEFAULT_NAME, plan)
    _components(cluster, plan)
    if plan.refusals:
        raise Mistakes(plan.refusals)
    if plan.ignored:
        names = ", ".join(dict.fromkeys(plan.ignored))
        plan.notes.append(f"these only tune the programs in kind's nodes, and are ignored: {names}")
    for option, usual in (("pod_cidr", DEFAULT_PODS), ("service_cidr", DEFAULT_SERVICES)):
        if plan.options.get(option) in ("", usual[0]):  # then pods may also be processes
            del plan.options[option]
    named = {"name": cluster.name} if cluster.name else {}
    return {**named, **plan.options, "nodes": tuple(plan.nodes)}, [*dict.fromkeys(plan.notes)]


def image_notes(images: Sequence[str]) -> list[str]:
    """A note for each node image that is not simply kind's for our version of Kubernetes."""
    ours = rf"(docker\.io/)?kindest/node:v{re.escape(KUBERNETES)}\.\d+"
    names = dict.fromkeys(image.partition("@")[0] for image in images if image)
    return [
        f"the node image {name} is not used: nodes run k8slite, which is Kubernetes {KUBERNETES}"
        for name in names
        if not re.fullmatch(ours, name)
    ]


def _refuse_networking(wanted: Networking, plan: Plan) -> None:
    def refuse(field: str, why: str) -> None:
        plan.refusals.append(unsupported(why, "networking", field))

    if wanted.ip_family == "ipv6":
        refuse("ipFamily", "IPv6 needs IPv4 beside it; use `dual`")
    if wanted.dns_search is not None:
        refuse("dnsSearch", "pods get the search domains of this machine")


def _networking(wanted: Networking, plan: Plan) -> None:
    plan.options["pod_cidr"] = wanted.pod_subnet.replace(" ", "")
    plan.options["service_cidr"] = wanted.service_subnet.replace(" ", "")
    if wanted.ip_family == "dual":
        plan.options["ip_families"] = "ipv4,ipv6"
    if wanted.disable_default_cni:
        plan.options["disable_default_cni"] = True
    if wanted.kube_proxy_mode:
        plan.options["proxy"] = wanted.kube_proxy_mode
    with at("apiServerAddress"):
        address = _address(wanted.api_server_address)
        port = max(wanted.api_server_port, 0)
    if address != LOOPBACK:
        plan.add("publish", str(Port(port, 1, address, service=APISERVER)))
        plan.add("cert_sans", address)
    elif port:
        plan.options["port"] = port


def _address(text: str) -> str:
    """The IP address on which a port listens; loopback by default. Raises ValueError."""
    return LOOPBACK if text in ("", "localhost") else str(ipaddress.ip_address(text))


def _node(cluster: Cluster, index: int, prefix: str, plan: Plan) -> None:
    node = cluster.nodes[index]
    number = [each.role for each in cluster.nodes[: index + 1]].count(node.role)
    plan.change(index, name=f"{prefix}-{node.role}{number if number > 1 else ''}")
    if node.role == "control-plane":
        plan.change(index, labels={CONTROL_PLANE: ""})
        if len(cluster.nodes) > 1:
            plan.change(index, labels={NO_BALANCER: ""}, taints=[f"{CONTROL_PLANE}:NoSchedule"])
    plan.change(index, labels=dict(node.labels))
    for place, mount in enumerate(node.extra_mounts):
        if mount.container_path.rstrip("/") == IMAGE_CACHE:
            plan.ignored.append(f"the mount of {IMAGE_CACHE}")
            continue
        with plan.checking("nodes", index, "extraMounts", place):
            mounted = plan.nodes[index].to_json().get("mounts", [])
            plan.change(index, mounts=[*mounted, _mount(mount, cluster.networking)])
    ports: list[Port] = []
    for place, mapping in enumerate(node.extra_port_mappings):
        with plan.checking("nodes", index, "extraPortMappings", place):
            port = _port(mapping)
            if (node.role, port.target, port.protocol) != ("control-plane", API_PORT, "TCP"):
                _append(ports, port)
            elif not port.host or port.host != cluster.networking.api_server_port:
                plan.add("publish", str(port._replace(service=APISERVER)))
    plan.change(index, publish=[str(port) for port in ports])


def _mount(mount: Mount, networking: Networking) -> dict[str, Any]:
    is_read = networking.disable_default_cni and is_cni_directory(mount.container_path)
    if not is_read and is_within(mount.container_path, *OF_THE_NODE):
        why = f"only `hostPath` volumes see mounts, so nothing would read {mount.container_path}"
        raise unsupported(why, "containerPath")
    paths = {"hostPath": mount.host_path, "nodePath": mount.container_path}
    return {**paths, "readOnly": mount.read_only, "create": True}


def _port(mapping: PortMapping) -> Port:
    if mapping.protocol.upper() == "SCTP":
        raise unsupported("only TCP and UDP are published", "protocol")
    with at("listenAddress"):
        address = _address(mapping.listen_address)
    return Port(
        max(mapping.host_port, 0), mapping.container_port, address, mapping.protocol.upper()
    )


def _append(ports: list[Port], port: Port) -> None:
    """Add a port, or extend the last range by it: kind has no ranges, so files list thousands."""
    if ports and (last := ports[-1]).host:
        following = last._replace(
            host=last.host + last.size, target=last.target + last.size, size=1
        )
        if port == following:
            ports[-1] = last._replace(size=last.size + 1)
            return
    ports.append(port)


def _components(cluster: Cluster, plan: Plan) -> None:
    for gate, is_on in cluster.feature_gates:
        with plan.checking("featureGates", gate):
            plan.set_gate(gate, is_on)
    for api, wanted in cluster.runtime_config:
        with plan.checking("runtimeConfig", api):
            check_api(api, wanted)
    kubeadm.apply_patches(cluster, plan)
    for index, text in enumerate(cluster.containerd_config_patches):
        with plan.checking("containerdConfigPatches", index):
            containerd.apply_patch(text, plan, ("containerdConfigPatches", index))
    if cluster.containerd_json_patches:
        why = "use containerdConfigPatches"
        plan.refusals.append(unsupported(why, "containerdConfigPatchesJSON6902"))
