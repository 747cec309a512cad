"""The service controller of the cloud controller manager: load balancers for Services.

After a change of a Service all addresses are computed again, and Services with another status or
finalizer are updated. Addresses are stored only in the Services' status, so a restart changes
nothing. Updates contain the resourceVersion. One replica is the leader; the Lease is
`cloud-controller-manager`.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import attrs
import trio

from k8slite.api.kinds import NODES, SERVICES
from k8slite.api.meta import Obj, key
from k8slite.api.status import ApiError
from k8slite.client.api import Api
from k8slite.client.client import ClientConfig, open_client
from k8slite.client.errors import ClientError
from k8slite.client.events import EventRecorder, open_event_recorder
from k8slite.client.informer import Informer, open_informer
from k8slite.client.item_errors import ItemErrors, uncontained
from k8slite.client.leader import LeaderElectionConfig, LeaderState, run_leader_elected
from k8slite.client.metrics import Metrics
from k8slite.cloud.machines import MachineProvider, RouteProvider
from k8slite.cloud.nodes import NodeController
from k8slite.cloud.provider import BalancerProvider, addresses_of, is_balanced
from raftkv.base.host import Host
from raftkv.base.nursery import open_background

log = logging.getLogger(__name__)

FINALIZER: Final = "service.kubernetes.io/load-balancer-cleanup"
NAME: Final = "service-controller"
RETRY_SECONDS: Final = 5.0
LEASE: Final = "cloud-controller-manager"
MANAGER: Final = "cloud-controller-manager"
"""The field manager that API servers derive from our user agent."""


@attrs.frozen(kw_only=True)
class CloudConfig:
    """The cloud controller's configuration. `identity` must be unique to each process."""

    client: ClientConfig
    identity: str
    lease_seconds: float = 15.0
    renew_seconds: float = 10.0
    retry_seconds: float = 2.0
    resumes_lease: bool = True
    releases_lease: bool = True
    """For these two, see `LeaderElectionConfig`."""


def planned(service: Obj, address: str | None) -> tuple[Obj | None, Obj | None]:
    """Return the updates for a service with this address (None: no load balancer): the object with
    the new finalizers, and the object with the new status; each None if nothing changes.

    Pure.
    """
    metadata = service["metadata"]
    finalizers = list(metadata.get("finalizers") or ())
    wants = is_balanced(service)
    marked: Obj | None = None
    if wants and FINALIZER not in finalizers:
        marked = {**service, "metadata": {**metadata, "finalizers": [*finalizers, FINALIZER]}}
    elif not wants and FINALIZER in finalizers:
        rest = [each for each in finalizers if each != FINALIZER]
        marked = {**service, "metadata": {**metadata, "finalizers": rest}}
    foreign = service["spec"].get("type") == "LoadBalancer" and service["spec"].get(
        "loadBalancerClass"
    )
    shown = addresses_of(service)
    wanted = [address] if address else []
    if foreign or shown == wanted:
        return marked, None
    balancer = {"ingress": [{"ip": address, "ipMode": "VIP"}]} if address else {}
    return marked, {
        **service,
        "status": {**(service.get("status") or {}), "loadBalancer": balancer},
    }


def _balanced_index(service: Obj) -> list[str]:
    """Index the Services that need a load balancer, or still have a trace of one."""
    return [""] if is_balanced(service) or any(planned(service, None)) else []


