"""The DNS server of a node, with its informers, zone and Service."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

import attrs

from k8slite.api.kinds import ENDPOINT_SLICES, NAMESPACES, SERVICES
from k8slite.client.api import Api
from k8slite.client.informer import SharedInformers
from k8slite.client.metrics import open_metrics_server
from k8slite.dns.forward import Forwarder, OpenSocket, open_socket
from k8slite.dns.objects import Keeper, Place
from k8slite.dns.server import DnsServer, OnResolved, bind
from k8slite.dns.zone import Zone
from raftkv.base.host import Address, Host
from raftkv.base.nursery import open_background

log = logging.getLogger(__name__)

CLUSTER_DOMAIN: Final = "cluster.local"


@attrs.frozen(kw_only=True)
class DnsConfig:
    """The configuration of a node's DNS server.

    `listen` is an address of the node, where port 0 picks any free port. `ttl` is the time to live
    of records in seconds. See `objects.Place` for `high_port`. `open_socket` creates the sockets
    for queries to external name servers, which `resolv_conf` lists.
    """

    node_name: str
    listen: Address
    cluster_ip: str
    high_port: int = 0
    metrics_port: int = 0
    """The port for Prometheus, or 0 for none."""
    domain: str = CLUSTER_DOMAIN
    ttl: int = 5
    resolv_conf: str = "/etc/resolv.conf"
    upstream_port: int = 53
    open_socket: OpenSocket = open_socket
    host_address: Callable[[], str] | None = None
    """Returns the current address of `host.k8slite.internal`."""
    on_resolved: OnResolved | None = None


class Dns:
    """A running server."""

    def __init__(self, address: Address, server: DnsServer) -> None:
        self.address = address
        self.metrics = server.metrics.registry
        self._server = server

    def status(self) -> dict[str, object]:
        return {
            "address": str(self.address),
            "answered": self._server.answered,
            "forwarded": self._server.forwarded,
        }


@asynccontextmanager
async def open_dns(
    api: Api,
    config: DnsConfig,
    host: Host,
    informers: SharedInformers,
    on_add_on: Callable[[bool], None] = lambda _: None,
) -> AsyncIterator[Dns]:
    """Run a DNS server, which knows all Services from the start.

    Raises OSError if the address is not available. See `Keeper` for `on_add_on`.
    """
    datagrams, connections = bind(config.listen.host, config.listen.port)
    zone = Zone(config.domain, config.cluster_ip, config.host_address)
    services = informers.of(SERVICES)
    slices = informers.of(ENDPOINT_SLICES)
    namespaces = informers.of(NAMESPACES)
    services.add_handler(zone.service_changed)
    slices.add_handler(zone.slice_changed)
    namespaces.add_handler(zone.namespace_changed)
    with datagrams, connections:
        address = Address(config.listen.host, datagrams.getsockname()[1])
        forwarder = Forwarder(
            config.resolv_conf,
            host.rng,
            own=(config.cluster_ip, config.listen.host),
            open_socket=config.open_socket,
            port=config.upstream_port,
        )
        server = DnsServer(zone, forwarder, host.rng, config.ttl, config.on_resolved)
        place = Place(
            config.node_name,
            config.cluster_ip,
            address.host,
            address.port,
            config.high_port,
            config.metrics_port,
        )
        keeper = Keeper(api, place, services, slices, on_add_on)
        for informer in (services, slices, namespaces):
            await informer.wait_synced()
        async with open_background() as nursery, AsyncExitStack() as stack:
            dns = Dns(address, server)
            if config.metrics_port:
                scraped = Address(address.host, config.metrics_port)
                await stack.enter_async_context(open_metrics_server(host, scraped, dns.metrics))
            nursery.start_soon(server.serve_datagrams, datagrams, name="dns udp")
            nursery.start_soon(server.serve_connections, connections, name="dns tcp")
            nursery.start_soon(keeper.run, name="dns objects")
            log.info("serving dns address=%s", address)
            yield dns
