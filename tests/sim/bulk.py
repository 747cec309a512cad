"""A seeded run of bulk operations with tiny size thresholds.

Clients fill, delete, list and compact ranges, and let leases expire, all at the same time. Every
read and event is compared with a simple model that replays the log. Odd seeds add faults. Even
seeds have none, so a watch that keeps up must never end.
"""

import contextlib
import sys
from collections import Counter
from functools import partial

import pytest
import trio

from k8slite.lab.checkers.store.agreement import Agreement
from netsim.link import LinkSettings
from netsim.seeds import stream
from netsim.swarm import carry_out, core_only, draw_plan
from netsim.world import run
from raftkv.client import compare, delete_op, get_op, open_client, put_op
from raftkv.errors import Compacted, FutureRevision, LeaseNotFound, NotApplied, UnknownOutcome
from tests.raftkv.thresholds import draw, shrink
from tests.sim.members import cluster, observed, replayed
from tests.sim.test_sessions import configured
from tests.sim.workload import ALL_KEYS, Watcher

KEYS = [b"k/%02d" % number for number in range(40)]
SECONDS = 2.0
STEP_SECONDS = 0.002
LIVENESS_SECONDS = 60.0


def plan_of(seed):
    if not seed % 2:
        return []
    return draw_plan(stream(seed, "plan"), ["m1", "m2", "m3"], ["c1", "c2"], SECONDS, chief=0.5)


def play(seed, *, without=(), trace_to=None):
    story = Story([fault for number, fault in enumerate(plan_of(seed)) if number not in without])
    with pytest.MonkeyPatch.context() as patch, observed(Agreement(), story.reached, story.log):
        shrink(patch, **draw(stream(seed, "thresholds")))
        slow_down_steps(patch)
        links = LinkSettings(latency=0.001, jitter=0.001)
        return run(seed, story.tell, links=links, trace_to=trace_to)


def slow_down_steps(patch):
    """Make a member's steps take virtual time. Otherwise no request could arrive between them."""
    checkpoint = trio.lowlevel.checkpoint

    async def slow_checkpoint():
        if sys._getframe(1).f_globals["__name__"].startswith("raftkv.server"):
            await trio.sleep(STEP_SECONDS)
        else:
            await checkpoint()

    patch.setattr(trio.lowlevel, "checkpoint", slow_checkpoint)


def draw_range(rng):
    return ALL_KEYS if rng.random() < 0.2 else sorted(rng.sample(KEYS, 2))


