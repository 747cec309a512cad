"""Opens a node's network process.

It runs the Service proxy, DNS, network policies and load balancer addresses, which share informers.

The proxy also works without DNS. If DNS cannot start because its port is taken, that is reported
and retried.
"""

from __future__ import annotations

import logging
import os
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING, Any, Final

import trio

from k8slite.cluster.components.context import Context, Running
from k8slite.cluster.settings.endpoint import pool_without
from raftkv.base.host import Address

if TYPE_CHECKING:
    from k8slite.api.meta import Obj
    from k8slite.client.client import Client
    from k8slite.client.informer import SharedInformers
    from k8slite.cluster.nodes.host_access import HostAccess
    from k8slite.dns.dns import Dns, DnsConfig
    from k8slite.network.announce import Announcer
    from k8slite.network.policy.enforcer import Enforcer
    from k8slite.network.policy.gate import Gate
    from k8slite.proxy.modes.userspace.host_ports import PodPorts
    from k8slite.proxy.writer import PostSyncHook, Writer
    from raftkv.base.linux.netns import NetnsThread

log = logging.getLogger(__name__)

DNS_PORT: Final = 53
DNS_METRICS_PORT: Final = 9153
HIGH_DNS_PORT: Final = 10053
"""The DNS port of nodes with loopback addresses, as non-root users cannot listen on port 53."""
RETRY_SECONDS: Final = 5.0


@asynccontextmanager
async def open_proxy(context: Context) -> AsyncIterator[Running]:
    from k8slite.client.client import open_client
    from k8slite.client.informer import open_informers
    from k8slite.proxy.proxy import Proxy, ProxyConfig, open_own_node, open_proxy_over
    from k8slite.proxy.table import Endpoint
    from raftkv.base.nursery import open_background

    place = context.place
    config = ProxyConfig(
        client=context.client("proxy"),
        node_name=context.component.node,
        min_sync_seconds=context.timings.proxy_sync,
        api_balancer=Endpoint(place.host, place.port) if _bypasses_endpoints(context) else None,
    )
    async with AsyncExitStack() as stack:
        writer = await _open_writer(context, stack)
        client = await stack.enter_async_context(open_client(config.client, context.host))
        informers = await stack.enter_async_context(open_informers(client, context.host))
        nursery = await stack.enter_async_context(open_background())
        node = await stack.enter_async_context(
            open_own_node(client, config.node_name, context.host)
        )
        followers = _followers(
            context, nursery, lambda: node.get(config.node_name), lambda: proxy.metrics.text()
        )
        if context.abroad is not None:
            followers.append(await stack.enter_async_context(_open_front(context, context.abroad)))
        proxy: Proxy = await stack.enter_async_context(
            open_proxy_over(informers, config, writer, followers, node, context.host.now)
        )
        proxy.metrics.include(client.metrics)
        access = _host_access(context)
        names = _Names(context, lambda: access.address if access else context.place.host)
        nursery.start_soon(names.run, client, informers)
        others: list[Enforcer | Gate | Announcer | PodPorts | HostAccess] = [
            *([access] if access else []),
            *_enforcers(context, informers),
            *_announcers(context, informers),
        ]
        if context.abroad is not None or not context.spec.bridged:
            others.append(await stack.enter_async_context(_open_pod_ports(context, client)))
        for each in others:
            nursery.start_soon(each.run)
        _announce(context, "kube-proxy")

        def status() -> dict[str, Any]:
            problems = [problem for each in others for problem in each.problems]
            return {
                "mode": context.spec.proxy,
                "ports": proxy.ports,
                "syncs": proxy.syncs,
                "dns": str(names.dns.address) if names.dns is not None else "",
                "dns_error": "; ".join(names.problems) if names.dns is None else "",
                "problems": [*proxy.problems, *names.problems, *problems],
            }

        yield Running(status)


def _bypasses_endpoints(context: Context) -> bool:
    """Whether the Service `kubernetes` lists each API server, but leads to their shared socket."""
    return context.spec.has_plane_addresses and context.timings.protections.shared_endpoint


