"""Runs `raftkv bench --failures`: measures each cluster size when healthy and when members fail.

A round starts fresh members of each size in turn, so that a change in the machine's speed affects
all sizes alike. Latency is measured at a fixed request rate, because a client that waits for each
response sends few requests during a stall, and so hides it. Extra rounds repeat only the loads
whose comparison is undecided.
"""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Callable, Sequence
from typing import Any, Final

import attrs
import trio

from raftkv.base.cli.progress import Progress, open_progress
from raftkv.base.nursery import open_background
from raftkv.bench.cells import POSITIVE, LoadOptions, load, run_queue
from raftkv.bench.cores import Pinning, divide, usable_cores
from raftkv.bench.hosts.cluster import open_on_hosts
from raftkv.bench.hosts.ssh import Host
from raftkv.bench.load.closed_loop import WARM_UP_SECONDS
from raftkv.bench.processes import START_SECONDS, Running, pinned_to
from raftkv.bench.report.decision import DEGRADED, STATES, Question, advice, next_question
from raftkv.bench.report.rounds import Round, combine, tolerated
from raftkv.bench.stores.clients import open_cluster_client
from raftkv.bench.stores.failovers import Failovers, frozen, killed
from raftkv.bench.stores.survey import settled_leader
from raftkv.bench.stores.table import leader_of, open_store, timeout_options
from raftkv.bench.testbed import Testbed, inspect_testbed

JSON_VERSION: Final = 1
CLUSTER_SECONDS: Final = 2.0
"""The expected time to start and stop a cluster."""
FREEZES, KILLS = 3, 2
"""Failovers per round. A freeze is repeated more often, since etcd's timeouts are random."""

Step = Callable[[str, float], contextlib.AbstractContextManager[None]]


@attrs.frozen(kw_only=True)
class Settings:
    """The settings of a run. Latency is measured at `rate`, and throughput with `clients`."""

    sizes: Sequence[int]
    stores: Sequence[str] = ("raftkv",)
    rounds: int = attrs.field(default=3, validator=POSITIVE)
    load: LoadOptions
    rate: int = 200
    clients: int = 256
    election_seconds: float = 1.0
    directory: str | None = None
    hosts: Sequence[Host] = ()
    extra_seconds: float = 0.0

    @property
    def load_seconds(self) -> float:
        """The expected duration of one load, for the progress bar."""
        return self.load.seconds + WARM_UP_SECONDS + 0.5

    @property
    def failover_seconds(self) -> float:
        return 1.5 + self.election_seconds

    def round_seconds(self, size: int) -> float:
        if not tolerated(size):
            return 2 * self.load_seconds
        return 6 * self.load_seconds + (FREEZES + KILLS) * self.failover_seconds


