"""Configures the components of a simulated cluster, and starts each on its host.

They are the real ones. There is no TLS: static tokens say who a component is.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from functools import partial
from typing import Any, Final

import trio

from k8slite.apiserver.config import ApiserverConfig, StaticToken, StoreConfig
from k8slite.apiserver.server import Apiserver
from k8slite.cluster.components import tuning
from k8slite.cluster.control_plane import NOTICE_SECONDS
from k8slite.cluster.settings.timings import PROTECTED
from k8slite.cluster.store.joining import ATTEMPT_SECONDS, RETRY_SECONDS, join
from k8slite.cluster.store.relay import open_relay
from k8slite.controllers.manager import ControllerManagerConfig, open_controller_manager
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.kubelet import Kubelet, open_kubelet
from k8slite.lab.injection.api.hook import open_apiserver
from k8slite.lab.worlds.simulation.config import (
    ADMIN,
    API_PORT,
    BALANCER_HOST,
    KUBELET_PORT,
    PEER_PORT,
    STORE_PORT,
    ClusterConfig,
)
from k8slite.lab.worlds.simulation.keys import simulation_key
from k8slite.lab.worlds.simulation.nodes import SimNode
from k8slite.lab.worlds.simulation.process import Opener, SimProcess
from k8slite.proxy.proxy import ZONE_LABEL, ProxyConfig, open_proxy
from k8slite.scheduler.scheduler import SchedulerConfig, open_scheduler
from netsim import SimHost, World
from raftkv.base.host import Address
from raftkv.base.nursery import open_background
from raftkv.client import open_client as open_store
from raftkv.errors import KvError
from raftkv.server import Server, ServerConfig, open_server

NO_AUTHORITY: Final = "# there is no TLS in a simulation, hence no authority\n"
Opened = AbstractAsyncContextManager[Any]


class Components:
    """The processes and nodes of a cluster. `running` gets the last handle of each, by host."""

    def __init__(self, world: World, config: ClusterConfig, running: dict[str, Any]) -> None:
        self.world = world
        self.config = config
        self.processes: dict[str, SimProcess] = {}
        self.nodes: dict[str, SimNode] = {}
        self.unfinished = 0
        self._others: dict[str, SimProcess] = {}
        self._running = running
        self._timings = config.timings or PROTECTED
        self._founders = tuple(range(1, config.raft_members + 1))
        self._ids = {number: number for number in self._founders}
        """The id of each member by its number. One that replaces another has a new id."""

    def of_role(self, role: str) -> list[SimProcess]:
        return [process for process in self.processes.values() if process.role == role]

    def process(self, name: str) -> SimProcess:
        """The component or program with this name, or else whatever runs on the host."""
        if name not in self.processes and name not in self._others:
            self._others[name] = SimProcess(name, "host", self.world, self.world.find(name), None)
        return self.processes.get(name) or self._others[name]

    def other_hosts(self) -> list[str]:
        """The hosts that are neither a component, a program, a node nor a pod."""
        known = {*self.nodes, *(process.host.name for process in self.processes.values())}
        return [n for n in self.world.hosts if n not in known and not n.startswith("pod/")]

    def in_background(self, work: Callable[[], Awaitable[None]]) -> None:
        """Start work of a fault that takes time. `unfinished` counts it until it is done."""

        async def run() -> None:
            await work()
            self.unfinished -= 1

        self.unfinished += 1
        self.world.host(BALANCER_HOST).start(run)

    def start(self) -> None:
        """Start every component."""
        config, world = self.config, self.world
        for number, name in enumerate(config.hosts_of("raft"), 1):
            self._add("raftkv", number, world.host(name), self._member, Server.hand_over)
        for number, name in enumerate(config.hosts_of("apiserver"), 1):
            host = world.host(name, f"10.0.1.{number}")
            self._add("apiserver", number, host, self._apiserver, _leave)
        for number, name in enumerate(config.hosts_of("scheduler"), 1):
            self._add("scheduler", number, world.host(name), self._scheduler)
        for number, name in enumerate(config.hosts_of("controller-manager"), 1):
            self._add("controller-manager", number, world.host(name), self._controller_manager)
        for number, name in enumerate(config.hosts_of("node"), 1):
            self.nodes[name] = SimNode(world, number, networked=config.complete)
            self._add("kubelet", number, world.process(f"kubelet-{number}", name), self._kubelet)
            if config.complete:
                self._add("proxy", number, world.process(f"proxy-{number}", name), self._proxy)

    def add_program(self, host: SimHost, opener: Opener) -> SimHost:
        """Run a program of the user."""
        name = host.name
        process = SimProcess(name, "host", self.world, host, opener)
        process.on_ready = partial(self._running.__setitem__, name)
        # A further program on the same host shares its faults, and needs no name.
        self.processes.setdefault(name, process)
        process.start()
        return process.host

    def _add(
        self,
        role: str,
        number: int,
        host: SimHost,
        opener: Callable[[int, SimHost], Opened],
        leave: Callable[[Any], Awaitable[None]] | None = None,
    ) -> None:
        name, node = f"{role}-{number}", f"node-{number}" if role in ("kubelet", "proxy") else ""
        process = SimProcess(
            name, role, self.world, host, partial(opener, number), node, leave=leave
        )
        process.zone = self.config.zone_of(number)
        key = node if role == "kubelet" else host.name
        process.on_ready = partial(self._running.__setitem__, key)
        self.processes[name] = process
        process.start()

    # The store

    @asynccontextmanager
    async def _member(self, number: int, host: SimHost) -> AsyncIterator[Server]:
        names = self.config.hosts_of("raft")
        id_ = self._ids[number]
        peers = {self._ids[n]: Address(name, PEER_PORT) for n, name in enumerate(names, 1)}
        config = ServerConfig(
            id=id_,
            name=host.name,
            data_dir="raft",
            client_address=Address(host.name, STORE_PORT),
            peer_address=Address(host.name, PEER_PORT),
            peers=peers if len(names) > 1 else {},
            initial_voters=self._founders,
            join=id_ not in self._founders,
            campaign_at_start=id_ == 1,
            tick_seconds=self.config.raft_tick_seconds,
            election_ticks=5,
            yield_processor=lambda: None,
        )
        async with (
            open_server(self.config.tuned(tuning.member, config), host) as server,
            nullcontext() if self._timings.protections.store_failover else open_relay(server, host),
            open_background() as nursery,
        ):
            if config.join:
                others = [each for each in self.config.store_endpoints if each.host != host.name]
                nursery.start_soon(join, server, others, host, None)
            yield server

    async def replace_member(self, member: SimProcess) -> None:
        """Give a stopped member that lost its data a new ID, and remove the old one.

        This mirrors `k8slite repair`. It waits forever if the store has no quorum.
        """
        self._ids[int(member.name.rpartition("-")[2])] = max(self._ids.values()) + 1
        host = self.world.host(BALANCER_HOST)
        async with open_store(list(self.config.store_endpoints), host.net, rng=host.rng) as store:
            while True:
                with trio.move_on_after(ATTEMPT_SECONDS), suppress(KvError):
                    for each in await store.members():
                        if each["id"] not in self._ids.values():
                            await store.member_remove(each["id"])
                    return
                await trio.sleep(RETRY_SECONDS)

    # Kubernetes

    def _tokens(self) -> tuple[StaticToken, ...]:
        config = self.config
        tokens = [StaticToken(f"token-{ADMIN}", ADMIN, groups=("system:masters",))]
        for user, groups in config.users.items():
            tokens.append(StaticToken(f"token-{user}", user, groups=groups))
        for role in ("scheduler", "controller-manager"):
            user = f"system:kube-{role}"
            tokens += [StaticToken(f"token-{name}", user) for name in config.hosts_of(role)]
        for name in config.hosts_of("node"):
            tokens.append(
                StaticToken(f"token-{name}", f"system:node:{name}", groups=("system:nodes",))
            )
        proxy = StaticToken(
            "token-kube-proxy", "system:kube-proxy", groups=("system:node-proxier",)
        )
        return (*tokens, proxy)

    def _apiserver(self, number: int, host: SimHost) -> Opened:
        config = ApiserverConfig(
            listen=(Address("", API_PORT),),
            store=StoreConfig(self.config.store_endpoints),
            identity=host.name,
            tokens=self._tokens(),
            advertise_address=f"10.0.1.{number}",
            service_account_private_key=simulation_key(),
        )
        tune = partial(tuning.apiserver, number=number, is_restart=host.name in self._running)
        return open_apiserver(self.config.tuned(tune, config), host)

    def _scheduler(self, number: int, host: SimHost) -> Opened:
        config = SchedulerConfig(client=self.config.client(host.name, number), identity=host.name)
        tune = partial(tuning.candidate, is_restart=host.name in self._running)
        return open_scheduler(self.config.tuned(tune, config), host)

    def _controller_manager(self, number: int, host: SimHost) -> Opened:
        config = ControllerManagerConfig(
            client=self.config.client(host.name, number),
            identity=host.name,
            timings=self.config.controllers,
            root_ca=NO_AUTHORITY,
        )
        tune = partial(tuning.controller_manager, is_restart=host.name in self._running)
        return open_controller_manager(self.config.tuned(tune, config), host)

    @asynccontextmanager
    async def _kubelet(self, number: int, host: SimHost) -> AsyncIterator[Kubelet]:
        cluster, node = self.config, self.nodes[f"node-{number}"]
        has_zones = cluster.complete or cluster.zones > 1
        config = KubeletConfig(
            client=cluster.tuned(tuning.kubelet_client, cluster.client(node.name, number)),
            node_name=node.name,
            node_ip=node.ip,
            root_dir=f"/nowhere/{node.name}",
            listen=Address("", KUBELET_PORT),
            pod_cidr=node.pod_cidr,
            capacity=cluster.node_capacity,
            labels={ZONE_LABEL: cluster.zone_of(number)} if has_zones else {},
            timings=cluster.tuned(tuning.kubelet, cluster.kubelet),
        )
        async with open_kubelet(config, host, *await node.runtime()) as kubelet:
            node.kubelet = kubelet
            yield kubelet

    def _proxy(self, number: int, host: SimHost) -> Opened:
        node = self.nodes[f"node-{number}"]
        client = self.config.client("kube-proxy", number)
        return open_proxy(ProxyConfig(client, node.name, self._timings.proxy_sync), host, node)


async def _leave(server: Apiserver) -> None:
    await server.leave(NOTICE_SECONDS, server.core.config.request_seconds)
