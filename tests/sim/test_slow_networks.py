"""Failovers with long round trips, slow disks, firewalls and compactions, in simulated time."""

import contextlib

import attrs
import pytest
import trio

import netsim
from bench.compare.simulated_failover import Case, fail_over
from raftkv.client import open_client
from raftkv.client.election import open_lock
from raftkv.client.watch import Watch
from raftkv.errors import InvalidRequest
from raftkv.mvcc.machine import Machine
from raftkv.server.backups import Backups
from tests.raftkv.thresholds import shrink
from tests.sim.members import cluster
from tests.sim.test_strangers import backup_of, restore_at
from tests.waiting import until


@contextlib.contextmanager
def distant(world, name, round_trip):
    others = [each for each in world.host_names() if each != name]
    with world.delay(name, others, round_trip / 2), world.delay(others, name, round_trip / 2):
        yield


@pytest.fixture
def no_bookmarks(monkeypatch):
    monkeypatch.setattr(Watch, "bookmarked", lambda *_: None)


@pytest.mark.parametrize("fault", ["kill", "freeze"])
@pytest.mark.parametrize("seed", range(2))
def test_distant_followers_elect_at_the_first_attempt_and_clients_see_no_error(fault, seed):
    case = Case(fault, round_trip=0.3, heartbeat=0.05, election_ticks=60)
    outcome = netsim.run(seed, fail_over, case).result
    assert (outcome.split_votes, outcome.errors) == (0, [])


@pytest.mark.parametrize("firewall", ["client", "members"])
def test_idle_connections_are_kept_alive_for_the_next_failover(firewall):
    outcome = netsim.run(0, fail_over, Case("kill", firewall=firewall)).result
    assert outcome.outage_seconds < 0.5


def test_a_briefly_absent_follower_keeps_its_watches():
    case = Case("kill", follower_fault="briefly absent", followers=(3,))
    assert netsim.run(0, fail_over, case).result.errors == []


def test_one_slow_ping_does_not_keep_a_watch_with_a_frozen_leader():
    outcome = netsim.run(0, fail_over, Case("freeze", slow_ping=True)).result
    assert outcome.watch_outage_seconds < outcome.outage_seconds + 0.2


def test_a_waiting_candidate_survives_a_compacted_watch(no_bookmarks):
    assert netsim.run(0, fail_over, Case("kill")).result.errors == ["watch: Compacted"]


def test_a_watch_stays_with_a_leader_that_hands_over_slowly(no_bookmarks):
    async def scenario(world):
        async with cluster(world) as (_, kv), kv.watch(b"quiet") as watch:
            await kv.put(b"busy", b"")
            await kv.compact(await kv.put(b"busy", b""))
            await trio.sleep(1)
            with distant(world, "m1", 0.2), world.slow_disk("m1", 0.4):
                await kv.move_leader(2)
                await trio.sleep(3)
            assert await kv.put(b"quiet", b"") == (await anext(watch)).revision

    netsim.run(0, scenario)


def test_a_quiet_watch_survives_a_compaction_that_its_member_has_missed():
    async def scenario(world):
        async with cluster(world) as (_, kv), kv.watch(b"quiet") as watch:
            await kv.put(b"busy", b"")
            old = await kv.put(b"busy", b"")
            await trio.sleep(11)
            world.crash("m1")
            await kv.compact(old)
            assert await kv.put(b"quiet", b"") == (await anext(watch)).revision

    netsim.run(0, scenario)


def test_a_bookmark_never_skips_an_event(monkeypatch):
    shrink(monkeypatch, few_watches=0)

    async def scenario(world):
        async with cluster(world) as (_, kv), kv.watch(b"k") as watch:
            await kv.compact(await kv.put(b"busy", b""))
            await trio.sleep(0.1)
            world.crash("m1")
            revision = await kv.put(b"k", b"")
            with trio.fail_after(10):
                assert (await anext(watch)).revision == revision

    netsim.run(0, scenario)


def test_a_distant_holder_has_released_its_lock_when_the_block_ends():
    async def scenario(world):
        async with cluster(world) as (members, near):
            host = world.host("far")
            with world.delay("far", members.names, 1.2):
                async with open_client(members.endpoints, host.net, rng=host.rng) as kv:
                    async with open_lock(kv, b"job", ttl=60) as held:
                        pass
                    assert not await near.get(held.key)

    netsim.run(0, scenario)


def with_election_seconds(seconds):
    def configure(members):
        for name, config in members.configs.items():
            members.configs[name] = attrs.evolve(config, tick_seconds=seconds / 10)

    return configure


def test_a_write_is_retried_for_as_long_as_a_configured_election_takes():
    async def scenario(world):
        async with cluster(world, configure=with_election_seconds(20)) as (members, kv):
            await trio.sleep(1)
            world.pause(members.leader())
            revision = await kv.put(b"k", b"")
            assert (await kv.get(b"k")).create_revision == revision

    netsim.run(0, scenario)


def test_a_client_does_not_leave_for_a_restored_copy_during_a_long_election():
    async def scenario(world):
        async with cluster(world, 5, configure=with_election_seconds(60)) as (members, kv):
            await trio.sleep(30)  # until the members have published their incarnations
            backup = await backup_of(kv)
            assert members.leader() == "m1"
            for name in ("m2", "m1"):
                world.crash(name, power=False)
            with world.slow_disk("m3", 10):  # The election needs its vote.
                copy = await restore_at(world, members, backup, "copy")
                await kv.put(b"for the original", b"")
            assert not copy.range(b"for the original").count

    netsim.run(0, scenario)


def test_a_slow_commit_does_not_slow_down_the_expiry_of_many_leases(monkeypatch):
    shrink(monkeypatch, expiry_batch=4)

    async def scenario(world):
        async with cluster(world) as (members, kv):
            async with trio.open_nursery() as nursery:
                for _ in range(200):
                    nursery.start_soon(kv.lease_grant, 2)
            leader = members.running["m1"].replica
            entries = leader.committed_entries
            with distant(world, "m1", 0.075):
                await until(lambda: not leader.machine.leases)
            assert leader.committed_entries - entries <= 8  # 50 at a fixed size

    netsim.run(0, scenario)


def test_a_backup_may_take_long_but_expires_when_it_is_abandoned():
    machine, backups = Machine(), Backups()
    for number in range(6):
        machine.apply(["put", b"%d" % number, bytes(1024 * 1024), 0, False])
    backups.open(1, machine, 0)
    for now in (500, 1000, 1500):
        assert backups.read(1) != [b""]
        backups.expire(now)
    backups.expire(2200)
    with pytest.raises(InvalidRequest, match="no backup is open"):
        backups.read(1)
