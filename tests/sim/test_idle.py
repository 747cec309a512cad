"""An idle cluster sleeps, and notices a fault as soon as a busy one. All times are simulated."""

import contextlib
from functools import partial

import pytest
import trio

import netsim
from k8slite.apiserver.availability import Availability
from k8slite.cluster.forwarding.balancer import balance
from k8slite.cluster.settings.timings import FAST, PROTECTED, WITHDRAWAL_SECONDS_MAX
from raftkv.base.alarm import Alarm, until_beat
from raftkv.base.starvation import stretching
from raftkv.server.replica import Replica
from tests.sim.members import cluster

PHASES = (0.01, 0.3, 0.55, 0.99)


async def test_an_alarm_rings_at_the_time_that_was_set_last(autojump_clock):
    alarm = Alarm(1)

    async def move():
        for at in (9, 3):
            await trio.sleep(0.75)
            alarm.set(at)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(move)
        await alarm.wait()
        assert trio.current_time() == 3


def test_a_beat_is_at_most_a_period_away_and_never_comes_twice():
    assert [until_beat(now, 2) for now in (10, 10.5, 11.5, 11.999)] == [2, 1.5, 0.5, 2]


@pytest.mark.parametrize(("factor", "count"), [(1, range(25, 35)), (1.25, range(230, 250))])
def test_only_the_leader_of_an_idle_store_wakes_unless_it_is_starved(monkeypatch, factor, count):
    ticks, tick = [], Replica.tick
    monkeypatch.setattr(Replica, "tick", lambda self: (ticks.append(self), tick(self)))

    async def idle(world):
        async with cluster(world):
            await trio.sleep(1)
            ticks.clear()
            await trio.sleep(10)
            return len(ticks)

    with stretching(lambda: factor):
        assert netsim.run(0, idle).result in count


@pytest.mark.parametrize("phase", PHASES)
def test_an_idle_store_that_is_suspended_as_a_whole_keeps_its_leader(phase):
    async def suspend(world):
        async with cluster(world) as (members, _):
            await trio.sleep(2 + phase)
            before = elections(members)
            for name in members.names:
                world.pause(name)
            await trio.sleep(60)
            for name in reversed(members.names):
                world.resume(name)
            await trio.sleep(5)
            assert elections(members) == before

    netsim.run(0, suspend)


def elections(members):
    return [(each.term, each.replica.leader_changes) for each in members.running.values()]


@pytest.mark.parametrize("phase", PHASES)
def test_an_idle_leader_that_is_cut_off_steps_down_and_is_replaced(phase):
    async def cut_off(world):
        async with cluster(world) as (members, _):
            await trio.sleep(2 + phase)
            old = members.leader()
            with world.partition([old], [name for name in members.names if name != old]):
                await trio.sleep(2.4)
                assert not members.running[old].is_leader
                assert members.leader() not in (old, None)

    netsim.run(0, cut_off)


def test_an_idle_leader_knows_at_any_time_that_its_followers_are_there():
    """Otherwise it would refuse changes of membership, and find no successor when it stops."""

    async def look(world):
        async with cluster(world) as (members, _):
            await trio.sleep(1)
            node, unsure = members.running[members.leader()].replica.node, 0
            for _ in range(500):
                await trio.sleep(0.01)
                unsure += not all(peer.active for peer in node.status().progress.values())
            assert unsure <= 5  # one round trip in each election timeout

    netsim.run(0, look)


class Server:
    """An API server's checks of the store, as a backend of the load balancer."""

    def __init__(self, timings):
        self.checks, self.reaches_store, self.withdrawn_at = 0, True, None
        self.availability = Availability(self.check, timings.store_check, timings.store_outage)

    async def check(self):
        self.checks += 1
        await trio.sleep(0.002)
        while not self.reaches_store:
            await trio.sleep(0.01)

    async def status(self):
        return {
            "store_answers": self.availability.answers,
            "store_silent_seconds": self.availability.silent_seconds,
            "serving": self.availability.in_rotation,
            "leaving": False,
        }

    async def set_rotation(self, in_rotation):
        self.withdrawn_at = self.withdrawn_at or trio.current_time()
        self.availability.set_rotation(in_rotation)


@contextlib.asynccontextmanager
async def balanced(timings):
    servers = {name: Server(timings) for name in "abc"}
    async with trio.open_nursery() as nursery:
        for server in servers.values():
            nursery.start_soon(server.availability.run)
        nursery.start_soon(balance, lambda: servers, timings)
        yield list(servers.values())
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("timings", [PROTECTED, FAST])
@pytest.mark.parametrize("phase", PHASES)
async def test_an_idle_server_checks_half_as_often_and_is_withdrawn_in_time(
    autojump_clock, timings, phase
):
    async with balanced(timings) as (cut_off, *others):
        await trio.sleep(10 + phase)
        assert cut_off.checks <= 7 / timings.store_check
        cut_off.reaches_store = False
        await trio.sleep(WITHDRAWAL_SECONDS_MAX - timings.store_check)
        assert not cut_off.availability.in_rotation
        assert [each.withdrawn_at for each in others] == [None, None]


@pytest.mark.parametrize("phase", PHASES)
async def test_no_idle_server_is_withdrawn_for_finding_the_new_leader_later(autojump_clock, phase):
    async with balanced(PROTECTED) as servers:
        await trio.sleep(10 + phase)
        for server in servers:
            server.reaches_store = False
        await trio.sleep(3)
        for server in servers:
            server.reaches_store = True
            await trio.sleep(0.25)
        await trio.sleep(5)
        assert [each.withdrawn_at for each in servers] == [None] * 3


async def test_a_write_that_waits_brings_the_check_forward(autojump_clock):
    async with balanced(PROTECTED) as (server, *_):
        await trio.sleep(10.1)
        checks = server.checks
        await server.availability.guard(partial(trio.sleep, 0.5), writes=True)
        assert server.checks == checks + 1