class Story:
    def __init__(self, plan):
        self.plan = plan
        self.reached, self.log = Counter(), {}
        self.reads, self.comparisons, self.watchers = [], [], []
        self.newest = 1

    def summary(self):
        return str(dict(self.reached))

    async def tell(self, world):
        snapshots = {"snapshot_entries": 15, "catch_up_entries": 0} if self.plan else {}
        async with (
            cluster(world, configure=configured(**snapshots)) as (self.members, kv),
            trio.open_nursery() as self.nursery,
        ):
            rng, clients = world.rng("load"), []
            for number in (1, 2):
                host, endpoints = world.host(f"c{number}"), self.members.endpoints[number - 1 :]
                endpoints += self.members.endpoints[: number - 1]
                opening = partial(open_client, endpoints, host.net, rng=host.rng)
                clients.append(await host.enter(opening))
            ranges = [ALL_KEYS, (b"x", b"y"), *(draw_range(rng) for _ in range(4))]
            early = [self.watch(each, rng, keys, 1) for each in clients for keys in ranges]
            await trio.sleep(0.5)
            async with trio.open_nursery() as load:
                for client in clients:
                    load.start_soon(self.keep_writing, client, rng)
                    load.start_soon(self.keep_reading, client, rng)
                await carry_out(world, self.plan, self.members.leader)
                await trio.sleep(SECONDS)
                load.cancel_scope.cancel()
            if not self.plan:
                await self.settle(kv)
                ended = sum(len(watcher.segments) > 1 for watcher in early)
                assert not ended, f"{ended} watches ended as compacted although they kept up"
            else:
                async with core_only(world, world.rng("core"), self.members.names, []):
                    await self.settle(kv)
            self.nursery.cancel_scope.cancel()
        self.check(replayed(self.log))
        return self

    def watch(self, kv, rng, keys, start):
        watcher = Watcher(kv, *keys, prev_kv=rng.random() < 0.5, no_put=rng.random() < 0.3)
        self.watchers.append(watcher)
        self.nursery.start_soon(watcher.run, start)
        return watcher

    async def keep_writing(self, kv, rng):
        while True:
            await trio.sleep(rng.random() * 0.1)
            with contextlib.suppress(NotApplied, UnknownOutcome, Compacted, LeaseNotFound):
                await self.write(kv, rng)

    async def write(self, kv, rng):
        lease = await kv.lease_grant(1) if rng.random() < 0.6 else 0
        # Other writes rarely touch the keys with a lease's suffix, so those are left to expire.
        suffix = b"/%d" % self.newest if lease and rng.random() < 0.3 else b""
        keys = rng.sample(KEYS, rng.randint(1, 25))
        puts = [put_op(key + suffix, rng.randbytes(4), lease) for key in keys]
        self.newest = (await kv.txn([], puts)).revision
        match rng.randrange(5):
            case 0:
                await kv.delete(*draw_range(rng))
            case 1:
                keys, limit = draw_range(rng), rng.choice((0, 3))
                deletes = [delete_op(*draw_range(rng), prev_kv=True) for _ in range(2)]
                found = await kv.txn([], [*deletes, get_op(*keys, limit=limit)])
                self.reads.append((keys, limit, found.revision, found.results[-1]))
            case 2 if lease:
                await kv.lease_revoke(lease)
            case 3:
                self.watch(kv, rng, draw_range(rng), max(1, self.newest + rng.randint(-5, 3)))
        if rng.random() < 0.4:
            await kv.compact(max(1, await kv.put(b"other", b"") - rng.choice((0, 0, 1, 4))))

    async def keep_reading(self, kv, rng):
        while True:
            await trio.sleep(rng.random() * 0.03)
            rng.choice(self.watchers).ask_progress()
            revision = rng.choice((0, max(1, self.newest - rng.randrange(4))))
            expected = (Compacted, FutureRevision) if revision else ()
            with contextlib.suppress(NotApplied, UnknownOutcome, *expected):
                await self.read(kv, rng, revision)
                self.reached["reads within a command"] += all(
                    each.replica.applier.is_within_command for each in self.members.running.values()
                )

    async def read(self, kv, rng, revision):
        keys, limit = draw_range(rng), rng.choice((0, 1, 5))
        if rng.random() < 0.8:
            local = rng.random() < 0.7
            found = await kv.range(*keys, limit=limit, revision=revision, serializable=local)
        else:
            gets, bound = [get_op(*keys, limit=limit, revision=revision)], self.newest
            txn = await kv.txn([compare(keys[0], "mod", "<", bound, end=keys[1])], gets, gets)
            self.comparisons.append((keys, bound, txn))
            (found,) = txn.results
        self.reads.append((keys, limit, revision or found.revision, found))

    async def settle(self, kv):
        """Wait until all leases have expired and all watches have caught up."""
        with trio.fail_after(LIVENESS_SECONDS):
            while await kv.leases():
                await trio.sleep(0.5)
            revision = await kv.current_revision()
            for watcher in self.watchers:
                while watcher.shown_to < revision >= watcher.segments[-1].start:
                    watcher.ask_progress()
                    await trio.sleep(0.02)

    def check(self, model):
        for keys, limit, revision, found in self.reads:
            pairs = pairs_at(model, revision, *keys)
            shown = [(each.key, each.value, each.mod_revision) for each in found.kvs]
            wanted = (pairs[: limit or None], len(pairs), 0 < limit < len(pairs))
            assert (shown, found.count, found.more) == wanted, f"{keys} at {revision}: {found}"
        for keys, bound, txn in self.comparisons:
            pairs = pairs_at(model, txn.revision, *keys)
            assert txn.succeeded == all(modified < bound for _, _, modified in pairs)
        for watcher in self.watchers:
            watcher.check(model.changes, model.compactions)
            for segment in watcher.segments[1:]:
                assert segment.start in model.compactions, "a watch was told of a false compaction"
        self.reached.update(reads=len(self.reads), compactions=len(model.compactions))


def pairs_at(model, revision, key, end):
    last = {change.key: change for change in model.changes if change.revision <= revision}
    return sorted(
        (each.key, each.value, each.revision)
        for each in last.values()
        if each.value is not None and key <= each.key and (end == b"\0" or each.key < end)
    )
