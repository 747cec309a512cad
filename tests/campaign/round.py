"""One round: a cluster of real processes with clients; faults, healing, and the final checks."""

from __future__ import annotations

import random
from collections import Counter
from contextlib import AsyncExitStack
from pathlib import Path

import attrs
import trio

from k8slite.lab.checkers.store.history import History, Outcome
from k8slite.lab.checkers.store.linearizable import check_linearizable
from k8slite.lab.checkers.store.replayed import Change
from k8slite.lab.checkers.store.revisions import check_revisions
from raftkv.base.host import Address
from raftkv.base.linux.host import OsHost
from raftkv.client import KvClient, open_client
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import Compacted, FutureRevision, NotApplied, UnknownOutcome
from tests.campaign.burst_caller import BurstCaller
from tests.campaign.faults import inflict
from tests.campaign.members import RealMembers, open_members
from tests.sim.lease_checker import check_lease
from tests.sim.workload import ALL_KEYS, Caller, LeaseHolder, Watcher

CALLERS = 4
START_SECONDS = 30.0
LIVENESS_SECONDS = 60.0
LEASE_SLACK_SECONDS = 90.0


@attrs.define
class Here:
    """The real environment, with the interface that the clients of the simulation use."""

    file: Path

    def time(self) -> float:
        return trio.current_time()

    def note(self, line: str) -> None:
        with self.file.open("a") as log:
            log.write(f"{trio.current_time():.3f} {line}\n")


@attrs.define
class SparingCaller(Caller):
    """Compacts only when observers may fall behind the compaction."""

    compacts: bool = False

    async def _compact(self) -> None:
        if self.compacts:
            await Caller._compact(self)


async def play(
    seed: int, count: int, seconds: float, directory: Path, older: Path | None, etcd_api: bool
) -> Counter[str]:
    """Run a round and return its event counts. Raises what the checkers find, trio.TooSlowError.

    `older`: a checkout of an earlier release, which some of the members run.
    `etcd_api`: whether each member also gets bursts of calls through etcd's API.
    """
    rng = random.Random(seed)
    options = ["--tick", rng.choice(("0.02", "0.05", "0.1"))]
    options += ["--snapshot-entries", rng.choice(("30", "300", "10000"))]
    mixed = dict.fromkeys(rng.sample(range(1, count + 1), 1 + seed % 2), older) if older else {}
    async with open_members(directory, count, options, mixed, etcd_api) as members:
        story = Story(members, Here(directory / "story.log"), rng, etcd_api)
        async with AsyncExitStack() as stack:
            await story.open_clients(stack)
            await story.tell(seconds)
        story.check()
        return story.reached


