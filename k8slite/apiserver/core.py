"""The parts of an API server that its handlers share."""

from __future__ import annotations

from attrs import define, field

from k8slite.api.kinds import Kind
from k8slite.apiserver.admission.plugins import Plugins
from k8slite.apiserver.aggregation.remotes import Remotes
from k8slite.apiserver.audit.log import AuditLog
from k8slite.apiserver.auth.authenticate import Authenticator
from k8slite.apiserver.auth.authorize import Authorizer
from k8slite.apiserver.auth.jwt import Signer
from k8slite.apiserver.availability import Availability
from k8slite.apiserver.config import ApiserverConfig
from k8slite.apiserver.flow.control import FlowControl
from k8slite.apiserver.http.connection_tracker import ConnectionTracker
from k8slite.apiserver.kind_table import KindTable
from k8slite.apiserver.objects import storage_key, storage_kind
from k8slite.apiserver.observability.metrics import Metrics
from k8slite.apiserver.outbound.backends import Backends
from k8slite.apiserver.outbound.kubelet_stats import Summaries
from k8slite.apiserver.store.base import Store
from k8slite.apiserver.store.encrypted import EncryptedStore
from k8slite.apiserver.watching.cache import Entry
from k8slite.apiserver.watching.watch_cache import WatchCache
from raftkv.base.host import Address, Host

__all__ = ["Core"]


@define(eq=False)
class Core:
    """The parts of a running server."""

    config: ApiserverConfig
    host: Host
    store: Store
    mirror: WatchCache
    kinds: KindTable
    authenticator: Authenticator
    authorizer: Authorizer
    signer: Signer | None
    backends: Backends
    crowd: ConnectionTracker
    flow: FlowControl
    remotes: Remotes
    availability: Availability
    plugins: Plugins = field(factory=Plugins)
    """Admission plugins."""
    audit: AuditLog | None = None
    encrypted: EncryptedStore | None = None
    """The store, if values are encrypted."""
    metrics: Metrics = field(factory=Metrics)
    summaries: Summaries = field(factory=Summaries)
    addresses: tuple[Address, ...] = ()
    ready: dict[str, bool] = field(factory=dict)
    started_at: float = 0.0
    """Wall-clock time in seconds since 1970."""
    leaving: bool = False
    """Whether the server is shutting down; it still answers."""

    def is_stale(self, kind: Kind, entry: Entry) -> bool:
        """Whether the entry is encrypted with another key or provider than new writes."""
        if self.encrypted is None:
            return False
        key = storage_key(storage_kind(kind), entry.namespace, entry.name)
        return self.encrypted.is_stale(key)

    def now(self) -> float:
        """Wall-clock time in seconds since 1970."""
        return self.host.now()