def _enforcers(context: Context, informers: SharedInformers) -> list[Enforcer | Gate]:
    """Create the network policy enforcers, and the gate at which new pods wait for them."""
    if not context.spec.has_pod_network:
        return []
    from k8slite.network.policy.api_balancer import ApiBalancer
    from k8slite.network.policy.enforcer import Enforcer, PolicyWriter
    from k8slite.network.policy.gate import Gate

    families = ("IPv4", "IPv6") if context.spec.dual_stack else ("IPv4",)
    node, place = context.component.node, context.place
    servers = place.control_plane_addresses()
    balancer = (
        ApiBalancer(place.host, place.port, servers) if _bypasses_endpoints(context) else None
    )
    enforcers = [Enforcer(informers, node, PolicyWriter(family), balancer) for family in families]
    return [*enforcers, Gate(enforcers)]


def _host_access(context: Context) -> HostAccess | None:
    """Create the node's access to the host, unless its pods share the host's network."""
    if not context.spec.bridged:
        return None
    from k8slite.cluster.nodes.host_access import HostAccess

    return HostAccess(context, _host_sockets(context))


def _announcers(context: Context, informers: SharedInformers) -> list[Announcer]:
    """Announces load balancer addresses on the switch, if the machine is connected to it."""
    spec = context.spec
    if not spec.bridged or spec.user_namespace or spec.disable_service_load_balancer:
        return []
    from k8slite.network.announce import Announcer

    pool = pool_without(context.place.balancer_pool, spec.endpoint)
    has_all = spec.proxy == "ipvs" and not spec.ipvs_strict_arp
    return [Announcer(informers, context.component.node, pool, has_all_addresses=has_all)]


def _announce(context: Context, agent: str) -> None:
    """Let the node's kubelet show this process as a pod."""
    from k8slite.kubelet.node.agent_records import announce

    component = context.component
    announce(context.layout.node(component.node), agent, context.layout.log(component.name))


async def _open_writer(context: Context, stack: AsyncExitStack) -> Writer:
    mode, place = context.spec.proxy, context.place
    if mode == "iptables":
        from k8slite.proxy.modes.iptables.writer import IptablesWriter

        return IptablesWriter(place.cluster_cidr)
    if mode == "nftables":
        from k8slite.proxy.modes.nftables.writer import NftablesWriter

        writer = NftablesWriter(place.cluster_cidr)
        stack.callback(writer.close)
        return writer
    number = context.component.number
    both = place.node_address(number), place.second_node_address(number)
    addresses = tuple(address for address in both if address)
    if mode == "ipvs":
        from k8slite.proxy.modes.ipvs.writer import IpvsWriter

        return IpvsWriter(
            place.cluster_cidr,
            addresses,
            scheduler=context.spec.ipvs_scheduler,
            strict_arp=context.spec.ipvs_strict_arp,
        )
    from k8slite.proxy.modes.userspace.writer import open_userspace_writer

    net = await stack.enter_async_context(context.hooks.open_pod_net(context.host.net))
    return await stack.enter_async_context(open_userspace_writer(addresses, net))


def _followers(
    context: Context,
    nursery: trio.Nursery,
    own_node: Callable[[], Obj | None],
    metrics: Callable[[], str],
) -> list[PostSyncHook]:
    from k8slite.proxy.healthz import OwnHealth
    from k8slite.proxy.node_port_health import HealthServers

    host, mode = context.host, context.spec.proxy
    address = context.place.node_address(context.component.number)
    # Like kube-proxy, if the node has a loopback interface of its own.
    everywhere = "::" if context.spec.dual_stack else "0.0.0.0"
    status = everywhere if context.spec.metrics else "127.0.0.1"
    where = (everywhere, status) if context.spec.bridged else (address, address)
    followers: list[PostSyncHook] = [
        HealthServers(where[0], host.net, nursery),
        OwnHealth(mode, host, nursery, own_node, *where, metrics),
    ]
    if context.spec.bridged:  # user-space relays have no conntrack entries
        from k8slite.network.namespaces import set_sysctls
        from k8slite.proxy.conntrack import TIMEOUTS, FlowCleaner

        set_sysctls(None, TIMEOUTS)
        followers.append(FlowCleaner())
    return followers