class ServiceController:
    """Assigns load balancer addresses to Services."""

    def __init__(
        self,
        api: Api,
        provider: BalancerProvider,
        services: Informer,
        events: EventRecorder,
        errors: ItemErrors | None = None,
    ) -> None:
        self._contained = errors.contained if errors else uncontained
        self._api = api
        self._provider = provider
        self._services = services
        self._events = events
        self._dirty = trio.Event()
        services.add_index("balanced", _balanced_index)
        services.add_handler(self._changed)

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        self._dirty.set()

    async def run(self) -> None:
        """Reconcile the load balancers of Services until cancelled."""
        await self._services.wait_synced()
        while True:
            self._dirty = trio.Event()
            is_done = False
            with self._contained(NAME, None):
                is_done = await self._look()
            if is_done:
                await self._dirty.wait()
            else:
                with trio.move_on_after(RETRY_SECONDS):
                    await self._dirty.wait()

    async def _look(self) -> bool:
        """Reconcile the load balancers of all Services, and return whether all succeeded."""
        services = sorted(self._services.by_index("balanced", ""), key=key)
        placed = self._provider.place(services)
        done = 0
        for service in services:
            with self._contained(NAME, service):
                try:
                    done += await self._ensure(service, placed.get(key(service)))
                except (ApiError, ClientError) as error:
                    log.info("retry service=%s error=%s", key(service), error)
        return done == len(services)

    async def _is_served_by_another(self, service: Obj) -> bool:
        """Whether another controller, such as MetalLB, has given the Service its address.

        An address outside the pool does not prove that, since the pool moves with --node-cidr.
        """
        if not addresses_of(service):
            return False
        metadata = service["metadata"]
        # Informers drop managedFields.
        stored = await self._api.get(SERVICES, metadata["name"], metadata["namespace"])
        managers = {
            entry.get("manager")
            for entry in stored["metadata"].get("managedFields") or ()
            if "f:ingress"
            in entry.get("fieldsV1", {}).get("f:status", {}).get("f:loadBalancer", {})
        }
        return bool(managers) and MANAGER not in managers

    async def _ensure(self, service: Obj, address: str | None) -> bool:
        marked, shown = planned(service, address)
        if shown is not None and await self._is_served_by_another(service):
            if marked is not None and not is_balanced(service):
                await self._api.update(SERVICES, marked)
            return True
        if is_balanced(service) and address is None and not addresses_of(service):
            self._events.event(
                service,
                "Warning",
                "SyncLoadBalancerFailed",
                "Error syncing load balancer: no address can be had: the one that was asked for is "
                "taken or not in the pool, the pool is used up, or the service has no IPv4",
            )
            return True
        if shown is not None and is_balanced(service):
            self._events.event(service, "Normal", "EnsuringLoadBalancer", "Ensuring load balancer")
        if shown is not None:
            answer = await self._api.update(SERVICES, shown, subresource="status")
            if marked is not None:
                version = answer["metadata"]["resourceVersion"]
                metadata = {**marked["metadata"], "resourceVersion": version}
                marked = {**marked, "metadata": metadata, "status": answer.get("status") or {}}
        if marked is not None:
            await self._api.update(SERVICES, marked)
        if shown is not None and address is not None:
            log.info("service=%s address=%s", key(service), address)
            self._events.event(service, "Normal", "EnsuredLoadBalancer", "Ensured load balancer")
        return True


@attrs.frozen
class Cloud:
    """A cloud's providers. Features that it does not support are None."""

    balancers: BalancerProvider | None
    machines: MachineProvider | None = None
    routes: RouteProvider | None = None


@asynccontextmanager
async def open_cloud(
    config: CloudConfig, host: Host, cloud: Cloud, metrics: Metrics | None = None
) -> AsyncIterator[LeaderState]:
    """Run a replica with leader election."""
    state = LeaderState()
    own = attrs.evolve(config.client, user_agent=f"{MANAGER}/{config.identity}")
    async with open_client(own, host) as client, open_background() as nursery:
        nursery.start_soon(
            run_cloud, client, config, host, cloud, state, metrics, name="cloud controllers"
        )
        yield state


async def run_cloud(
    api: Api,
    config: CloudConfig,
    host: Host,
    cloud: Cloud,
    state: LeaderState,
    metrics: Metrics | None = None,
) -> None:
    """Take part in leader election repeatedly. Runs until cancelled."""

    async def lead(fenced: Api) -> None:
        async with trio.open_nursery() as nursery:
            errors = ItemErrors(fenced, host, nursery, metrics or Metrics())
            if cloud.machines is not None:
                nursery.start_soon(_run_nodes, fenced, host, cloud.machines, cloud.routes, errors)
            if cloud.balancers is not None:
                await _run_services(fenced, host, cloud.balancers, errors)
            await trio.sleep_forever()

    election = LeaderElectionConfig(
        name=LEASE,
        identity=config.identity,
        lease_seconds=config.lease_seconds,
        renew_seconds=config.renew_seconds,
        retry_seconds=config.retry_seconds,
        resumes=config.resumes_lease,
        releases=config.releases_lease,
    )
    while True:
        await run_leader_elected(api, host, election, lead, state)


async def _run_services(
    api: Api, host: Host, balancers: BalancerProvider, errors: ItemErrors
) -> None:
    async with (
        open_informer(api, SERVICES, host) as services,
        open_event_recorder(api, host, NAME) as events,
    ):
        await ServiceController(api, balancers, services, events, errors).run()


async def _run_nodes(
    api: Api,
    host: Host,
    machines: MachineProvider,
    routes: RouteProvider | None,
    errors: ItemErrors,
) -> None:
    async with (
        open_informer(api, NODES, host) as nodes,
        open_event_recorder(api, host, "cloud-node-controller") as events,
    ):
        await NodeController(api, host, machines, routes, nodes, events, errors).run()
