"""A simulated cluster as a `World`, and the function that runs a scenario in one."""

from __future__ import annotations

import contextlib
import itertools
import os
import signal
import threading
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from functools import partial
from typing import IO, Any, Final

import attrs
import trio

import netsim
from k8slite.client.client import Client, open_client
from k8slite.cluster.components import tuning
from k8slite.cluster.settings.timings import PROTECTED
from k8slite.lab.base.command_field import NOT_SIMULATED, Command
from k8slite.lab.base.commands import CommandResult
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import describe
from k8slite.lab.journal import Finding, JournalWriter, Record
from k8slite.lab.runner.observers.sources import simulated_reports
from k8slite.lab.runner.run import run
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.resolution import NoTarget, NotNow
from k8slite.lab.world import CannotInject, Connect, Report, WorldError
from k8slite.lab.worlds.services import service_address
from k8slite.lab.worlds.simulation.cluster import SimCluster, open_cluster, run_cluster
from k8slite.lab.worlds.simulation.config import ADMIN, CLIENTS_HOST, ClusterConfig
from k8slite.lab.worlds.simulation.limits import config_of
from k8slite.lab.worlds.simulation.process import SimProcess
from raftkv import client as store
from raftkv.base.nursery import only_error

TARGET_SECONDS: Final = 5.0
"""How long a fault waits for its target, such as a leader that is being elected."""
FINISH_SECONDS: Final = 30.0
POLL_SECONDS: Final = 0.1
FRAMES_SHOWN: Final = 8


class SimWorld:
    """A simulated cluster as a `World`."""

    kind = "simulation"

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        self.host = cluster.host(CLIENTS_HOST)
        self._clients = itertools.count(1)
        self._services: dict[tuple[str, str, str], Connect] = {}

    def open_api(self, connections: int = 32) -> AbstractAsyncContextManager[Client]:
        """An administrator's client of all API servers. Each new client prefers another one."""
        cluster = self.cluster.config
        config = cluster.tuned(tuning.observer, cluster.client(ADMIN, next(self._clients)))
        return open_client(attrs.evolve(config, connections_max=connections), self.host)

    def open_store(self) -> AbstractAsyncContextManager[store.KvClient]:
        timings = self.cluster.config.timings or PROTECTED
        return store.open_client(
            list(self.cluster.config.store_endpoints),
            self.host.net,
            rng=self.host.rng,
            quiet_seconds=timings.store_quiet,
            silence_seconds=timings.store_silence,
            connect_seconds=timings.store_connect,
        )

    def reports(self) -> AbstractContextManager[Callable[[], list[Report]]]:
        return simulated_reports()

    async def status(self) -> Mapping[str, Any]:
        await trio.lowlevel.checkpoint()
        return self.cluster.status()

    async def inject(self, fault: Fault, seed: int) -> Injection:
        """Begin a fault, after waiting a while for its target. Raises CannotInject.

        The choices depend on the run's seed, the fault and the time, instead of on `seed`. So they
        stay the same when shrinking removes other faults.
        """
        cluster = self.cluster
        own_seed = cluster.world.rng(f"{describe(fault)} {cluster.now():.3f}").getrandbits(32)
        deadline = trio.current_time() + TARGET_SECONDS
        while True:
            try:
                return cluster.begin_fault(fault, own_seed)
            except NoTarget as error:
                if not isinstance(error, NotNow) or trio.current_time() >= deadline:
                    raise CannotInject(str(error)) from None
            await trio.sleep(POLL_SECONDS)

    async def heal(self, injection: Injection) -> Injection:
        ended = self.cluster.end_fault(injection.id)
        with trio.move_on_after(FINISH_SECONDS):
            while not ended.evidence.took_effect and self.cluster.components.unfinished:
                await trio.sleep(POLL_SECONDS)
                ended = self.cluster.inspect_fault(injection.id)
        return ended

    async def faults(self, since: float, evidence: bool = False) -> list[Injection]:
        return self.cluster.faults_since(since)

    async def reach_service(self, namespace: str, name: str, port: str) -> Connect:
        """Create a function that connects to a Service from each fault-free node in turn."""
        if (namespace, name, port) in self._services:
            return self._services[namespace, name, port]
        address = await service_address(self, namespace, name, port)
        nodes = list(self.cluster.components.nodes)
        turns = itertools.count()

        async def connect() -> trio.abc.Stream:
            hit = {target for each in self.cluster.active_faults() for target in each.targets}
            usable = [node for node in nodes if node not in hit] or nodes
            node = self.cluster.host(usable[next(turns) % len(usable)])
            return await node.net.open_stream(address)

        self._services[namespace, name, port] = connect
        return connect

    async def run_command(
        self, command: Command, directory: str, stop: trio.Event | None = None
    ) -> CommandResult:
        raise WorldError(NOT_SIMULATED)


