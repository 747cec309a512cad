"""Bundles the components that an API server's handlers and request pipeline use."""

from __future__ import annotations

from attrs import define, field

from k8slite.apiserver.admission_plugins import Plugins
from k8slite.apiserver.audit.log import AuditLog
from k8slite.apiserver.availability import Availability
from k8slite.apiserver.flow.control import FlowControl
from k8slite.apiserver.outbound.aggregated import Remotes
from k8slite.apiserver.registry.virtual.kubelet_stats import Summaries
from k8slite.apiserver.request.call import AdmissionPlugins, Context, KubeletStats
from raftkv.base.host import Address


@define(eq=False)
class Core(Context):
    """The parts of a running server."""

    flow: FlowControl
    remotes: Remotes
    availability: Availability
    plugins: AdmissionPlugins = field(factory=Plugins)
    summaries: KubeletStats = field(kw_only=True, factory=Summaries)
    audit: AuditLog | None = None
    addresses: tuple[Address, ...] = ()
    ready: dict[str, bool] = field(factory=dict)
    started_at: float = 0.0
    """Wall-clock time in seconds since 1970."""
    leaving: bool = False
    """Whether the server is shutting down; it still answers."""
