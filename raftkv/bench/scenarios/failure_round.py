"""Takes one cluster through all failures of `raftkv bench --failures`, and measures each.

Latency is measured at a fixed request rate, because a client that waits for each response sends few
requests during a stall, and so hides it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Final

import attrs
import trio

from raftkv.base.nursery import open_background
from raftkv.bench.cells import load
from raftkv.bench.load.closed_loop import WARM_UP_SECONDS
from raftkv.bench.processes import START_SECONDS, Running
from raftkv.bench.report.advice import Question
from raftkv.bench.report.rounds import DEGRADED, STATES, TWO_DOWN, Round, site_state, tolerated
from raftkv.bench.scenarios.launcher import spread_evenly
from raftkv.bench.scenarios.setups import Grid
from raftkv.bench.sites.formulas import survivors
from raftkv.bench.sites.placement import Placement
from raftkv.bench.sites.prediction import Prediction
from raftkv.bench.stores.clients import open_cluster_client
from raftkv.bench.stores.failovers import Failovers, Fault, all_frozen, frozen, killed
from raftkv.bench.stores.leadership import lead
from raftkv.bench.stores.table import leader_of
from raftkv.bench.testbed import Testbed

RATE: Final = 200
FREEZES, KILLS = 3, 2
"""Failovers per round. A freeze is repeated more often, since etcd's timeouts are random."""

Step = Callable[[str, float], contextlib.AbstractContextManager[None]]
"""Marks a step of the progress bar, with its name and its expected duration."""


def size_of(cluster: int | Placement) -> int:
    return cluster if isinstance(cluster, int) else len(cluster.voters)


def latency_rate(grid: Grid) -> int:
    return grid.rates[0] if grid.rates else RATE


def load_seconds(grid: Grid) -> float:
    return grid.load.seconds + WARM_UP_SECONDS + 0.5


def _failover_seconds(grid: Grid) -> float:
    return 1.5 + grid.election_seconds


def round_seconds(grid: Grid, cluster: int | Placement) -> float:
    """Estimate the duration of a round, for the progress bar."""
    if not tolerated(size_of(cluster)):
        return 2 * load_seconds(grid)
    sites = 0 if isinstance(cluster, int) else len(cluster.sites)
    loads = 2 * (len(STATES) + (tolerated(size_of(cluster)) > 1)) + sites
    return loads * load_seconds(grid) + (FREEZES + KILLS + sites) * _failover_seconds(grid)


