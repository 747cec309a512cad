"""A cluster on simulated hosts: raftkv members, apiservers, schedulers, controller managers, nodes.

    def test_my_controller() -> None:
        run_cluster(7, scenario)

    async def scenario(cluster: SimCluster) -> None:
        client = cluster.client()
        await client.create(DEPLOYMENTS, ...)
        with cluster.kill("raft-leader"):
            await cluster.eventually(lambda: ready(client))

Every component is the real one, on a host of its own. Network, disks, clocks and containers are
simulated, and the seed decides all of it: `run_cluster` gives the same trace hash for the same seed
in every process. `simulated/` has the parts.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractContextManager, asynccontextmanager, suppress
from typing import Any, Literal, TypeVar

import trio

from k8slite.api.kinds import SERVICE_ACCOUNTS
from k8slite.client.client import Client, ClientConfig, open_client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.base.fast_help import note_fast_cluster
from k8slite.lab.faults.effects import Killed, Paused
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.methods import ActiveFault, FaultMethods
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import targets_of
from k8slite.lab.targets import notation as targets
from k8slite.lab.targets.notation import TargetLike, parse_target, parts_of
from k8slite.lab.targets.resolution import NotNow, Snapshot, resolve_target
from k8slite.lab.worlds.simulation.awaitable import AwaitableFault
from k8slite.lab.worlds.simulation.components import Components
from k8slite.lab.worlds.simulation.config import ADMIN, BALANCER_HOST, USER_HOST, ClusterConfig
from k8slite.lab.worlds.simulation.explanation import chosen_seed, open_explanation
from k8slite.lab.worlds.simulation.injector import SimInjector
from k8slite.lab.worlds.simulation.routes import Routes, balance_apiservers
from k8slite.lab.worlds.simulation.status import snapshot_of, status_of
from netsim import Outcome, SimHost, World, open_world, run

T = TypeVar("T")

LOOK_AGAIN_SECONDS = 0.25
LOOK_AGAIN_SECONDS_MAX = 2.0
LOOK_AGAIN_GROWTH = 1.2
Hosts = str | Sequence[str]
Role = Literal["raft", "scheduler", "controller-manager"]


class SimCluster(FaultMethods):
    """A running simulated cluster, made by `open_cluster`.

    It has the faults and targets of `k8slite chaos`. A program that `run` has started is a target
    by its name. `crash`, `isolate` and `leader` work with the hosts of `world`: `raft-1`,
    `apiserver-1`, `scheduler-1`, `controller-manager-1`, `node-1`...
    """

    def __init__(
        self, world: World, config: ClusterConfig, running: dict[str, Any] | None = None
    ) -> None:
        self.world = world
        self.config = config
        self.running = {} if running is None else running
        """The last handle of each component, by host name."""
        self.components = Components(world, config, self.running)
        self._injector = SimInjector(self.components)
        self._rng = world.rng("targets")
        self._admin: Client | None = None

    def start_components(self) -> None:
        """Start every component on its host. `open_cluster` calls this for you."""
        self.components.start()
        if self.config.timings is not None and self.config.timings.protections.shared_endpoint:
            balancer = self.world.host(BALANCER_HOST)
            balancer.start(balance_apiservers, self.components, self.config.timings)

    # Using it

    def client(self) -> Client:
        """A client of the API servers with all permissions, on a host of its own."""
        assert self._admin is not None, "the cluster is open"
        return self._admin

    @asynccontextmanager
    async def open_client_as(self, user: str) -> AsyncIterator[Client]:
        """Open a client as one of `ClusterConfig.users`, or as the component on host `user`."""
        async with open_client(self.client_config(user), self.world.host(USER_HOST)) as client:
            yield client

    def client_config(self, user: str = ADMIN) -> ClientConfig:
        """The configuration with which this user reaches the API servers."""
        return self.config.client(user)

    def host(self, name: str) -> SimHost:
        """Get or create a simulated host for your own code.

        In a complete cluster, its `net` can also reach Service and pod addresses.
        """
        host = self.world.host(name)
        if self.config.complete and host.net.translate is None:
            Routes(self.components, host)
        return host

    def run(
        self, name: str, program: Callable[[Client, SimHost], Awaitable[object]], user: str = ADMIN
    ) -> SimHost:
        """Run your own program, such as an operator, on a host of its own until the cluster ends.

        It is called with a client and its host. Its name is a target of faults. Its errors end the
        test, except those after which a supervisor would restart it.
        """

        @asynccontextmanager
        async def opened(host: SimHost) -> AsyncIterator[None]:
            async with open_client(self.client_config(user), host) as client:
                await program(client, host)
                yield None

        return self.components.add_program(self.host(name), opened)

    def status(self) -> dict[str, Any]:
        """Return the cluster's health and components, as in `k8slite status -o json`."""
        return status_of(self.components)

    def now(self) -> float:
        """Simulated seconds since the start."""
        return self.world.time()

    async def eventually(self, check: Callable[[], Awaitable[T]]) -> T:
        """Poll `check` until it returns a truthy value, and return that value.

        Failed API requests are retried.

        This waits in simulated time only. Limit it with `trio.fail_after`.
        """
        pause = LOOK_AGAIN_SECONDS
        while True:
            try:
                found = await check()
                if found:
                    return found
            except REQUEST_ERRORS:
                pass
            await trio.sleep(pause)
            pause = min(pause * LOOK_AGAIN_GROWTH, LOOK_AGAIN_SECONDS_MAX)

    # Faults. `FaultMethods` has a method for each.

    def begin_fault(self, fault: Fault, seed: int | None = None) -> Injection:
        rng = self._rng if seed is None else random.Random(seed)
        return self._injector.begin(fault, self._snapshot(), rng)

    def inspect_fault(self, id: int) -> Injection:  # noqa: A002
        return self._injector.inspect(self._injector.find(id))

    def hold_fault(self, id: int) -> None:  # noqa: A002
        self._injector.hold(self._injector.find(id))

    def end_fault(self, id: int) -> Injection:  # noqa: A002
        return self._injector.end(self._injector.find(id))

    def inject(self, fault: Fault | Mapping[str, Any]) -> AwaitableFault:
        return AwaitableFault(self, super().inject(fault).injection)

    def active_faults(self) -> list[Injection]:
        """The faults that have not ended."""
        return [each.injection for each in self._injector.active()]

    def faults_since(self, time: float) -> list[Injection]:
        """The faults that are active, or have ended since this time of the hosts' clocks."""
        return [self._injector.inspect(each) for each in self._injector.since(time)]

    def heal(self, target: TargetLike | None = None) -> None:
        """End all faults, or those that have hit the target. A role stands for all its members."""
        self._end_faults(object, target)

    def resume(self, target: TargetLike) -> list[str]:
        """Resume paused components, restart killed ones, and return their names."""
        ended = self._end_faults(Killed | Paused, target)
        if isinstance(target, str) and target in self.world.hosts:
            self.world.resume(target)
        return [name for each in ended for name in each.components]

    async def find(self, target: TargetLike) -> list[str]:
        """Resolve a target to names, waiting if it does not exist yet, as during an election."""
        while True:
            try:
                found = parse_target(self._qualified(target))
                return list(resolve_target(found, self._snapshot(), self._rng).names)
            except NotNow:
                await trio.sleep(LOOK_AGAIN_SECONDS)

    async def start_again(self, host: str) -> None:
        """Start a host that is down, as after `crash` or `kill`. One that runs is left alone."""
        await trio.lowlevel.checkpoint()
        if self.world.hosts[host].alive:
            return
        self.resume(host)
        self.world.restart_nowait(host)

    def partition(
        self,
        target: TargetLike | None = None,
        peers: TargetLike | None = None,
        **options: Any,
    ) -> ActiveFault:
        """Cut the target off from its peers, or all others."""
        if isinstance(peers, list | tuple):  # such as "all hosts"
            near = target if isinstance(target, list | tuple) else [target]
            peers = [each for each in peers if each not in near]
        return super().partition(target, peers, **options)

    def _inject(self, kind: str, **values: Any) -> ActiveFault:
        for key in ("target", "peers", "groups"):
            if key in values:
                values[key] = self._qualified(values[key])
        return super()._inject(kind, **values)

    def _qualified(self, target: Any) -> Any:
        """The target with `host:` before the names of the user's hosts."""
        if isinstance(target, list | tuple):
            return [self._qualified(each) for each in target]
        target = target.name if isinstance(target, SimHost) else target
        programs = [process.name for process in self.components.of_role("host")]
        return f"host:{target}" if target in (*programs, *self.components.other_hosts()) else target

    def _snapshot(self) -> Snapshot:
        servers = [self.running[name] for name in self.config.hosts_of("apiserver")]
        return snapshot_of(self.components, servers)

    def _end_faults(self, kinds: Any, target: TargetLike | None) -> list[Injection]:
        """End the faults that were aimed at the target, or that hit its current members."""
        parts = [] if target is None else [*parts_of(parse_target(self._qualified(target)))]
        names: set[str] = set()
        for part in parts:
            # The leader may have changed since it was hit.
            whole = targets.Role(part.role, "all") if isinstance(part, targets.Role) else part
            with suppress(NotNow):
                hit = resolve_target(whole, self._snapshot(), self._rng)
                names.update(hit.components, hit.pods)

        def is_meant(each: Injection) -> bool:
            is_aimed = any(part in parts for part in targets_of(each.fault))
            return is_aimed or not names.isdisjoint((*each.components, *each.targets))

        active = [each for each in self.active_faults() if isinstance(each.fault.effect, kinds)]
        return [self.end_fault(each.id) for each in active if target is None or is_meant(each)]

    # Hosts

    def leader(self, role: Role) -> str | None:
        """Return the host of a role's current leader, or None during an election."""
        terms: dict[str, int] = {}
        for name in self.config.hosts_of(role):
            component = self.running.get(name) if self.world.hosts[name].alive else None
            if component and (component.is_leader if role == "raft" else component.leading):
                terms[name] = component.term if role == "raft" else 0
        # A frozen store member still believes that it leads after it has been replaced.
        return max(terms, key=terms.__getitem__, default=None)

    async def wait_leader(self, role: Role) -> str:
        """Wait until there is a leader; return its host."""
        while (leader := self.leader(role)) is None:
            await trio.sleep(LOOK_AGAIN_SECONDS)
        return leader

    async def kill_leader(self, role: Role, *, power: bool = False) -> str:
        """Kill a role's leader, and return the name of its host.

        With `power`, the whole machine loses power. The host stays down until `await
        start_again(host)`.
        """
        leader = await self.wait_leader(role)
        self.world.crash(leader, power=power)
        return leader

    def crash(self, host: str, *, power: bool = True) -> None:
        """Cut a host's power; with `power=False`, only kill its process.

        It stays down until `await start_again(host)`.
        """
        self.world.crash(host, power=power)

    def isolate(self, host: str) -> AbstractContextManager[None]:
        """Block all traffic between this host and all others, users included, during the block."""
        return self.world.isolate(host)


