"""The fields of `kind.x-k8s.io/v1alpha4`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import attrs

from k8slite.cluster.settings.node_settings import NODE
from k8slite.cluster.settings.option_types import SCALAR, pairs
from k8slite.grammar.fields import (
    BOOLEAN,
    TEXT,
    Invalid,
    Type,
    choice,
    integer,
    list_of,
    matching,
    option,
    record,
)

API_VERSION: Final = "kind.x-k8s.io/v1alpha4"
NAME: Final = matching(
    r"[a-z0-9]([-.a-z0-9]{0,47}[a-z0-9])?",
    "a name of at most 49 lower-case letters, digits, inner dashes and dots",
)
_PORT: Final = integer(-1, 65535)
_TEXTS: Final = list_of(TEXT)


def unsupported(why: str, *path: str | int) -> Invalid:
    """The error for a setting that kind has, and that cannot be honoured."""
    return Invalid(f"not supported by k8slite: {why}", *path)


def _field(kind: Type, default: Any = "", key: str = "") -> Any:
    return option(kind, "kind needs it too", default, key=key)


def _record(cls: type) -> Type:
    """The type of a class of kind's format. As in Go, a field without a value has its default."""
    plain = record(cls)

    def read(value: Any) -> Any:
        if isinstance(value, Mapping):
            value = {key: each for key, each in value.items() if each not in (None, "")}
        return plain.read(value)

    return attrs.evolve(plain, read=read)


@attrs.frozen(kw_only=True)
class PortMapping:
    container_port: int = _field(integer(1, 65535), attrs.NOTHING)
    host_port: int = _field(_PORT, 0)
    listen_address: str = _field(TEXT)
    protocol: str = _field(matching("(?i:tcp|udp|sctp)", "TCP, UDP or SCTP"), "TCP")


@attrs.frozen(kw_only=True)
class Mount:
    host_path: str = _field(TEXT, attrs.NOTHING)
    container_path: str = _field(TEXT, attrs.NOTHING)
    read_only: bool = _field(BOOLEAN, False)
    # Both concern the node's container. Here no container stands between the machine and its pods.
    selinux_relabel: bool = _field(BOOLEAN, False)
    propagation: str = _field(choice("None", "HostToContainer", "Bidirectional"), "None")


@attrs.frozen(kw_only=True)
class JsonPatch:
    group: str = _field(TEXT)
    version: str = _field(TEXT)
    kind: str = _field(TEXT, attrs.NOTHING)
    patch: str = _field(TEXT)


_JSON_PATCHES: Final = list_of(_record(JsonPatch))


@attrs.frozen(kw_only=True)
class Node:
    role: str = _field(choice("control-plane", "worker"), "control-plane")
    image: str = _field(TEXT)
    labels: tuple[tuple[str, str], ...] = _field(
        Type(lambda value: NODE.read({"labels": value}).labels, {}), ()
    )
    extra_mounts: tuple[Mount, ...] = _field(list_of(_record(Mount), at_most=200), ())
    extra_port_mappings: tuple[PortMapping, ...] = _field(
        list_of(_record(PortMapping), at_most=2 * 65535), ()
    )
    kubeadm_config_patches: tuple[str, ...] = _field(_TEXTS, ())
    json_patches: tuple[JsonPatch, ...] = _field(_JSON_PATCHES, (), "kubeadmConfigPatchesJSON6902")


@attrs.frozen(kw_only=True)
class Networking:
    ip_family: str = _field(choice("ipv4", "ipv6", "dual"), "ipv4")
    api_server_port: int = _field(_PORT, 0)
    api_server_address: str = _field(TEXT, "127.0.0.1")
    pod_subnet: str = _field(TEXT)
    service_subnet: str = _field(TEXT)
    disable_default_cni: bool = _field(BOOLEAN, False, "disableDefaultCNI")
    kube_proxy_mode: str = _field(choice("iptables", "nftables", "ipvs", "none"))
    dns_search: tuple[str, ...] | None = _field(_TEXTS, None)


@attrs.frozen(kw_only=True)
class Cluster:
    api_version: str = _field(choice(API_VERSION), attrs.NOTHING)
    kind: str = _field(choice("Cluster"), attrs.NOTHING)
    name: str = _field(Type(lambda value: NAME.read(SCALAR.read(value)), {}))
    nodes: tuple[Node, ...] = _field(list_of(_record(Node)), ())
    networking: Networking = option(_record(Networking), "", Networking())
    feature_gates: tuple[tuple[str, bool], ...] = _field(pairs(TEXT, BOOLEAN), ())
    runtime_config: tuple[tuple[str, str], ...] = _field(pairs(TEXT, SCALAR), ())
    kubeadm_config_patches: tuple[str, ...] = _field(_TEXTS, ())
    json_patches: tuple[JsonPatch, ...] = _field(_JSON_PATCHES, (), "kubeadmConfigPatchesJSON6902")
    containerd_config_patches: tuple[str, ...] = _field(_TEXTS, ())
    containerd_json_patches: tuple[str, ...] = _field(_TEXTS, (), "containerdConfigPatchesJSON6902")


def read_cluster(data: Any) -> Cluster:
    """Read the data of a kind configuration. Raises Invalid."""
    cluster: Cluster = _record(Cluster).read(data)
    return cluster
