"""The controller manager: one elected leader among several replicas runs all controllers.

Informers exist only on the leader. So a standby needs little memory, and a new leader starts with a
fresh list.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager

import trio
from attrs import evolve, field, frozen

from k8slite.client.api import Api
from k8slite.client.build_info import export_build_info
from k8slite.client.client import ClientConfig, open_client
from k8slite.client.handler_errors import HandlerErrors
from k8slite.client.informer import open_informers
from k8slite.client.leader import LeaderElectionConfig, LeaderState, run_leader_elected
from k8slite.client.metrics import Metrics, open_metrics_server
from k8slite.client.rest_metrics import export_leadership
from k8slite.controllers.context import KUBERNETES_TIMINGS, Context, ControllerTimings, Signing
from k8slite.controllers.table import CONTROLLERS, selected
from k8slite.controllers.volume_provider import VolumeProvider
from raftkv.base.host import Address, Host
from raftkv.base.nursery import open_background


@frozen(kw_only=True)
class ControllerManagerConfig:
    """The configuration of the controller manager.

    `identity` must be unique for each process. `controllers` is a selection as in
    `--controllers`, such as ("*", "-cronjob-controller"); () means ("*",).
    """

    client: ClientConfig
    identity: str
    root_ca: str = ""
    timings: ControllerTimings = KUBERNETES_TIMINGS
    lease: str = "kube-controller-manager"
    lease_seconds: float = 15.0
    renew_seconds: float = 10.0
    retry_seconds: float = 2.0
    resumes_lease: bool = True
    releases_lease: bool = True
    """For these two, see `LeaderElectionConfig`."""
    leader_elect: bool = True
    controllers: tuple[str, ...] = ()
    workers: Mapping[str, int] = field(factory=dict)
    """The number of workers by controller, where it differs from the table."""
    metrics: Address | None = None
    """The address of the metrics endpoint."""
    signing: Signing | None = None
    """The CA for CertificateSigningRequests. Without it, they are not signed."""
    volumes: VolumeProvider | None = None
    """The volumes of the cloud. Without it, none are provisioned."""
    zonal_volumes: bool = False
    """Whether the volumes of the default storage class stay in their zone."""

    def __attrs_post_init__(self) -> None:
        selected(self.controllers)
        unknown = [name for name in self.workers if name not in CONTROLLERS]
        if unknown or any(count < 1 for count in self.workers.values()):
            raise ValueError(f"workers: {dict(self.workers)}: known controllers, at least 1 each")


class ControllerManager:
    """A running replica."""

    def __init__(self) -> None:
        self.leader = LeaderState()
        self.metrics = Metrics()
        export_build_info(self.metrics)
        self.metrics_address: Address | None = None

    @property
    def leading(self) -> bool:
        return self.leader.leading


@asynccontextmanager
async def open_controller_manager(
    config: ControllerManagerConfig, host: Host
) -> AsyncIterator[ControllerManager]:
    """Run a replica that takes part in the election."""
    manager = ControllerManager()
    async with AsyncExitStack() as stack:
        if config.metrics is not None:
            server = open_metrics_server(host, config.metrics, manager.metrics)
            manager.metrics_address = await stack.enter_async_context(server)
        client = await stack.enter_async_context(open_client(config.client, host))
        manager.metrics.include(client.metrics)
        nursery = await stack.enter_async_context(open_background())
        nursery.start_soon(run_replica, client, config, host, manager.leader, manager.metrics)
        yield manager


async def run_replica(
    api: Api,
    config: ControllerManagerConfig,
    host: Host,
    state: LeaderState,
    metrics: Metrics | None = None,
) -> None:
    """Take part in the election, run the controllers while leading, and repeat until cancelled."""

    if not config.leader_elect:
        state.leading = True
        await run_controllers(api, config, host, metrics)
        return

    async def lead(fenced: Api) -> None:
        await run_controllers(fenced, config, host, metrics)

    election = LeaderElectionConfig(
        name=config.lease,
        identity=config.identity,
        lease_seconds=config.lease_seconds,
        renew_seconds=config.renew_seconds,
        retry_seconds=config.retry_seconds,
        resumes=config.resumes_lease,
        releases=config.releases_lease,
    )
    if metrics is not None:
        export_leadership(metrics, election.name, lambda: state.leading)
    while True:
        await run_leader_elected(api, host, election, lead, state)


async def run_controllers(
    api: Api, config: ControllerManagerConfig, host: Host, metrics: Metrics | None = None
) -> None:
    """Run the configured controllers until cancelled, with one informer per kind."""
    async with open_informers(api, host) as informers, trio.open_nursery() as nursery:
        context = Context(
            api,
            host,
            informers,
            nursery,
            config.timings,
            root_ca=config.root_ca,
            signing=config.signing,
            volumes=config.volumes,
            zonal_volumes=config.zonal_volumes,
            metrics=metrics or Metrics(),
        )
        informers.errors = HandlerErrors(nursery, context.errors.show)
        for name in selected(config.controllers):
            entry = CONTROLLERS[name]
            workers = config.workers.get(name, entry.workers)
            nursery.start_soon(entry.run, evolve(context, workers=workers), name=name)
