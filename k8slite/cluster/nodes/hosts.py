"""Chooses and boots the host of a node."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from k8slite.cluster.nodes.settings import host_paths_of
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from raftkv.base.nursery import open_background

if TYPE_CHECKING:
    from k8slite.kubelet.host.interface import NodeHost
    from k8slite.kubelet.host.isolated import IsolatedHost


def host_of(spec: ClusterSpec, layout: Layout, number: int) -> NodeHost:
    """Return the host of a node, without booting it."""
    from k8slite.kubelet.host.shared import SharedHost

    if spec.isolated_nodes:
        return isolated_host_of(spec, layout, number)
    return SharedHost(layout.node(spec.node_name(number)))


def isolated_host_of(spec: ClusterSpec, layout: Layout, number: int) -> IsolatedHost:
    from k8slite.kubelet.host.isolated import IsolatedHost

    name = spec.node_name(number)
    return IsolatedHost(layout.node(name), name, host_paths_of(spec, number), layout.volumes)


@asynccontextmanager
async def open_host(spec: ClusterSpec, layout: Layout, number: int) -> AsyncIterator[NodeHost]:
    """Boot the node's host unless it runs. It keeps running on exit, as pods do.

    Raises OSError if it cannot boot, or when it goes down.
    """
    if not spec.isolated_nodes:
        yield host_of(spec, layout, number)
        return
    from k8slite.kubelet.cleanup import cleanup

    host = isolated_host_of(spec, layout, number)
    if not host.is_running():
        if host.needs_cleanup():
            cleanup(host.root)
        host.boot()
    async with open_background() as nursery:
        nursery.start_soon(host.fail_when_down)
        yield host
