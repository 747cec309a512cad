"""Tells network add-ons what they would learn from kubeadm."""

from __future__ import annotations

import json

from k8slite.api.kinds import CONFIG_MAPS
from k8slite.api.status import CONFLICT, ignoring
from k8slite.client.api import Api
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
    config_map = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "kubeadm-config", "namespace": "kube-system"},
        "data": {"ClusterConfiguration": "".join(f"{line}\n" for line in lines)},
    }
    with ignoring(CONFLICT):
        await api.create(CONFIG_MAPS, config_map)
