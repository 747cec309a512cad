"""Specific faults that the random swarm covers too rarely."""

from __future__ import annotations

import contextlib

import attrs
import pytest
import trio

from netsim.world import World, run
from raftkv.base.host import Address
from raftkv.client import KvClient, open_client
from raftkv.errors import UnknownOutcome, WalDamaged
from tests.sim.members import CLIENT_PORT, Members, cluster

ELECTION_SECONDS = 1.0
"""At least; a follower waits up to twice as long for a leader's word."""


async def insist(kv: KvClient, key: bytes, value: bytes) -> None:
    """Repeat the write until it is known to have succeeded."""
    while True:
        try:
            with trio.move_on_after(5):
                await kv.put(key, value)
                return
        except UnknownOutcome:
            await trio.sleep(0.1)


def followers(members: Members) -> list[str]:
    return [name for name in members.names if name != members.leader()]


def leader_of(members: Members) -> str:
    leader = members.leader()
    assert leader is not None
    return leader


@pytest.mark.parametrize("seed", range(5))
def test_clients_leave_a_member_that_stands_still(seed: int) -> None:
    """Found by seed 6: the kernel of a stopped process keeps accepting connections."""

    async def scenario(world: World) -> None:
        async with cluster(world) as (members, kv):
            world.pause("m1")
            with trio.fail_after(30):
                await kv.range(b"begin")
                await kv.range(b"begin", serializable=True)
            assert members.leader() is not None

    run(seed, scenario)


@pytest.mark.parametrize("seed", range(3))
def test_clients_leave_all_members_that_stand_still(seed: int) -> None:
    """Found by seed 650: two of five members were stopped, and clients kept switching between them.

    The three working members were never tried.
    """

    async def scenario(world: World) -> None:
        async with cluster(world, size=5) as (_, kv):
            world.pause("m1")
            world.pause("m2")
            with trio.fail_after(60):
                await kv.range(b"begin")
                await insist(kv, b"k", b"v")
                await kv.range(b"begin", serializable=True)

    run(seed, scenario)


@pytest.mark.parametrize("seed", range(5))
def test_a_leader_that_wakes_up_tells_no_old_news(seed: int) -> None:
    async def scenario(world: World) -> None:
        async with cluster(world) as (members, kv):
            old = leader_of(members)
            reader = world.host("reader")
            async with open_client([Address(old, CLIENT_PORT)], reader.net, rng=reader.rng) as near:
                await near.put(b"k", b"1")
                world.pause(old)
                with trio.fail_after(60):
                    await insist(kv, b"k", b"2")
                answers: list[bytes] = []

                async def read() -> None:
                    found = await near.get(b"k")
                    assert found is not None
                    answers.append(found.value)

                async with trio.open_nursery() as nursery:
                    nursery.start_soon(read)
                    await trio.sleep(0.1)
                    world.resume(old)
                assert answers == [b"2"]

    run(seed, scenario)


@pytest.mark.parametrize("fault", ["pause", "isolate"])
@pytest.mark.parametrize("seed", range(4))
def test_a_silent_leader_is_left_as_soon_as_another_one_leads(seed: int, fault: str) -> None:
    """No connection is reset when a process is paused or packets are lost.

    Pending requests succeed once the others have elected a leader, and watches continue there.
    """

    async def scenario(world: World) -> None:
        async with cluster(world) as (members, kv), kv.watch(b"k") as watch:
            await kv.put(b"k", b"1")
            old = leader_of(members)
            with contextlib.ExitStack() as stack:
                if fault == "pause":
                    world.pause(old)
                else:
                    stack.enter_context(world.isolate(old))
                begun = trio.current_time()
                await kv.put(b"k", b"2")
                await kv.put(b"k", b"3")
                seen = b""
                while seen != b"3":
                    seen = (await anext(watch)).events[-1].kv.value
                assert trio.current_time() - begun < 2 * ELECTION_SECONDS + 1

    run(seed, scenario)