@attrs.define
class Story:
    members: RealMembers
    here: Here
    rng: random.Random
    etcd_api: bool
    history: History = attrs.field(factory=History)
    callers: list[Caller] = attrs.field(factory=list)
    watchers: list[Watcher] = attrs.field(factory=list)
    holders: list[LeaseHolder] = attrs.field(factory=list)
    reached: Counter[str] = attrs.field(factory=Counter)
    compacts: bool = False

    async def open_clients(self, stack: AsyncExitStack) -> None:
        self.compacts = compacts = self.rng.random() < 0.3
        for number in range(1, CALLERS + 1):
            kv = await self._client(stack)
            rng = random.Random(self.rng.getrandbits(64))
            caller = SparingCaller(self.here, number, kv, self.history, rng, 0.1, compacts=compacts)
            self.callers.append(caller)
        self.watchers.append(Watcher(await self._client(stack), *ALL_KEYS, prev_kv=True))
        self.watchers.append(Watcher(await self._client(stack), b"k/b", b"k/d", prev_kv=True))
        self.watchers.append(Watcher(await self._client(stack), b"k/a", b"k/c", no_put=True))
        rng = random.Random(self.rng.getrandbits(64))
        self.holders.append(LeaseHolder(self.here, await self._client(stack), self.history, rng))

    async def _client(self, stack: AsyncExitStack) -> KvClient:
        host = OsHost()
        endpoints = self.members.endpoints
        self.rng.shuffle(endpoints)
        return await stack.enter_async_context(open_client(endpoints, host.net, rng=host.rng))

    async def tell(self, seconds: float) -> None:
        with trio.fail_after(START_SECONDS):
            await self._write_once(self.callers[0])
        async with trio.open_nursery() as nursery:
            actors: list[Caller | Watcher | LeaseHolder] = [
                *self.callers,
                *self.watchers,
                *self.holders,
            ]
            for run_actor in [actor.run for actor in actors]:
                nursery.start_soon(run_actor)
            nursery.start_soon(self._guard)
            async with trio.open_nursery() as bursts:
                if self.etcd_api:
                    self._start_bursts(bursts)
                await inflict(self.members, self.rng, seconds, self.reached, self.here.note)
                bursts.cancel_scope.cancel()
            self.here.note("everything is healed")
            for caller in self.callers:
                caller.stopped = True
            with trio.fail_after(LIVENESS_SECONDS):
                for caller in self.callers:
                    await self._write_once(caller)
                await self._wait_shown()
                await self._compare_states()
            self._check_leases()
            nursery.cancel_scope.cancel()
        self.members.check()

    def _start_bursts(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._note_leaders)
        for process in self.members.processes.values():
            rng = random.Random(self.rng.getrandbits(64))
            nursery.start_soon(BurstCaller(self.here, process, self.history, rng, self.reached).run)

    async def _note_leaders(self) -> None:
        """Count the seconds in which each release leads, since only a new leader takes batches."""
        while True:
            await trio.sleep(1)
            for member in await self.callers[0].kv.members():
                if member["leader"]:
                    release = self.members.processes[member["id"]].release
                    self.reached[f"seconds led by {release}"] += 1

    async def _guard(self) -> None:
        while True:
            await trio.sleep(0.2)
            self.members.check()

    async def _write_once(self, caller: Caller) -> None:
        while True:
            operation = self.history.begin(self.here.time(), caller.number, "put", b"k/b")
            try:
                await caller.put(operation)
                return
            except NotApplied:
                operation.failed(self.here.time())
            except UnknownOutcome:
                await trio.sleep(0.1)

    async def _wait_shown(self) -> None:
        """Wait until the watchers have seen all acknowledged writes."""
        newest = max(o.revision or 0 for o in self.history.operations if o.wrote)
        while behind := [watcher for watcher in self.watchers if watcher.shown_to < newest]:
            for watcher in behind:
                watcher.ask_progress()
            await trio.sleep(0.1)

    async def _compare_states(self) -> None:
        """Wait until all members hold the same state, even those that were mostly down."""
        kv = self.callers[0].kv
        while True:
            revision = await kv.current_revision()
            found = [
                await self._hash(kv, process.client, revision)
                for process in self.members.processes.values()
            ]
            if None not in found and len({row[1] for row in found if row}) == 1:
                assert len(set(found)) == 1, f"the members differ at revision {revision}: {found}"
                return
            await trio.sleep(0.1)

    @staticmethod
    async def _hash(kv: KvClient, address: Address, revision: int) -> tuple[int, int, int] | None:
        with trio.move_on_after(5):
            try:
                return await kv.hash(address, revision)
            except (*UNREACHABLE, FutureRevision, Compacted):
                return None
        return None

    def _check_leases(self) -> None:
        for holder in self.holders:
            for life in holder.lives:
                check_lease(life, now=self.here.time(), slack=LEASE_SLACK_SECONDS)
                self.reached["leases gone"] += life.gone is not None

    def check(self) -> None:
        """Run all checkers on the whole history."""
        observer = self.watchers[0]
        changes: list[Change] = [
            change for segment in observer.segments for batch in segment.batches for change in batch
        ]
        if len(observer.segments) == 1:
            check_revisions(self.history, changes, observer.shown_to)
            compactions = range(observer.shown_to + 1) if self.compacts else range(0)
            for watcher in self.watchers:
                watcher.check(changes, compactions)
        check_linearizable(self.history)
        self.reached["answered"] += self.history.count(Outcome.OK)
        self.reached["unknown"] += self.history.count(Outcome.UNKNOWN)
        self.reached["changes"] += len(changes)
        self.reached["small disks"] += self.members.small_disks
