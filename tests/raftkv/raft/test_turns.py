"""The followers of a lost leader campaign at once, without splitting the vote."""

import itertools

import pytest

from raftkv.raft.effects import Role
from raftkv.raft.messages import RequestPreVote
from tests.raftkv.raft.cluster import Cluster

TICKS = 50


def cluster_led_by_1(size):
    cluster = Cluster(size, election_ticks=TICKS, campaign_in_turn=True)
    return cluster, cluster.elect(1).term


def close_connections(cluster, followers):
    cluster.isolate(1)
    for follower in followers:
        cluster.nodes[follower].report_gone(1)


def ticks_until_elected(cluster, followers, before_tick=lambda: None):
    """Tick all followers at the same moments, so that their requests cross."""
    for ticks in range(1, 4 * TICKS):
        before_tick()
        for follower in followers:
            cluster.tick(follower)
        cluster.settle()
        if Role.LEADER in map(cluster.role, followers):
            return ticks
    pytest.fail("nobody was elected")


@pytest.mark.parametrize("dead", [(), *itertools.combinations(range(2, 8), 2)], ids=str)
@pytest.mark.parametrize("is_closed", [False, True])
def test_dead_followers_do_not_delay_the_election(dead, is_closed):
    cluster, term = cluster_led_by_1(7)
    alive = [follower for follower in range(2, 8) if follower not in dead]
    for member in (1, *dead):
        cluster.isolate(member)
    if is_closed:
        close_connections(cluster, alive)
    assert ticks_until_elected(cluster, alive) <= (1 if is_closed else TICKS + 2)
    assert {cluster.nodes[follower].term for follower in alive} == {term + 1}


@pytest.mark.parametrize("lagging", [2, 3])
def test_a_follower_that_was_ignored_tries_again_in_its_turn(lagging):
    cluster, _ = cluster_led_by_1(3)
    complete = 5 - lagging
    cluster.isolate(lagging)
    cluster.propose(1, b"new")
    cluster.settle()
    cluster.heal()
    close_connections(cluster, [complete])
    cluster.tick(complete)
    cluster.settle()
    close_connections(cluster, [lagging])
    assert ticks_until_elected(cluster, [2, 3]) < TICKS / 2


@pytest.mark.parametrize("deaf", range(2, 6))
def test_a_rival_that_keeps_asking_but_cannot_win_blocks_no_election(deaf):
    cluster, term = cluster_led_by_1(5)
    others = [follower for follower in range(2, 6) if follower != deaf]
    cluster.isolate(deaf)
    close_connections(cluster, others)

    def ask():
        for follower in others:
            node = cluster.nodes[follower]
            node.step(RequestPreVote(follower, deaf, term + 1, node.last_index, term))

    assert ticks_until_elected(cluster, others, ask) < TICKS / 2
