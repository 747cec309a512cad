"""Holds keep a leader at a moment, and the store recovers from its death there."""

import contextlib

import pytest
import trio

from raftkv.base.moments import Moment
from raftkv.base.reports import LISTENERS
from raftkv.errors import KvError
from tests.raftkv.server.support import client_of, open_cluster, put_surely
from tests.raftkv.server.test_membership import put_and_agree, wait_voters

STEADY = {"election_ticks": 100}  # A busy machine must not depose the leader.


@pytest.fixture
def reports():
    heard = []
    LISTENERS.append(listener := lambda event, fields: heard.append(event))
    yield heard
    LISTENERS.remove(listener)


async def join(cluster, kv, directory):
    config = cluster.join(4, directory, **STEADY)
    await cluster.start(4)
    while all(row["id"] != 4 for row in await kv.members()):
        with contextlib.suppress(KvError), trio.move_on_after(2):
            await kv.member_add(4, config.display_name, str(config.peer_address))


@contextlib.asynccontextmanager
async def held_at(moment, directory, nth=1):
    """Hold the leader while member 4 joins. Afterwards the member must become a voter."""
    options = {**STEADY, "test_seconds": 60}
    async with open_cluster(directory, 3, **options) as cluster, client_of(cluster) as kv:
        for number in range(20):
            await put_surely(kv, b"%d" % number)
        leader = await cluster.wait_leader()
        while not leader.holds.arm(7, moment, nth):
            await trio.sleep(0.01)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(join, cluster, kv, directory)
            while not leader.holds.evidence(7):
                await trio.sleep(0.01)
            await trio.sleep(0.1)  # Five heartbeats, each of which would repair lost messages.
            assert leader.holds.evidence(7)
            yield cluster, leader
        await wait_voters(cluster, 1, 2, 3, 4)
        await put_and_agree(cluster, kv)


@pytest.mark.mostly_long(2)
@pytest.mark.parametrize("dies", [True, False])
@pytest.mark.parametrize("moment", Moment)
async def test_a_held_moment_stays_open_and_the_store_recovers(moment, dies, tmp_path, reports):
    async with held_at(moment, tmp_path) as (cluster, leader):
        own = leader.status()
        new = cluster.servers[4].status()
        followers = [s.status() for s in cluster.servers.values() if s.id not in (4, leader.id)]
        knowing = sum(status["learners"] == [4] for status in followers)
        assert (own["members"], own["learners"]) == ([1, 2, 3], [4])
        if moment is Moment.MEMBERSHIP_PROPOSED:
            assert (knowing, leader.replica.machine.members.get(4)) == (0, None)
        elif moment is Moment.MEMBERSHIP_REPLICATED:
            assert knowing > 0
            assert leader.replica.machine.members.get(4) is None
        elif moment is Moment.LEARNER_CATCH_UP:
            assert 0 < new["raft_index"] < own["raft_commit"]
        else:
            assert own["raft_first_index"] > 1
            assert new["raft_index"] == 0
        assert (reports.count("momentHeld"), reports.count("momentEnded")) == (1, 0)
        if dies:
            await cluster.stop(leader.id)
            await cluster.wait_leader()
            await cluster.start(leader.id)
        else:
            leader.holds.release(7)
            assert reports.count("momentEnded") == 1
            assert leader.holds.send == leader.peers.send


@pytest.mark.long
async def test_the_second_change_of_a_join_is_the_promotion(tmp_path):
    async with held_at(Moment.MEMBERSHIP_PROPOSED, tmp_path, nth=2) as (_, leader):
        assert "promotion" in leader.holds.evidence(7)
        leader.holds.release(7)


@pytest.mark.long
async def test_a_hold_ends_with_the_leadership(tmp_path, reports):
    async with held_at(Moment.SNAPSHOT_TRANSFER, tmp_path) as (cluster, leader):
        await leader.hand_over()
        await cluster.wait_leader(besides=leader.id)
        assert not leader.holds.evidence(7)
        assert "momentEnded" in reports


@pytest.mark.long
async def test_a_follower_that_fails_after_the_arming_gets_a_snapshot(tmp_path):
    async with open_cluster(tmp_path, 3, **STEADY) as cluster, client_of(cluster) as kv:
        leader = await cluster.wait_leader()
        follower = leader.id % 3 + 1
        await put_surely(kv, b"a")
        while not leader.holds.arm(7, Moment.SNAPSHOT_TRANSFER):
            await trio.sleep(0.01)
        await cluster.stop(follower)
        missed = leader.status()["raft_index"] + 1
        while leader.status()["raft_first_index"] <= missed:
            await put_surely(kv, b"b")
            leader.holds.arm(7, Moment.SNAPSHOT_TRANSFER)
        await cluster.start(follower)
        while not leader.holds.evidence(7):
            await trio.sleep(0.01)
        assert leader.holds.evidence(7).endswith(f"member-{follower}")
        leader.holds.release(7)
        await put_and_agree(cluster, kv)
