"""Completes the reboot of an isolated node whose host has gone down without a fault."""

from __future__ import annotations

import logging
from contextlib import ExitStack
from typing import Protocol

from k8slite.cluster.nodes.hosts import isolated_host_of
from k8slite.cluster.processes.protocol import PowerOff
from k8slite.cluster.processes.supervised import StartFailed, SupervisedProcess
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout

log = logging.getLogger(__name__)


class _Supervisor(Protocol):
    """The supervisor, as far as a reboot needs it."""

    layout: Layout
    spec: ClusterSpec
    children: dict[str, SupervisedProcess]

    async def job(self, request: PowerOff) -> None: ...


async def finish_reboot(supervisor: _Supervisor, child: SupervisedProcess) -> None:
    """Power off the node of a kubelet that is about to restart, if its host must boot again.

    That is the case when process 1 has died, or the node's mounts have changed.
    """
    spec, node = supervisor.spec, child.component.node
    if not (spec.isolated_nodes and child.component.role == "kubelet" and child.restarts):
        return
    host = isolated_host_of(spec, supervisor.layout, child.component.number)
    is_running = host.is_recorded_as_running() if spec.user_namespace else host.is_running()
    if is_running or not host.needs_cleanup():
        return
    # The proxy writes its rules again only when it starts.
    others = [
        c for c in supervisor.children.values() if c.component.node == node and c is not child
    ]
    with ExitStack() as held:
        for other in others:
            held.enter_context(other.held_dead())
            await other.end(graceful=False)
        try:
            await supervisor.job(PowerOff(node))
        except StartFailed as error:
            log.warning("node=%s keeps its network across the reboot: %s", node, error)