def test_a_follower_catches_up_while_others_write_all_the_time() -> None:
    """It receives entries in pieces, and yields the CPU to others until it has caught up."""
    told: list[bool] = []
    pieces: list[int] = []

    def observe(members: Members) -> None:
        config = members.configs["m3"]
        members.configs["m3"] = attrs.evolve(config, step_back=told.append)

    async def scenario(world: World) -> None:
        async with cluster(world, configure=observe) as (members, kv):

            async def write(number: int) -> None:
                while True:
                    await kv.put(b"k%d" % number, bytes(20_000))

            world.crash("m3")
            async with trio.open_nursery() as nursery:
                for number in range(20):
                    nursery.start_soon(write, number)
                while members.running["m1"].replica.applied < 50:
                    await trio.sleep(0.1)
                told.clear()
                await world.restart("m3")
                with trio.fail_after(30):
                    while told != [True, False, True, False]:
                        await trio.sleep(0.01)
                        replica = members.running["m3"].replica if "m3" in members.running else None
                        if replica is not None:
                            node = replica.node
                            if node.known_commit > node.last_index:
                                pieces.append(node.last_index)
                lag = members.running["m1"].replica.applied - members.running["m3"].replica.applied
                assert lag < 20
                nursery.cancel_scope.cancel()
        assert len(set(pieces)) > 3

    run(1, scenario)


def test_a_leader_whose_disk_hangs_gives_way() -> None:
    async def scenario(world: World) -> None:
        async with cluster(world) as (members, kv):
            old = leader_of(members)
            with world.hung_disk(old):
                with trio.fail_after(30):
                    await insist(kv, b"k", b"on the disks of the others")
                    await insist(kv, b"k", b"v")
                assert members.leader() != old

    run(1, scenario)


def test_requests_that_arrive_while_the_leaders_disk_hangs_go_to_its_successor() -> None:
    async def scenario(world: World) -> None:
        async with cluster(world) as (members, kv):
            await kv.put(b"k", b"before")
            with world.hung_disk(leader_of(members)), trio.fail_after(30):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(insist, kv, b"k", b"makes the leader sync")
                    await trio.sleep(0.05)
                    nursery.start_soon(kv.get, b"k")
                    await kv.put(b"other", b"waits behind it")

    run(1, scenario)


def test_a_member_whose_disk_fails_ends_and_the_others_go_on() -> None:
    async def scenario(world: World) -> None:
        async with cluster(world) as (members, kv):
            victim = followers(members)[0]
            with world.full_disk(victim):
                with trio.fail_after(30):
                    await insist(kv, b"k", b"v")
                await trio.sleep(1)
                assert not world.hosts[victim].alive
            await world.restart(victim)
            with trio.fail_after(30):
                while victim not in members.running:
                    await trio.sleep(0.1)

    run(1, scenario)


def test_a_log_damaged_at_rest_is_refused_by_name() -> None:
    async def scenario(world: World) -> None:
        async with cluster(world) as (members, kv):
            victim = followers(members)[0]
            for number in range(50):
                await kv.put(b"k%d" % number, b"value")
            await trio.sleep(1)
            world.crash(victim)
            disk = world.hosts[victim].sim_disk("data")
            (log,) = [name for name in disk.names() if name.endswith(".wal")]
            disk.flip_bit(log, len(disk.read(log)) * 8 // 2)
            world.hosts[victim].exit_on = ()
            await world.restart(victim)
            await trio.sleep(10)

    with pytest.raises(WalDamaged, match=r"\.wal is damaged at byte"):
        run(1, scenario)


@pytest.mark.parametrize("seed", range(4))
def test_a_follower_that_is_not_heard_replaces_its_stream(seed):
    """After heavy loss, its answers wait for a late retransmission while it hears the leader."""

    async def scenario(world):
        async with cluster(world) as (members, kv):
            await kv.put(b"k", b"1")
            leader, follower = leader_of(members), followers(members)[0]
            with world.drop(follower, leader, 0.95):
                await trio.sleep(0.5)
            await trio.sleep(10 * ELECTION_SECONDS)
            peer = members.running[leader].peers.peers[members.configs[follower].id]
            assert trio.current_time() - peer.heard_at < ELECTION_SECONDS

    run(seed, scenario)
