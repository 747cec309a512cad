"""A seeded run of leases and watches that outlive leaders, with tiny time thresholds.

Leases last long enough to be checkpointed. Their holders renew them about when a checkpoint or the
expiry is due, and members sometimes crash just after a renewal. Watches use etcd's API, may start
at a future revision, and keep moving between members.
"""

import contextlib
from collections import Counter
from functools import partial

import pytest
import trio

from k8slite.lab.checkers.store.agreement import Agreement
from netsim.link import LinkSettings
from netsim.seeds import stream
from netsim.swarm import carry_out, core_only, draw_plan
from netsim.world import run
from raftkv.base.host import Address
from raftkv.base.kv import thresholds
from raftkv.client import open_client
from raftkv.errors import Compacted, LeaseNotFound, NotApplied, UnknownOutcome
from raftkv.etcd import open_front
from raftkv.raft.messages import NORMAL
from raftkv.wire.framing import unpack
from tests.raftkv.thresholds import draw, shrink
from tests.sim.etcd_watcher import EtcdWatch, watch_for
from tests.sim.lease_checker import LeaseLife, check_lease
from tests.sim.members import Members, observed, replayed

NAMES = ["m1", "m2", "m3"]
ETCD_PORT = 2381
HOLDERS = 12
SECONDS = 12.0
LIVENESS_SECONDS = 60.0
UNANSWERED = (NotApplied, UnknownOutcome)


def plan_of(seed):
    return draw_plan(stream(seed, "plan"), NAMES, ["client"], SECONDS, faults_max=6, chief=0.5)


def play(seed, *, without=(), trace_to=None):
    story = Story([fault for number, fault in enumerate(plan_of(seed)) if number not in without])
    rng = stream(seed, "thresholds")
    with pytest.MonkeyPatch.context() as patch, observed(Agreement(), story.reached, story.log):
        shrink(patch, **draw(rng) | {"checkpoint_seconds": rng.randint(2, 4)})
        links = LinkSettings(latency=rng.uniform(0.001, 0.04), jitter=0.01)
        return run(seed, story.tell, links=links, trace_to=trace_to)


def open_etcd_api(server, host, port=ETCD_PORT, **options):
    return open_front(
        server,
        Address(host.name, port),
        host,
        tls=None,
        peers_secure=False,
        cluster=server.config.cluster,
        election_seconds=server.config.election_seconds,
        **options,
    )


class Story:
    def __init__(self, plan):
        self.plan = plan
        self.reached = Counter()
        self.log = {}
        self.lives = []
        self.watches = []
        self.newest = 1

    def summary(self):
        return str(dict(self.reached))

    async def tell(self, world):
        self.world = world
        self.rng = world.rng("load")
        members = self.members = Members.draw(world, world.rng("members"), len(NAMES))
        members.beside = open_etcd_api
        members.start()
        host = world.host("client")
        self.kv = await host.enter(partial(open_client, members.endpoints, host.net, rng=host.rng))
        async with trio.open_nursery() as load:
            for _ in range(HOLDERS):
                load.start_soon(self.repeat, 0.5, self.hold)
            load.start_soon(self.repeat, 0.5, self.check_leases)
            load.start_soon(self.repeat, 0.5, self.write)
            load.start_soon(self.repeat, 0.2, self.watch, host)
            await carry_out(world, self.plan, members.leader)
            await trio.sleep(max(0, SECONDS - world.time()))
            load.cancel_scope.cancel()
        async with core_only(world, world.rng("core"), NAMES) as core:
            with trio.fail_after(LIVENESS_SECONDS):
                await self.settle(host, core)
        self.check_watches()
        self.count_checkpoints()
        return self

    async def repeat(self, pause_max, action, *arguments):
        while True:
            await trio.sleep(self.rng.random() * pause_max)
            with contextlib.suppress(*UNANSWERED):
                await action(*arguments)

    async def hold(self):
        """Grant a lease, and renew it until a renewal comes too late."""
        interval = thresholds.current.checkpoint_seconds
        ttl = interval + self.rng.choice((1, 1, 2))
        called = self.world.time()
        life = LeaseLife(await self.kv.lease_grant(ttl), ttl, called, self.world.time())
        self.lives.append(life)
        with contextlib.suppress(LeaseNotFound):
            while True:
                await trio.sleep(
                    self.rng.choice((interval, interval, ttl)) + self.rng.uniform(-0.1, 0.1)
                )
                called = self.world.time()
                await self.kv.lease_keep_alive(life.lease)
                life.renewed(called, self.world.time())
                if self.rng.random() < 0.15:
                    self.crash_and_restart()
        self.gone(life)

    def crash_and_restart(self):
        is_blackout = self.rng.random() < 0.5
        for name in NAMES if is_blackout else [self.members.leader() or NAMES[0]]:
            self.world.crash(name, power=is_blackout)
            self.world.restart_nowait(name)

    async def check_leases(self):
        """Check the leases that have ended, and return the others."""
        granted = list(self.lives)
        present = await self.kv.leases()
        for life in granted:
            if life.lease not in present:
                self.gone(life)
        return present

    def gone(self, life):
        life.gone = life.gone or self.world.time()
        check_lease(life, now=self.world.time(), slack=LIVENESS_SECONDS)

    async def write(self):
        self.newest = await self.kv.put(self.rng.choice((b"a", b"b")), self.rng.randbytes(4))
        if self.rng.random() < 0.1:
            with contextlib.suppress(Compacted):
                await self.kv.compact(max(1, self.newest - self.rng.randrange(10)))

    async def watch(self, host):
        if self.rng.random() < 0.5:
            start = max(1, self.newest + self.rng.randint(-3, 8))
            self.watches.append(EtcdWatch(self.rng.choice((b"a", b"b")), b"c", start))
            self.reached["watches from the future"] += start > self.newest + 1
        watches = [watch for watch in self.watches[-3:] if not watch.compacted_at]
        address = Address(self.rng.choice(NAMES), ETCD_PORT)
        await watch_for(self.rng.uniform(0.3, 1.5), watches, host, address)

    async def settle(self, host, core):
        """Wait until all leases have expired, and all watches have reached the last revision."""
        while await self.check_leases():
            await trio.sleep(0.25)
        revision = await self.kv.current_revision()
        while behind := [
            watch
            for watch in self.watches
            if watch.next_revision <= revision and not watch.compacted_at
        ]:
            await watch_for(1, behind, host, Address(self.rng.choice(core), ETCD_PORT))

    def check_watches(self):
        model = replayed(self.log)
        for watch in self.watches:
            watch.check(model.changes)
            assert watch.compacted_at in (0, *model.compactions)
            self.reached["events"] += sum(map(len, watch.batches))

    def count_checkpoints(self):
        for entry in self.log.values():
            for command in unpack(entry.data) if entry.kind == NORMAL and entry.data else ():
                if command[0] == "lease_checkpoint":
                    self.reached["checkpoints" if command[2] else "checkpoints reset"] += 1
