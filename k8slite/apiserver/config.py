"""The configuration of an API server: plain values, picklable except for the TLS contexts."""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from typing import NamedTuple

from attrs import field, frozen

from raftkv.base.host import Address, Tls

REQUEST_SECONDS = 60.0
COMPACT_SECONDS = 300.0
MEGABYTE = 1024 * 1024


@frozen
class Rotation:
    """Audit log rotation limits. 0 means no limit, except for the size, where it means 100 MB."""

    age_days: int = 0
    backups: int = 0
    size_megabytes: int = 0

    @property
    def bytes_max(self) -> int:
        return (self.size_megabytes or 100) * MEGABYTE


NO_LIMITS = Rotation()


class StaticToken(NamedTuple):
    """A bearer token and its user, like a line of kube-apiserver's token file."""

    token: str
    user: str
    uid: str = ""
    groups: tuple[str, ...] = ()


@frozen
class StoreConfig:
    """The addresses of the raftkv members. Without any, objects are kept in memory."""

    endpoints: tuple[Address, ...] = ()
    tls: Tls | None = None
    quiet_seconds: float = 1.0
    silence_seconds: float = 6.0
    connect_seconds: float = 5.0
    idle_seconds: float = 0.0
    """For these four, see `raftkv.client.open_client`."""
    local_member: Address | None = None
    """If set, the server depends on this member alone (`raftkv.client.local_member`)."""


@frozen
class EtcdConfig:
    """An etcd cluster as the store. `prefix` is kube-apiserver's --etcd-prefix.

    The TLS context must offer the protocol `h2`: see `raftkv.base.grpc.tls`.
    """

    endpoints: tuple[Address, ...]
    tls: ssl.SSLContext | None = None
    prefix: str = "/registry"


