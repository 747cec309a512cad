"""A lagging follower gets the entries whose data the leader has only on its disk."""

import attrs
import pytest
import trio

import netsim
from raftkv.errors import StorageFailed
from raftkv.raft.messages import NORMAL
from raftkv.server.cold_log import ColdLog
from raftkv.storage.wal import Wal
from tests.raftkv.thresholds import shrink
from tests.sim.members import cluster


@pytest.fixture(autouse=True)
def read_back(monkeypatch):
    """Use a tiny hot log and tiny segments, and list the indexes that are read from disks."""
    shrink(monkeypatch, hot_log_bytes=300)
    indexes = []
    read = Wal.read
    open_wal = Wal.open

    def reading(wal, entries):
        indexes.extend(entry.index for entry in entries)
        return read(wal, entries)

    monkeypatch.setattr(Wal, "read", reading)
    monkeypatch.setattr(Wal, "open", lambda *arguments: open_wal(*arguments, segment_bytes=4_000))
    return indexes


async def write(world, kv, count):
    rng = world.rng(f"values at {trio.current_time()}")
    for number in range(count):
        await kv.put(b"k%d" % (number % 7), rng.randbytes(rng.choice((5, 300, 700))))
    await trio.sleep(1)


async def wait_equal(members):
    with trio.fail_after(30):
        while len(members.running) < 3 or len(states(members)) > 1:
            await trio.sleep(0.1)


def states(members):
    return {(s.replica.applied, s.replica.machine.hash()) for s in members.running.values()}


def resident_bytes(server):
    entries = server.replica.node._core.log.entries
    return sum(len(e.data) for e in entries if e.kind == NORMAL and type(e.data) is bytes)


@pytest.mark.parametrize("power", [False, True])
def test_a_restarted_leader_frees_its_log_and_still_catches_up_a_follower(power, read_back):
    async def scenario(world):
        async with cluster(world) as (members, kv):
            world.crash("m3")
            await write(world, kv, 60)
            assert resident_bytes(members.running["m1"]) < 1_500
            for name in ("m1", "m2"):
                world.crash(name, power=power)
                await world.restart(name)
            await write(world, kv, 3)
            assert max(map(resident_bytes, members.running.values())) < 1_500
            await world.restart("m3")
            await wait_equal(members)
            assert members.running["m3"].status()["snapshot_index"] == 0

    netsim.run(0, scenario)
    assert len(set(read_back)) >= 55


def test_a_member_never_sends_entries_that_were_overwritten_in_its_log(read_back):
    async def scenario(world):
        async with cluster(world) as (members, kv):
            await write(world, kv, 2)
            for name in ("m2", "m3"):
                world.crash(name)
            node = members.running["m1"].replica.node
            for _ in range(5):
                lost, _ = node.propose(b"never committed" * 50)
            members.running["m1"].inbox.wake()
            await trio.sleep(0.3)
            assert node.status().stable_index == lost
            world.crash("m1")
            for name in ("m2", "m3"):
                await world.restart(name)
            await write(world, kv, 1)
            await world.restart("m1")
            await wait_equal(members)
            lagging = next(name for name in ("m2", "m3") if name != members.leader())
            assert members.running[lagging].replica.applied < lost
            world.crash(lagging)
            await write(world, kv, 20)
            await kv.move_leader(1)
            read_back.clear()
            await world.restart(lagging)
            await wait_equal(members)
            assert members.leader() == "m1"
            assert lost in read_back

    netsim.run(0, scenario)


@pytest.mark.parametrize("seed", range(3))
def test_followers_catch_up_while_snapshots_delete_segments(seed, read_back):
    def configure(members):
        members.exits = ()
        for name, usual in members.configs.items():
            members.configs[name] = attrs.evolve(usual, snapshot_entries=15, catch_up_entries=12)

    async def scenario(world):
        rng = world.rng("faults")
        async with cluster(world, configure=configure) as (members, kv):
            for _ in range(8):
                victim = rng.choice(members.names)
                world.crash(victim, power=rng.random() < 0.5)
                await write(world, kv, rng.choice((5, 10, 30)))
                await world.restart(victim)
                await write(world, kv, 4)
            await wait_equal(members)
            for name in members.names:
                assert f"{1:016x}.wal" not in world.host(name).disk("data").names()

    netsim.run(seed, scenario)
    assert read_back


@pytest.mark.parametrize("harm", ["flip", "delete"])
def test_a_leader_stops_rather_than_send_a_damaged_entry(harm, monkeypatch):
    errors = []
    completed = ColdLog.completed

    def noting_errors(log, messages):
        try:
            return completed(log, messages)
        except StorageFailed as error:
            errors.append(str(error))
            raise

    monkeypatch.setattr(ColdLog, "completed", noting_errors)

    async def scenario(world):
        async with cluster(world) as (members, kv):
            world.crash("m3")
            await kv.put(b"k", b"marked")
            await write(world, kv, 30)
            (disk,) = world.host("m1").sim_disks()
            name = next(name for name in disk.names() if b"marked" in disk.read(name))
            if harm == "flip":
                disk.flip_bit(name, 8 * disk.read(name).index(b"marked"))
            else:
                world.host("m1").disk("data").delete(name)
            await world.restart("m3")
            await trio.sleep(10)
            assert (sorted(members.running), len(states(members))) == (["m2", "m3"], 1)
            (error,) = errors
            assert name in error

    netsim.run(0, scenario)
