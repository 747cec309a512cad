"""Opens the component for each role, in a forked process.

`load` imports the modules of a role, in the zygote. Otherwise they are only imported when the
component is opened.
"""

from __future__ import annotations

import functools
import importlib
import logging
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

from k8slite.cluster import control_plane
from k8slite.cluster.components.context import Context, Running
from k8slite.cluster.distribution import Opener
from k8slite.cluster.identity.key_exchange import allowed_groups
from k8slite.cluster.nodes import kubelet, network, system_pods
from k8slite.cluster.state import config_files
from raftkv.errors import KvError

log = logging.getLogger(__name__)

EXPECTED: Final = (KvError, OSError, ssl.SSLError, ValueError)
"""Errors that are no bugs, such as a broken disk, a taken port or a damaged file."""

MODULES: Final[Mapping[str, tuple[str, ...]]] = {
    "raftkv": (
        "raftkv.server",
        "k8slite.cluster.store.etcd_port",
        "k8slite.cluster.store.joining",
        "k8slite.cluster.store.relay",
        "raftkv.base.linux.timeslice",
    ),
    "apiserver": (
        "k8slite.apiserver.server",
        "k8slite.apiserver.store.raftkv",
        "k8slite.apiserver.auth.token_file",
        "k8slite.apiserver.watchdog",
        "k8slite.cluster.store.etcd",
        "k8slite.cluster.health.probe",
        "k8slite.cluster.egress.webhooks",
    ),
    "etcd": ("k8slite.cluster.store.etcd", "k8slite.apiserver.store.etcd.store"),
    "scheduler": ("k8slite.scheduler.scheduler",),
    "controller-manager": (
        "k8slite.controllers.manager",
        "k8slite.cloud.service",
        "k8slite.cloud.volumes",
    ),
    "kubelet": (
        "k8slite.kubelet.kubelet",
        "k8slite.kubelet.runtime.choose",
        "k8slite.kubelet.network",
        "k8slite.kubelet.host.isolated",
        "k8slite.kubelet.host.shared",
        "k8slite.kubelet.cleanup",
        "k8slite.kubelet.images.store",
        "k8slite.kubelet.drivers",
        "k8slite.kubelet.devices.manager",
        "k8slite.kubelet.devices.nvidia",
        "k8slite.kubelet.devices.pod_resources",
        "encodings.utf_8_sig",
    ),
    "fleet": ("k8slite.kubelet.fleet",),
    "proxy": (
        "k8slite.proxy.proxy",
        "k8slite.proxy.command",
        "k8slite.proxy.conntrack",
        "k8slite.proxy.healthz",
        "k8slite.proxy.node_port_health",
        "k8slite.proxy.status_server",
        "k8slite.proxy.modes.iptables.writer",
        "k8slite.proxy.modes.userspace.writer",
        "k8slite.network.policy.enforcer",
        "k8slite.network.policy.gate",
        "k8slite.dns.dns",
    ),
    "network": (
        "k8slite.network.topology",
        "k8slite.network.announce",
        "k8slite.network.host_ports",
        "k8slite.network.pods",
        "k8slite.network.routes",
    ),
}
"""The modules that the zygote imports for each role. A later import costs each process 1 MB."""


def load(role: str) -> None:
    """Import the modules of a role."""
    _warm_up()
    for module in MODULES.get(role, ()):
        importlib.import_module(module)


@functools.cache
def _warm_up() -> None:
    """Run common initialization before forking, so that all components share its memory."""
    importlib.import_module("encodings.idna")
    logging.getLogger().setLevel(logging.INFO)
    for protocol in (ssl.PROTOCOL_TLS_CLIENT, ssl.PROTOCOL_TLS_SERVER):
        ssl.SSLContext(protocol)  # OpenSSL builds its tables of algorithms, 3 MB
    allowed_groups()


OPENERS: Final[dict[str, Opener]] = {
    "raftkv": control_plane.open_raftkv,
    "apiserver": control_plane.open_apiserver,
    "scheduler": control_plane.open_scheduler,
    "controller-manager": control_plane.open_controller_manager,
    "kubelet": kubelet.open_kubelet,
    "fleet": kubelet.open_fake_nodes,
    "proxy": network.open_proxy,
}


@asynccontextmanager
async def open_component(context: Context, opener: Opener | None = None) -> AsyncIterator[Running]:
    opener = opener or OPENERS[context.component.role]
    async with AsyncExitStack() as stack:
        with config_files.recording(context.layout, context.spec, context.component):
            running = await stack.enter_async_context(opener(context))
        try:
            system_pods.announce_pod(context.layout, context.spec, context.component, context.place)
        except OSError as error:  # the component works without a pod
            log.warning("component=%s has no pod: %s", context.component.name, error)
        yield running