@attrs.define
class FailureRound:
    """Measures one round on a fresh cluster. `plan` is None for a cluster without sites."""

    _running: Running
    _grid: Grid
    _plan: Prediction | None
    _testbed: Testbed
    _step: Step
    _found: Round = attrs.field(factory=Round)
    _slowed: int = 0

    async def measure(self) -> Round:
        if self._plan:
            self._found.sites = self._plan.placement.sites
        if not tolerated(len(self._running.endpoints)):
            await self._load_twice("healthy")
            return self._found
        # Failovers come first. After a load, restarted members would have to replay its log, and
        # members that it starved of CPU time would still have extended election timeouts.
        async with open_cluster_client(self._running) as client:
            failovers = Failovers(self._running, client, self._grid.election_seconds)
            await self._fail_leaders(failovers)
            if self._plan:
                for site in self._found.sites:
                    await self._lose_site(self._plan, site, failovers)
            self._found.acknowledged = len(failovers.acknowledged)
            self._found.lost, self._found.duplicated = await failovers.audit()
        await self._restore_leader()
        async with open_background() as nursery:
            for state in STATES:
                await self._enter(state, nursery)
                await self._load_twice(state)
        if tolerated(len(self._running.endpoints)) > 1:
            await self._running.act(self._slowed, "kill")
            await self._load_twice(TWO_DOWN)
        return self._found

    async def repeat_load(self, question: Question) -> Round:
        # A fresh cluster elects its leader before all members are connected.
        async with open_cluster_client(self._running) as client:
            await Failovers(self._running, client, self._grid.election_seconds).settle()
        states = list(STATES)
        async with open_background() as nursery:
            for state in states[: states.index(question.state) + 1]:
                await self._enter(state, nursery)
            await self._load(question.state, is_latency=question.is_latency)
        return attrs.evolve(self._found, is_extra=True)

    async def _restore_leader(self) -> None:
        """Move leadership back, so that chance gives no cluster a nearer leader than another."""
        if plan := self._plan:
            await lead(self._running, plan.placement.voters.index(plan.leader))
        else:
            await self._running.restore_leader()

    async def _outage(self, failovers: Failovers, fault: Fault) -> float:
        await self._restore_leader()
        return await failovers.outage(fault)

    async def _fail_leaders(self, failovers: Failovers) -> None:
        for name, fault, count in (("frozen", frozen, FREEZES), ("killed", killed, KILLS)):
            with self._step(f"leader {name}", count * _failover_seconds(self._grid)):
                outages = [await self._outage(failovers, fault) for _ in range(count)]
            self._found.outages[f"leader_{name}"] = outages
        if self._plan:
            self._predict_outage("leader_frozen", self._plan.outage_ms())

    async def _lose_site(self, plan: Prediction, site: str, failovers: Failovers) -> None:
        """Time the outage when a site goes silent, and then the writes without it."""
        voters, state = plan.placement.voters, site_state(site)
        lost = [voter for voter in voters if voter.site == site]
        members = [voters.index(voter) for voter in lost]
        with self._step(f"{site} lost", _failover_seconds(self._grid)):
            if not survivors(plan.placement, site):
                await failovers.confirm_outage(members)
                return
            self._found.outages[state] = [await self._outage(failovers, all_frozen(members))]
        if plan.leader in lost:
            self._predict_outage(state, plan.outage_ms(site))
        elif self._found.outages[state][0] < self._grid.election_seconds:
            self._found.leader_kept.add(state)
        await lead(self._running, voters.index(plan.leader_without(lost)))
        async with contextlib.AsyncExitStack() as restarts:
            for member in members:
                await restarts.enter_async_context(killed(self._running, member))
            await self._load(state, is_latency=True)
        await failovers.settle()

    def _predict_outage(self, state: str, milliseconds: float | None) -> None:
        # The formula leaves out etcd's random wait before a campaign.
        if milliseconds and self._running.store != "etcd":
            self._found.predicted.setdefault(state, {})["predicted_outage_ms"] = milliseconds

    async def _enter(self, state: str, nursery: trio.Nursery) -> None:
        """Go from the previous state to this one."""
        if state == "one_down":
            await self._running.act(await self._nearest_follower(), "kill")
        elif state == DEGRADED:
            self._slowed = await self._nearest_follower()
            nursery.start_soon(self._running.slow_down, self._slowed)

    async def _nearest_follower(self) -> int:
        """Choose the live follower to disturb. A distant one would hardly be missed."""
        with trio.fail_after(START_SECONDS):
            leader = await leader_of(self._running)
        followers = [member for member in self._running.alive if member != leader]
        return min(followers, key=lambda member: self._distance(leader, member))

    def _distance(self, leader: int, follower: int) -> float:
        if self._plan is None:
            return self._testbed.distance_ms(*map(self._running.name_of, (leader, follower)))
        placement = self._plan.placement
        near, far = placement.voters[leader], placement.voters[follower]
        return placement.round_trips.between(near.site, far.site) + far.slow_seconds

    async def _load_twice(self, state: str) -> None:
        await self._load(state, is_latency=True)
        await self._load(state, is_latency=False)

    async def _load(self, state: str, *, is_latency: bool) -> None:
        grid, running = self._grid, self._running
        options = spread_evenly(grid.load, running)
        with self._step(state.replace("_", " "), load_seconds(grid)):
            if is_latency:
                options = attrs.evolve(options, rate=latency_rate(grid))
                self._found.latency[state] = await load(running, 0, options)
            else:
                self._found.throughput[state] = await load(running, max(grid.clients), options)
        if self._plan and state != DEGRADED:  # The formulas know no pauses.
            voters = enumerate(self._plan.placement.voters)
            down = [voter for member, voter in voters if member not in running.alive]
            self._found.predicted.setdefault(state, {})["predicted_ms"] = self._plan.write_ms(down)