@asynccontextmanager
async def open_cluster(
    seed: int = 0, config: ClusterConfig | None = None, *, world: World | None = None
) -> AsyncIterator[SimCluster]:
    """Open a simulated cluster, once its API servers respond and its nodes are registered.

    Without `world`, it is made in the current trio run, whose clock should be a MockClock that
    jumps. The order of tasks then depends on that run. Use `run_cluster` for runs that only the
    seed decides.
    """
    if world is None:
        _note_help(config)
        async with open_world(chosen_seed(seed)) as made, _cluster_in(made, config) as cluster:
            yield cluster
    else:
        async with _cluster_in(world, config) as cluster:
            yield cluster


def _note_help(config: ClusterConfig | None) -> None:
    if config is not None and config.is_fast:
        note_fast_cluster()


@asynccontextmanager
async def _cluster_in(world: World, config: ClusterConfig | None) -> AsyncIterator[SimCluster]:
    cluster = SimCluster(world, config or ClusterConfig())
    cluster.start_components()
    with open_explanation(cluster.components):
        async with open_client(cluster.client_config(ADMIN), cluster.host(USER_HOST)) as client:
            cluster._admin = client
            while len(cluster.running) < len(cluster.components.processes):
                await trio.sleep(LOOK_AGAIN_SECONDS)
            if cluster.config.controller_managers and not cluster.config.is_fast:
                # Its first election takes longer, and no pod can be created without this account.
                await cluster.eventually(lambda: client.get(SERVICE_ACCOUNTS, "default", "default"))
            yield cluster


def run_cluster(
    seed: int,
    scenario: Callable[[SimCluster], Awaitable[T]],
    config: ClusterConfig | None = None,
    *,
    trace_to: list[str] | None = None,
) -> Outcome[T]:
    """Run a scenario on a new simulated cluster; return its result and the hash of the trace.

    The seed decides everything: the same seed gives the same hash. `trace_to` receives all lines of
    the trace. An exception has a note with the last errors of your programs, the last faults, and
    the command that replays the run: it sets K8SLITE_SEED, which overrides `seed`.
    """

    async def main(world: World) -> T:
        async with open_cluster(seed, config, world=world) as cluster:
            return await scenario(cluster)
        raise AssertionError("a cluster swallows nothing")

    _note_help(config)
    return run(chosen_seed(seed), main, trace_to=trace_to)