class FailureMeasurement:
    """Measures all rounds. Finished rounds stay available if `run` fails or is interrupted."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._rounds: dict[tuple[str, int], list[Round]] = {
            (store, size): [] for size in sorted(settings.sizes) for store in settings.stores
        }
        self._run_queue = run_queue()
        self._testbed = Testbed()
        self._pinning = Pinning() if settings.hosts else divide(usable_cores(), max(settings.sizes))

    async def run(self) -> dict[str, Any]:
        """Measure, and return the results. Raises BenchFailed, OSError."""
        settings = self._settings
        options = timeout_options("raftkv", settings.election_seconds)
        self._testbed = await inspect_testbed(
            settings.directory, settings.hosts, max(settings.sizes), options
        )
        planned = settings.rounds * sum(settings.round_seconds(size) for _, size in self._rounds)
        with pinned_to(self._pinning.load):
            async with open_progress(planned + settings.extra_seconds) as progress:
                for number in range(1, settings.rounds + 1):
                    for store, size in self._rounds:
                        label = f"round {number}/{settings.rounds}"
                        await self._add_round(store, size, progress, label)
                await self._decide(progress)
        return self.results()

    async def _decide(self, progress: Progress) -> None:
        """Repeat the loads of undecided comparisons, while a whole round fits into the time."""
        deadline = trio.current_time() + self._settings.extra_seconds
        each_seconds = CLUSTER_SECONDS + self._settings.load_seconds
        while question := next_question(self.results()["results"]):
            if trio.current_time() + len(question.sizes) * each_seconds > deadline:
                return
            for size in question.sizes:
                await self._add_round("raftkv", size, progress, "extra round", question)

    async def _add_round(
        self, store: str, size: int, progress: Progress, label: str, only: Question | None = None
    ) -> None:
        label = f"{label}: {store}, size {size}"
        if not sys.stderr.isatty():
            sys.stderr.write(f"{label}\n")
        step = functools.partial(_step, progress, label)
        self._rounds[store, size].append(await self._measure(store, size, step, only))

    async def _measure(self, store: str, size: int, step: Step, only: Question | None) -> Round:
        async with self._open(store, size) as running:
            trial = _Trial(running, self._settings, self._testbed, step)
            return await (trial.extra_round(only) if only else trial.full_round())

    def _open(self, store: str, size: int) -> contextlib.AbstractAsyncContextManager[Running]:
        settings = self._settings
        options = timeout_options(store, settings.election_seconds)
        if settings.hosts:
            return open_on_hosts(settings.hosts[:size], options)
        cpus = self._pinning.members
        return open_store(store, size, parent=settings.directory, options=options, cpus=cpus)

    def results(self) -> dict[str, Any]:
        settings = self._settings
        isolation = "pinned" if self._pinning.members else "shared"
        if settings.hosts:
            isolation = "shared-hosts" if self._testbed.shared_machines() else "hosts"
        measured = [rounds for rounds in self._rounds.values() if rounds]
        rows = [combine(rounds, with_estimate=isolation == "shared") for rounds in measured]
        return {
            "version": JSON_VERSION,
            "isolation": isolation,
            "hosts": [host.name for host in settings.hosts],
            **self._testbed.results(),
            "pinning": self._pinning._asdict(),
            "rate": settings.rate,
            "clients": settings.clients,
            "value_bytes": settings.load.value_bytes,
            "election_seconds": settings.election_seconds,
            "run_queue": self._run_queue,
            "results": rows,
            "incomplete": any(len(each) < settings.rounds for each in self._rounds.values()),
            "advice": advice(rows),
        }


def _step(
    progress: Progress, label: str, what: str, seconds: float
) -> contextlib.AbstractContextManager[None]:
    return progress.step(f"{label}, {what}", seconds)


@attrs.define
class _Trial:
    """Measures one round on a fresh cluster."""

    _running: Running
    _settings: Settings
    _testbed: Testbed
    _step: Step
    _found: Round = attrs.field(factory=Round)
    _down: int | None = None

    async def full_round(self) -> Round:
        states = list(STATES) if tolerated(len(self._running.endpoints)) else ["healthy"]
        # Failovers come first. After a load, restarted members would have to replay its log, and
        # members that it starved of CPU time would still have extended election timeouts.
        if len(states) > 1:
            await self._fail_leaders()
            await self._running.restore_leader()
        async with open_background() as nursery:
            for state in states:
                await self._enter(state, nursery)
                await self._load(state, is_latency=True)
                await self._load(state, is_latency=False)
        return self._found

    async def extra_round(self, question: Question) -> Round:
        # A fresh cluster elects its leader before all members are connected.
        with trio.fail_after(START_SECONDS):
            async with open_cluster_client(self._running) as client:
                await settled_leader(self._running, client)
        states = list(STATES)
        async with open_background() as nursery:
            for state in states[: states.index(question.state) + 1]:
                await self._enter(state, nursery)
            await self._load(question.state, is_latency=question.is_latency)
        return attrs.evolve(self._found, is_extra=True)

    async def _enter(self, state: str, nursery: trio.Nursery) -> None:
        """Go from the previous state to this one."""
        if state == "one_down":
            self._down = await self._nearest_follower()
            await self._running.act(self._down, "kill")
        elif state == DEGRADED:
            nursery.start_soon(self._running.slow_down, await self._nearest_follower())

    async def _nearest_follower(self) -> int:
        """Choose the live follower to disturb. A distant one would hardly be missed."""
        name_of = self._running.name_of
        with trio.fail_after(START_SECONDS):
            leader = await leader_of(self._running)
        followers = [
            n for n in range(len(self._running.endpoints)) if n not in (leader, self._down)
        ]
        return min(followers, key=lambda n: self._testbed.distance_ms(name_of(leader), name_of(n)))

    async def _load(self, state: str, *, is_latency: bool) -> None:
        settings = self._settings
        with self._step(state.replace("_", " "), settings.load_seconds):
            if is_latency:
                options = attrs.evolve(settings.load, rate=settings.rate)
                self._found.latency[state] = await load(self._running, 0, options)
            else:
                cell = await load(self._running, settings.clients, settings.load)
                self._found.throughput[state] = cell

    async def _fail_leaders(self) -> None:
        found, settings = self._found, self._settings
        async with open_cluster_client(self._running) as client:
            failovers = Failovers(self._running, client, settings.election_seconds)
            for name, fault, count in (("frozen", frozen, FREEZES), ("killed", killed, KILLS)):
                with self._step(f"leader {name}", count * settings.failover_seconds):
                    found.outages[name] = [await failovers.outage(fault) for _ in range(count)]
            found.acknowledged = len(failovers.acknowledged)
            found.lost, found.duplicated = await failovers.audit()
