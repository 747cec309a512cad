"""Gives a kubelet the settings of its node: name, taints, capacity, mounts and mirrors."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

import attrs

from k8slite.cluster.nodes.machines import marks_of, provider_prefix
from k8slite.cluster.settings.spec import ClusterSpec

if TYPE_CHECKING:
    from k8slite.kubelet.config import KubeletConfig

CREDENTIALS: Final = "/var/lib/kubelet/config.json"


def configured(spec: ClusterSpec, number: int, config: KubeletConfig) -> KubeletConfig:
    """Return a copy of the kubelet configuration with this node's settings applied.

    Kubelets may not set all labels, so the cloud does. Until then a taint keeps pods away.
    """
    config = attrs.evolve(config, host_paths=host_paths_of(spec, number))
    if credentials := spec.on_machine(number, CREDENTIALS):
        config = attrs.evolve(config, docker_config=credentials, podman_auth=())
    settings = spec.settings_of(number)
    if settings is None:
        return config
    from k8slite.cloud.nodes import UNINITIALIZED
    from k8slite.kubelet.eviction_thresholds import Threshold

    name = spec.node_name(number)
    capacity = dict(settings.capacity)
    waiting = {"key": UNINITIALIZED, "value": "true", "effect": "NoSchedule"}
    hard = {each.signal: each for each in config.eviction}
    hard |= {signal: Threshold(signal, least) for signal, least in settings.eviction_hard}
    return attrs.evolve(
        config,
        node_name=name,
        provider_id=provider_prefix(spec) + name,
        taints=(*settings.api_taints, waiting) if marks_of(spec, number) else (),
        capacity={**(config.capacity or {}), **capacity},
        eviction=tuple(hard.values()),
    )


def host_paths_of(spec: ClusterSpec, number: int) -> tuple[tuple[str, str, bool], ...]:
    """Return the node's mounts for `KubeletConfig.host_paths`, the most specific first."""
    return tuple((m.target, m.host_path, m.read_only) for m in spec.mounts_of(number))


def prepare_files(spec: ClusterSpec, number: int, root: Path) -> None:
    """Create missing mounts, and make this process use the node's mirrors. Raises OSError."""
    from k8slite.kubelet.images import mirrors

    if settings := spec.settings_of(number):
        for mount in settings.mounts:
            if mount.create and not os.path.exists(mount.host_path):
                os.makedirs(mount.host_path, exist_ok=True)
    if mounted := spec.on_machine(number, mirrors.DIRECTORY):
        os.environ[mirrors.VARIABLE] = mounted
    if spec.registry_mirrors:
        use_cluster_mirrors(spec)


def use_cluster_mirrors(spec: ClusterSpec) -> None:
    """Make the pulls of this process and its children try `--registry-mirrors` first."""
    from k8slite.cluster.options.settling import mirrors_of
    from k8slite.kubelet.images.mirrors import set_cluster_mirrors

    set_cluster_mirrors(mirrors_of(spec))
