"""Clients reach a new leader within one heartbeat of its election. All times are simulated."""

import contextlib
from types import SimpleNamespace

import attrs
import pytest
import trio

import netsim
from k8slite.api.kinds import CONFIG_MAPS
from k8slite.testing import ClusterConfig, run_cluster
from raftkv.client import open_client
from raftkv.client.connection import Connection
from raftkv.client.forwarding import open_forwarder
from tests.sim.members import cluster

FAULTS = ("kill", "power loss", "freeze", "isolate", "partition from peers")
HEARTBEAT = 0.1


@contextlib.asynccontextmanager
async def failed(members, name, fault):
    world = members.world
    if fault == "freeze":
        world.pause(name)
        yield
        world.resume(name)
    elif fault in ("kill", "power loss"):
        world.crash(name, power=fault == "power loss")
        yield
        await world.restart(name)
    else:
        peers = [each for each in members.names if each != name]
        with world.isolate(name) if fault == "isolate" else world.partition([name], peers):
            yield


async def wait_election(members, old):
    while members.leader() in (old, None):
        await trio.sleep(0.002)


def with_heartbeat(seconds):
    def configure(members):
        for name, config in members.configs.items():
            members.configs[name] = attrs.evolve(config, tick_seconds=seconds)

    return configure


async def submit_put(kv, key):
    """Write as the gRPC service does."""
    done, request = trio.Event(), ("put", key, b"", 0, False)
    assert kv.submit_write(request, lambda _: done.set(), trio.current_time() + 60)
    await done.wait()


async def check_failover(members, kv, fault, heartbeat):
    """Fail the leader while requests are pending, and make another request after the election."""
    await kv.delete(b"k")
    await trio.sleep(0.1)
    old = members.leader()
    async with failed(members, old, fault):
        with trio.fail_after(60) as limit:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(kv.put, b"k", b"")
                nursery.start_soon(submit_put, kv, b"k")
                nursery.start_soon(kv.get, b"k")
                await wait_election(members, old)
                limit.deadline = trio.current_time() + heartbeat
                await kv.put(b"k", b"")
    await trio.sleep(4)  # The old leader receives its copies of the writes.
    assert (await kv.get(b"k")).version == 3


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize(("size", "heartbeat"), [(3, HEARTBEAT), (5, 0.04)])
@pytest.mark.parametrize("seed", [0])
def test_the_client_follows_each_election(fault, size, heartbeat, seed):
    async def scenario(world):
        async with cluster(world, size, configure=with_heartbeat(heartbeat)) as (members, kv):
            for _ in range(3):
                await check_failover(members, kv, fault, heartbeat)

    netsim.run(seed, scenario)


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("follower", ["m2", "m3"])
@pytest.mark.parametrize("seed", [0])
def test_a_forwarding_member_follows_the_election(fault, follower, seed):
    async def scenario(world):
        async with cluster(world, configure=with_heartbeat(0.04)) as (members, _):
            forwarding = members.running[follower].forwarding
            async with open_forwarder(forwarding, world.rng("forwarder")) as kv:
                await check_failover(members, kv, fault, 0.04)

    netsim.run(seed, scenario)


@pytest.mark.parametrize("fault", ["freeze", "isolate", "partition from peers"])
@pytest.mark.parametrize("heartbeat", [0.04, HEARTBEAT])
def test_the_outage_is_the_election_timeout_and_at_most_two_heartbeats(fault, heartbeat):
    async def scenario(world):
        async with cluster(world, configure=with_heartbeat(heartbeat)) as (members, kv):
            for _ in range(3):
                await trio.sleep(4)
                await kv.put(b"k", b"")
                async with failed(members, members.leader(), fault):
                    with trio.fail_after(12 * heartbeat):
                        await kv.put(b"k", b"")

    netsim.run(0, scenario)


