"""Tells network add-ons what they would learn from kubeadm."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterable

from k8slite.api.kinds import CONFIG_MAPS
from k8slite.api.status import CONFLICT, ignoring
from k8slite.client.api import Api
from k8slite.cluster.settings.endpoint import API_PORT
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec


async def publish_ranges(api: Api, spec: ClusterSpec, place: Place) -> None:
    """Create the ConfigMap `kubeadm-config`, unless it exists. Raises ApiError or ClientError.

    Without it, Calico gives pods addresses outside the range that the Service proxy expects.
    """
    lines = (  # add-ons search this YAML with regular expressions
        "apiVersion: kubeadm.k8s.io/v1beta4",
        "kind: ClusterConfiguration",
        f"clusterName: {json.dumps(spec.name)}",
        "networking:",
        "  dnsDomain: cluster.local",
        f"  podSubnet: {place.cluster_cidr}",
        f"  serviceSubnet: {place.service_cidr}",
    )
    await _create(api, "kube-system", "kubeadm-config", "ClusterConfiguration", lines)


async def publish_api_address(api: Api, spec: ClusterSpec, authority: bytes) -> None:
    """Create the ConfigMap `cluster-info`, if the API has an address that never changes.

    Add-ons that replace kube-proxy read it. Raises ApiError or ClientError.
    """
    names = (f"{spec.node_name(number)}:{API_PORT}" for number in spec.api_nodes)
    address = spec.endpoint or next(names, None)
    if address is None:
        return
    lines = (
        "apiVersion: v1",
        "kind: Config",
        "clusters:",
        '- name: ""',
        "  cluster:",
        f"    certificate-authority-data: {base64.b64encode(authority).decode()}",
        f"    server: https://{address}",
    )
    await _create(api, "kube-public", "cluster-info", "kubeconfig", lines)


async def _create(api: Api, namespace: str, name: str, key: str, lines: Iterable[str]) -> None:
    config_map = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": namespace},
        "data": {key: "".join(f"{line}\n" for line in lines)},
    }
    with ignoring(CONFLICT):
        await api.create(CONFIG_MAPS, config_map)