def simulate(
    scenario: Scenario,
    seed: int,
    file: IO[bytes],
    command: str = "",
    listeners: Sequence[Callable[[Record], None]] = (),
) -> None:
    """Run a scenario on a new simulated cluster, and write its journal.

    After Ctrl-C, the journal ends there. Raises Invalid for a mistake that only the cluster sees.
    """
    config = config_of(scenario.cluster)

    async def main(world: netsim.World) -> None:
        world.fabric.detailed = False
        async with open_cluster(seed, config, world=world) as cluster:
            with _cancelled_at_signal():
                await run_on(cluster, scenario, seed, file, command, listeners)

    netsim.run(seed, main)


async def run_on(
    cluster: SimCluster,
    scenario: Scenario,
    seed: int,
    file: IO[bytes],
    command: str = "",
    listeners: Sequence[Callable[[Record], None]] = (),
) -> None:
    """Like `simulate`, on a simulated cluster that is already running."""
    config = cluster.config
    about = {"cluster": f"{config.apiservers} control planes, {config.nodes} nodes, simulated"}
    journal = JournalWriter(file, cluster.world.fabric.now)
    journal.listeners += listeners
    for process in cluster.components.processes.values():
        process.on_bug = partial(_record_bug, journal)
    world = SimWorld(cluster)
    await run(
        scenario,
        world,
        journal,
        seed=seed,
        command=command,
        about=about,
        keep=True,
        timings=config.timings,
    )


def warm_up() -> None:
    """Start a small cluster once, so that forked workers inherit lazily initialized state."""

    async def nothing(cluster: SimCluster) -> None:
        await cluster.find("controller-manager-leader")

    run_cluster(0, nothing, ClusterConfig.like_up(control_planes=1, nodes=1))


def _record_bug(journal: JournalWriter, process: SimProcess, error: Exception) -> None:
    cause = only_error(error) if isinstance(error, ExceptionGroup) else error
    frames = traceback.extract_tb(cause.__traceback__)[-FRAMES_SHOWN:]
    # Whole paths would make the journal depend on where k8slite is installed.
    places = [f"{os.path.basename(f.filename)}:{f.lineno} in {f.name}" for f in frames]
    text = f"{process.name} ended with {type(cause).__name__}: {cause}"
    journal.write(Finding(journal.now(), "no crash", "fail", text, places))


@contextlib.contextmanager
def _cancelled_at_signal() -> Iterator[None]:
    """Cancel the block on the first SIGINT or SIGTERM.

    This uses signal handlers, because a task that waited for signals would change the scheduling
    order, and only the main thread could have one.
    """
    token = trio.lowlevel.current_trio_token()
    former = dict[int, Any]()

    def restore() -> None:
        for number, handler in former.items():
            signal.signal(number, handler)

    def cancel(*_: object) -> None:
        restore()
        token.run_sync_soon(scope.cancel)

    with trio.CancelScope() as scope:
        for number in (signal.SIGINT, signal.SIGTERM):
            is_main = threading.current_thread() is threading.main_thread()
            if is_main and signal.getsignal(number) is not signal.SIG_IGN:
                former[number] = signal.signal(number, cancel)
        try:
            yield
        finally:
            restore()