@pytest.mark.parametrize("fault", FAULTS)
def test_the_api_server_follows_the_election(fault):
    async def scenario(simulated):
        api, old = simulated.client(), await simulated.wait_leader("raft")
        names = ["raft-1", "raft-2", "raft-3"]
        members = SimpleNamespace(
            world=simulated.world, names=names, leader=lambda: simulated.leader("raft")
        )

        async def create(name):
            await api.create(CONFIG_MAPS, {"metadata": {"name": name, "namespace": "default"}})

        await create("before")
        await trio.sleep(1)
        async with failed(members, old, fault):
            with trio.fail_after(60) as limit:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(create, "pending")
                    nursery.start_soon(api.list, CONFIG_MAPS)
                    await wait_election(members, old)
                    limit.deadline = trio.current_time() + HEARTBEAT
                    await create("new")
                    await api.list(CONFIG_MAPS)

    sizes = {"apiservers": 1, "schedulers": 1, "controller_managers": 1, "nodes": 0}
    run_cluster(0, scenario, ClusterConfig(timings=None, raft_tick_seconds=HEARTBEAT, **sizes))


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("seed", range(1, 11))
def test_further_seeds(fault, seed):
    test_the_client_follows_each_election(fault, 3, HEARTBEAT, seed)
    test_a_forwarding_member_follows_the_election(fault, "m2", seed)


@pytest.mark.parametrize("fault", FAULTS)
def test_an_idle_client_and_its_watch_leave_the_old_leader(fault):
    async def scenario(world):
        async with cluster(world) as (members, writer):
            host = world.host("watcher")
            async with (
                open_client(members.endpoints, host.net, rng=host.rng) as kv,
                kv.watch(b"k") as watch,
            ):
                await trio.sleep(5)
                assert len(members.running[members.leader()].replica.watches) == 1
                async with failed(members, "m1", fault):
                    await wait_election(members, "m1")
                    with trio.fail_after(HEARTBEAT):
                        revision = await writer.put(b"k", b"")
                        assert (await anext(watch)).revision == revision
                        assert await kv.get(b"k", serializable=True)

    netsim.run(0, scenario)


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("serializable", [False, True])
def test_a_new_client_does_not_wait_for_a_failed_first_endpoint(fault, serializable):
    async def scenario(world):
        async with cluster(world) as (members, _):
            host = world.host("newcomer")
            async with failed(members, "m1", fault):
                await wait_election(members, "m1")
                async with open_client(members.endpoints, host.net, rng=host.rng) as kv:
                    with trio.fail_after(0.3):
                        await kv.get(b"begin", serializable=serializable)

    netsim.run(0, scenario)


def test_a_watch_stays_where_it_is_during_a_planned_handover():
    async def scenario(world):
        async with cluster(world) as (members, _):
            host = world.host("watcher")
            async with (
                open_client(members.endpoints, host.net, rng=host.rng) as kv,
                kv.watch(b"k") as watch,
            ):
                await kv.put(b"other", b"")
                await kv.compact(await kv.put(b"other", b""))
                await trio.sleep(1)
                await kv.move_leader(2)
                await trio.sleep(1)
                assert await kv.put(b"k", b"") == (await anext(watch)).revision
                assert len(members.running["m1"].replica.watches) == 1

    netsim.run(0, scenario)


def test_an_idle_client_neither_sends_nor_connects_even_while_a_member_is_down(monkeypatch):
    async def scenario(world):
        async with cluster(world):
            world.crash("m3", power=False)
            await trio.sleep(5)
            for method in ("connect", "_request", "_take"):
                monkeypatch.setattr(Connection, method, lambda *_: pytest.fail("it woke up"))
            await trio.sleep(30)

    netsim.run(0, scenario)


def test_a_busy_client_rarely_dials_an_absent_endpoint_but_finds_it_later(monkeypatch):
    connect, dialed = Connection.connect, []

    def record(net, address, *others):
        dialed.append((net, address))
        return connect(net, address, *others)

    monkeypatch.setattr(Connection, "connect", record)

    async def keep_busy(kv, seconds):
        for _ in range(4 * seconds):
            await kv.get(b"begin")
            await trio.sleep(0.25)

    async def scenario(world):
        async with cluster(world) as (members, _):
            host, (leader, _, absent) = world.host("busy"), members.endpoints
            world.crash("m3", power=False)
            async with open_client([leader, absent], host.net, rng=host.rng) as kv:
                await keep_busy(kv, 40)
                assert 2 <= dialed.count((host.net, absent)) <= 10
                await world.restart("m3")
                await keep_busy(kv, 9)
                await check_failover(members, kv, "freeze", HEARTBEAT)

    netsim.run(0, scenario)
