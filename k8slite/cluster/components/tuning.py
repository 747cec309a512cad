"""Applies the cluster's timings to each component's configuration (pure).

Real and simulated clusters both use these functions, so that what holds in the simulation is what
`k8slite up` runs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeVar

from attrs import evolve

from k8slite.cluster.settings.timings import Timings

if TYPE_CHECKING:  # a process imports only its own component
    from k8slite.apiserver.config import ApiserverConfig
    from k8slite.client.client import ClientConfig
    from k8slite.cloud.service import CloudConfig
    from k8slite.controllers.manager import ControllerManagerConfig
    from k8slite.kubelet.config import KubeletTimings
    from k8slite.scheduler.scheduler import SchedulerConfig
    from raftkv.server import ServerConfig

Candidate = TypeVar("Candidate", "SchedulerConfig", "ControllerManagerConfig", "CloudConfig")

UPSTREAM_WRITE_SECONDS: Final = 34.0
HEARTBEAT_PATIENCE_SECONDS: Final = 15.0
OBSERVER_PING_SECONDS: Final = 1.0
CONSISTENT_READ: Final = "/api/v1/namespaces/default"


def member(config: ServerConfig, timings: Timings) -> ServerConfig:
    return evolve(
        config,
        tick_seconds=timings.raft_tick,
        election_ticks=timings.raft_election_ticks,
        heartbeat_ticks=timings.raft_heartbeat_ticks,
        connect_seconds=timings.store_connect,
        fast_elections=timings.protections.fast_elections,
    )


def apiserver(
    config: ApiserverConfig, timings: Timings, number: int = 1, *, is_restart: bool = False
) -> ApiserverConfig:
    """Tune the API server of control plane `number`. Its store lists the members in order."""
    from k8slite.apiserver.config import StoreConfig

    store = config.store
    if isinstance(store, StoreConfig):
        store = evolve(
            store,
            quiet_seconds=timings.store_quiet,
            idle_seconds=timings.store_idle,
            silence_seconds=timings.store_silence,
            connect_seconds=timings.store_connect,
        )
        if store.endpoints and not timings.protections.store_failover:
            store = evolve(store, local_member=store.endpoints[(number - 1) % len(store.endpoints)])
    if not timings.protections.store_failover:
        config = evolve(
            config,
            holds_requests=False,
            write_seconds=UPSTREAM_WRITE_SECONDS,
            store_seconds=2 * config.request_seconds,  # so the request times out first
        )
    return evolve(
        config,
        store=store,
        http2=timings.http2,
        start_seconds=timings.apiserver_start if is_restart else 0.0,
        establish_seconds=timings.crd_establish,
        prompt_endpoints=timings.protections.shared_endpoint,
        store_check_seconds=timings.store_check,
        store_outage_seconds=timings.store_outage,
        bookmark_seconds=timings.bookmark,
        lease_renew_seconds=timings.endpoint_renew,
        endpoint_seconds=timings.endpoint,
        toleration_seconds=timings.toleration,
    )


def client(config: ClientConfig, timings: Timings) -> ClientConfig:
    return evolve(
        config,
        patience_seconds=timings.request_patience,
        silence_seconds=timings.watch_silence,
        ping_seconds=timings.ping,
        connect_seconds=timings.apiserver_connect,
        ordered=True,
    )


def kubelet_client(config: ClientConfig, timings: Timings) -> ClientConfig:
    """Shorten a kubelet's patience, so that it leaves an API server that has lost the store.

    Kubernetes' kubelet closes its connections when heartbeats time out, and its load balancer then
    gives it a server that is ready.
    """
    if timings.protections.shared_endpoint:
        return config
    return evolve(config, patience_seconds=HEARTBEAT_PATIENCE_SECONDS)


def observer(config: ClientConfig, timings: Timings) -> ClientConfig:
    """Tune a client of k8slite's own tools, which must see the cluster during a fault.

    If nobody takes a server that has lost the store out of rotation, the client leaves it itself.
    """
    config = client(config, timings)
    if timings.protections.shared_endpoint:
        return config
    return evolve(config, ping_seconds=OBSERVER_PING_SECONDS, ping_path=CONSISTENT_READ)


def candidate(config: Candidate, timings: Timings, *, is_restart: bool = False) -> Candidate:
    """The configuration of a component that elects a leader. Its own API server comes first."""
    if not timings.protections.any_apiserver:
        local = evolve(config.client, endpoints=config.client.endpoints[:1], spare_endpoints=())
        config = evolve(config, client=local)
    # The start of a stopped cluster is no fault, and so waits for no Lease.
    config = evolve(config, resumes_lease=timings.prompt_handover or not is_restart)
    lease, renew, retry = timings.election
    return evolve(config, lease_seconds=lease, renew_seconds=renew, retry_seconds=retry)


def cloud(config: CloudConfig, timings: Timings, *, is_restart: bool = False) -> CloudConfig:
    config = evolve(config, releases_lease=timings.prompt_handover)
    return candidate(config, timings, is_restart=is_restart)


def controller_manager(
    config: ControllerManagerConfig, timings: Timings, *, is_restart: bool = False
) -> ControllerManagerConfig:
    controllers = evolve(
        config.timings,
        node_monitor_period=timings.node_monitor,
        node_monitor_grace=timings.node_grace,
        node_startup_grace=timings.node_startup_grace,
        pod_rate=timings.pod_rate,
        workload_retry_max=timings.workload_retry_max,
    )
    config = evolve(
        config,
        timings=controllers,
        zonal_volumes=not timings.protections.portable_volumes,
        releases_lease=timings.prompt_handover,
    )
    return candidate(config, timings, is_restart=is_restart)


def kubelet(own: KubeletTimings, timings: Timings) -> KubeletTimings:
    return evolve(
        own,
        node_status=timings.node_status,
        lease=timings.node_lease_renew,
        lease_duration=timings.node_lease,
        stats=timings.node_stats,
        eviction=timings.node_stats,
        pressure_transition=timings.node_pressure,
        on_beat=True,
        container_poll=timings.container_poll,
        probes_wait_for_tick=not timings.protections.instant_restarts,
    )
