"""Runs `raftkv bench --failures`: measures each cluster size when healthy and when members fail.

A round starts fresh members of each size in turn, so that a change in the machine's speed affects
all sizes alike. Latency is measured at a fixed request rate, because a client that waits for each
response sends few requests during a stall, and so hides it.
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
from raftkv.bench.hosts.cluster import check_hosts, open_on_hosts
from raftkv.bench.hosts.ssh import Host
from raftkv.bench.load.closed_loop import WARM_UP_SECONDS
from raftkv.bench.processes import START_SECONDS, Running, pinned_to
from raftkv.bench.report.decision import advice
from raftkv.bench.report.rounds import Round, combine, tolerated
from raftkv.bench.stores.clients import open_cluster_client
from raftkv.bench.stores.failovers import Failovers, frozen, killed
from raftkv.bench.stores.table import leader_of, open_store, timeout_options

JSON_VERSION: Final = 1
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
        self._pinning = Pinning() if settings.hosts else divide(usable_cores(), max(settings.sizes))

    async def run(self) -> dict[str, Any]:
        """Measure, and return the results. Raises BenchFailed, OSError."""
        settings = self._settings
        await check_hosts(settings.hosts)
        planned = settings.rounds * sum(settings.round_seconds(size) for _, size in self._rounds)
        with pinned_to(self._pinning.load):
            async with open_progress(planned) as progress:
                for number in range(1, settings.rounds + 1):
                    for (store, size), rounds in self._rounds.items():
                        label = f"round {number}/{settings.rounds}: {store}, size {size}"
                        if not sys.stderr.isatty():
                            sys.stderr.write(f"{label}\n")
                        step = functools.partial(_step, progress, label)
                        async with self._open(store, size) as running:
                            rounds.append(await _measure_round(running, settings, step))
        return self.results()

    def _open(self, store: str, size: int) -> contextlib.AbstractAsyncContextManager[Running]:
        settings = self._settings
        options = timeout_options(store, settings.election_seconds)
        if settings.hosts:
            return open_on_hosts(settings.hosts[:size], options)
        cpus = self._pinning.members
        return open_store(store, size, parent=settings.directory, options=options, cpus=cpus)

    def results(self) -> dict[str, Any]:
        settings = self._settings
        isolation = "hosts" if settings.hosts else "pinned" if self._pinning.members else "shared"
        measured = [rounds for rounds in self._rounds.values() if rounds]
        rows = [combine(rounds, with_estimate=isolation == "shared") for rounds in measured]
        return {
            "version": JSON_VERSION,
            "isolation": isolation,
            "hosts": [host.name for host in settings.hosts],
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


async def _measure_round(running: Running, settings: Settings, step: Step) -> Round:
    found, size = Round(), len(running.endpoints)

    async def latency(state: str) -> None:
        with step(state.replace("_", " "), settings.load_seconds):
            options = attrs.evolve(settings.load, rate=settings.rate)
            found.latency[state] = await load(running, 0, options)

    async def throughput(state: str) -> None:
        with step(state.replace("_", " "), settings.load_seconds):
            found.throughput[state] = await load(running, settings.clients, settings.load)

    # Failovers come first. After a load, restarted members would have to replay its log, and
    # members that it starved of CPU time would still have extended election timeouts.
    if tolerated(size):
        await _fail_leaders(running, settings, step, found)
    await latency("healthy")
    await throughput("healthy")
    if tolerated(size):
        down = (await _followers(running))[-1]
        await running.act(down, "kill")
        await latency("one_down")
        await throughput("one_down")
        slow = next(member for member in await _followers(running) if member != down)
        async with open_background() as nursery:
            nursery.start_soon(running.slow_down, slow)
            await latency("one_down_one_slow")
            await throughput("one_down_one_slow")
    return found


async def _fail_leaders(running: Running, settings: Settings, step: Step, found: Round) -> None:
    async with open_cluster_client(running) as client:
        failovers = Failovers(running, client, settings.election_seconds)
        for name, fault, count in (("frozen", frozen, FREEZES), ("killed", killed, KILLS)):
            with step(f"leader {name}", count * settings.failover_seconds):
                found.outages[name] = [await failovers.outage(fault) for _ in range(count)]
        found.acknowledged, found.lost = len(failovers.acknowledged), await failovers.count_lost()


async def _followers(running: Running) -> list[int]:
    with trio.fail_after(START_SECONDS):
        leader = await leader_of(running)
    return [member for member in range(len(running.endpoints)) if member != leader]