@asynccontextmanager
async def _open_front(context: Context, abroad: NetnsThread) -> AsyncIterator[PostSyncHook]:
    """Relay a rootless cluster's Services, so that the host can reach them on loopback."""
    from k8slite.proxy.modes.userspace.writer import open_userspace_writer

    addresses = (context.place.outer_address(context.component.number),)
    async with open_userspace_writer(
        addresses, context.host.net, cluster_ips=False, make_socket=abroad.socket
    ) as writer:
        yield writer


@asynccontextmanager
async def _open_pod_ports(context: Context, client: Client) -> AsyncIterator[PodPorts]:
    """Relays host ports of pods, so that the machine can reach them."""
    from k8slite.api.kinds import PODS
    from k8slite.client.informer import open_informer
    from k8slite.proxy.modes.userspace.host_ports import PodPorts
    from k8slite.proxy.modes.userspace.writer import open_userspace_writer

    place, number, abroad = context.place, context.component.number, context.abroad
    address = place.node_address(number) if abroad is None else place.outer_address(number)
    make_socket = socket.socket if abroad is None else abroad.socket
    own = f"spec.nodeName={context.component.node}"
    async with (
        open_informer(client, PODS, context.host, fields=own) as pods,
        open_userspace_writer(
            (address,), context.host.net, cluster_ips=False, make_socket=make_socket
        ) as writer,
    ):
        yield PodPorts(pods, writer, (address,), ready=abroad is None)


class _Names:
    """The node's DNS server. Retries until it can start."""

    def __init__(self, context: Context, host_address: Callable[[], str]) -> None:
        self._context = context
        self._host_address = host_address
        self.dns: Dns | None = None
        self.problems: list[str] = []

    async def run(self, client: Client, informers: SharedInformers) -> None:
        from k8slite.dns.dns import open_dns

        host = self._context.host
        while True:
            try:
                async with open_dns(
                    client, self._config(), host, informers, self._on_add_on
                ) as self.dns:
                    self.problems = []
                    _announce(self._context, "kube-dns")
                    await trio.sleep_forever()
            except OSError as error:
                log.warning("node=%s problem=%s", self._context.component.node, error)
                self.dns, self.problems = None, [str(error)]
            await trio.sleep(RETRY_SECONDS)

    def _on_add_on(self, is_installed: bool) -> None:
        """Hide our DNS pod while CoreDNS is installed, whose pods avoid nodes with its label."""
        from k8slite.kubelet.node.agent_records import withdraw

        node = self._context.component.node
        try:
            if is_installed:
                withdraw(self._context.layout.node(node), "kube-dns")
            else:
                _announce(self._context, "kube-dns")
        except OSError as error:
            log.warning("node=%s problem=%s", node, error)

    def _config(self) -> DnsConfig:
        from k8slite.cluster.egress.names import AnswerFollower
        from k8slite.dns.dns import DnsConfig
        from k8slite.dns.forward import open_socket

        place, bridged = self._context.place, self._context.spec.bridged
        address = place.node_address(self._context.component.number)
        layout, spec = self._context.layout, self._context.spec
        is_filtered = bridged and spec.blocks_egress
        return DnsConfig(
            on_resolved=AnswerFollower(layout, spec).follow if is_filtered else None,
            node_name=self._context.component.node,
            listen=Address(address, DNS_PORT if bridged else HIGH_DNS_PORT),
            cluster_ip=place.dns_address,
            ttl=self._context.timings.dns_ttl,
            metrics_port=DNS_METRICS_PORT if self._context.spec.metrics else 0,
            high_port=0 if bridged else HIGH_DNS_PORT,
            host_address=self._host_address,
            open_socket=_host_sockets(self._context) if bridged else open_socket,
        )


def _host_sockets(context: Context) -> Callable[[int, int], socket.socket]:
    return _outer_socket if context.abroad is None else context.abroad.socket


def _outer_socket(family: int, kind: int) -> socket.socket:
    """Create a socket in the host network, from which the host's name servers are reachable.

    The parent process, the zygote, is in that network.
    """
    from k8slite.network.namespaces import inside

    with inside(f"/proc/{os.getppid()}/ns/net"):
        return socket.socket(family, kind)