@frozen
class ApiserverConfig:
    """The configuration of one API server. Several servers can share a store.

    `identity` names this server. It must be unique among running servers and the same after a
    restart. Times are in seconds; port ranges include both ends.
    """

    listen: tuple[Address, ...] = (Address("127.0.0.1", 0),)
    store: StoreConfig | EtcdConfig = StoreConfig()
    identity: str = "apiserver-1"
    encryption_config: str = ""
    """Path of an EncryptionConfiguration; empty: nothing is encrypted."""

    # authentication and authorization
    tls: ssl.SSLContext | None = None
    tokens: tuple[StaticToken, ...] = ()
    anonymous: bool = True
    authorization: bool = True
    authentication_config: str = ""
    """Path of an AuthenticationConfiguration: OpenID Connect and anonymous access."""
    authorization_config: str = ""
    """Path of an AuthorizationConfiguration: the authorizers, in order."""
    token_webhook: str = ""
    """Path of a kubeconfig for a webhook that authenticates tokens."""
    local_webhooks: str = ""
    """A directory that names processes which serve webhooks: see `outbound.local_webhooks`."""
    egress_guard: Callable[[Address], Awaitable[list[Address]]] | None = None
    """Returns the addresses at which a backend may be called. Raises PermissionError if none."""
    request_header_names: tuple[str, ...] = ("front-proxy-client",)
    """Common names allowed in client certificates of `proxy_client_ca`; empty: all."""
    service_account_private_key: bytes = b""
    service_account_public_keys: tuple[bytes, ...] = ()
    service_account_issuer: str = "https://kubernetes.default.svc"

    features: frozenset[str] = frozenset()
    """The enabled feature gates (`features.py`)."""

    # admission
    enabled_plugins: tuple[str, ...] = ()
    disabled_plugins: tuple[str, ...] = ()
    """Admission plugins to enable or disable beyond the defaults, by kube-apiserver's names."""
    admission_config: str = ""
    """Path of an AdmissionConfiguration."""

    # audit
    audit_policy: str = ""
    """Path of an audit Policy; empty: no audit log."""
    audit_log: str = "-"
    """Path of the audit log (lines of JSON); "-": standard output."""
    audit_rotation: Rotation = NO_LIMITS

    # network
    http2: bool = field(default=False, kw_only=True)
    """Also serve HTTP/2: by ALPN, or without TLS to clients that begin with its preface."""
    shared: tuple[Address, ...] = ()
    """The addresses of `listen` on which other servers accept connections too."""
    advertise_address: str = ""
    advertise_port: int = 0
    expected_addresses: Callable[[], Sequence[str]] = field(default=tuple, kw_only=True)
    """Lists the advertised addresses of all servers. Those that are down stay in the endpoints of
    `kubernetes` as not ready, so that Prometheus reports them instead of forgetting them."""
    service_cidr: str = "10.96.0.0/16"
    """The range of cluster IPs, or two of different families, separated by a comma."""
    node_port_first: int = 30000
    node_port_last: int = 32767
    allow_loopback_endpoints: bool = False
    kubelet_tls: ssl.SSLContext | None = None
    proxy_client: tuple[str, str] | None = None
    """Paths of the client certificate and key for aggregated API servers."""
    proxy_client_ca: bytes = b""
    """The CA (PEM) of that certificate, published for aggregated API servers."""
    client_ca: bytes = b""
    """The CA (PEM) of users' certificates, published for aggregated API servers."""

    # timings
    store_seconds: float = 10.0
    store_check_seconds: float = 0.0
    """How often the server checks that the store answers (`availability.py`); 0: never."""
    store_outage_seconds: float = 10.0
    """After this long without an answer, requests that need the store fail without waiting."""
    request_seconds: float = REQUEST_SECONDS
    write_seconds: float = field(default=inf, kw_only=True)
    """A shorter request timeout for writes to a single object."""
    holds_requests: bool = field(default=True, kw_only=True)
    """Whether requests are held back or refused while the store is silent (`availability.py`)."""
    start_seconds: float = field(default=0.0, kw_only=True)
    """The least time for which connections wait at a restart, as kube-apiserver starts slowly."""
    prompt_endpoints: bool = field(default=True, kw_only=True)
    """Whether `kubernetes` loses an expired endpoint at once, or only when a Lease is renewed."""
    establish_seconds: float = field(default=0.0, kw_only=True)
    """The least time from the creation of a CRD until it is established and served."""
    watch_seconds_min: float = 1800.0
    bookmark_seconds: float = 60.0
    shutdown_delay_seconds: float = 0.0
    """How long a stopping server keeps serving after /readyz has begun to fail."""
    drain_seconds: float = 2.0
    """How long running requests may take after that."""
    lease_renew_seconds: float = 10.0
    lease_seconds: int = 3600
    endpoint_seconds: float = 15.0
    compact_seconds: float = COMPACT_SECONDS
    """How long the store's history is kept; 0: the API server does not compact it."""
    event_seconds: float = 3600.0
    toleration_seconds: int = 300
    """The default for how long pods stay on a node that is not ready or unreachable."""

    # limits
    connections_max: int = 4_096
    requests_max: int = 200
    """Concurrent requests, shared by the priority levels. Those of system:masters do not count."""
    body_bytes_max: int = 3 * 1024 * 1024
    watch_queue_events_max: int = 20_000
    watch_history_events: int = 4_096

    bootstrap: bool = True
    track_field_owners: bool = True
    """Maintain metadata.managedFields. Without it, server-side apply finds no conflicts."""
    network_policy_refusal: str = ""
    network_policy_warning: str = ""
    """What the creator of a NetworkPolicy is told if the nodes would not enforce it."""
    nodes_share_files: bool = field(default=False, kw_only=True)
    """Whether to warn of writable `hostPath` volumes in system directories of this machine."""
    mapped_host_paths: tuple[str, ...] = field(default=(), kw_only=True)
    """The paths that are exempt from that warning, since the user has mapped them."""

    @property
    def service_cidrs(self) -> list[str]:
        """The ranges of cluster IPs, one per family. Services use the first by default."""
        return [each.strip() for each in self.service_cidr.split(",")]
