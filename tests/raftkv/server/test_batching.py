"""The delay of group commit, as a table."""

from __future__ import annotations

import pytest

from raftkv.server.batching import (
    COMMIT_SAMPLES,
    ENOUGH,
    FLIGHT_SECONDS,
    IDLE_SECONDS,
    Batching,
    CommitNotifier,
)


def test_a_lone_client_never_waits() -> None:
    batching = Batching()
    for turn in range(10):
        assert batching.enough(1, False, float(turn))
        batching.proposed(1)


@pytest.mark.parametrize(("in_flight", "limit"), [(False, IDLE_SECONDS), (True, FLIGHT_SECONDS)])
def test_a_crowd_is_waited_for_but_not_long(in_flight: bool, limit: float) -> None:
    batching = Batching()
    batching.proposed(64)
    assert not batching.enough(8, in_flight, 10.0)
    assert batching.deadline == 10.0 + limit
    assert not batching.enough(16, in_flight, 10.0 + limit / 2)
    assert batching.deadline == 10.0 + limit, "counted from the first that waits"
    assert batching.enough(16, in_flight, 10.0 + limit)


@pytest.mark.parametrize(("in_flight", "limit"), [(False, IDLE_SECONDS), (True, FLIGHT_SECONDS)])
def test_a_leader_that_waits_for_a_processor_gathers_for_longer(in_flight, limit) -> None:
    batching = Batching()
    assert batching.enough(1, False, 10.0, contention=1.0), "but not for a lone client"
    batching.proposed(64)
    assert not batching.enough(8, in_flight, 10.0, contention=0.5)
    assert batching.deadline == pytest.approx(10.0 + 4 * limit)
    assert batching.enough(8, in_flight, 10.0 + limit), "the processor is free again"


def test_most_of_the_crowd_is_enough_unless_something_is_in_flight() -> None:
    batching = Batching()
    batching.proposed(64)
    assert batching.enough(batching.wanted(False), False, 0.0)
    assert not batching.enough(64, True, 0.0)
    assert batching.enough(ENOUGH, True, 0.0)


@pytest.mark.parametrize(("clients", "waits_max"), [(1, 1), (2, 9)])
def test_expectations_sink_when_the_crowd_has_gone(clients, waits_max) -> None:
    batching = Batching()
    batching.proposed(64)
    waits, now = 0, 0.0
    while not batching.enough(clients, False, now):
        waits += 1
        now = batching.deadline
        assert batching.enough(clients, False, now)
        batching.proposed(clients)
    assert 1 <= waits <= waits_max


def test_commit_news_waits_longer_only_while_writes_follow_each_other() -> None:
    news = CommitNotifier()
    assert [news.due(now) for now in (1.0, 1.0011)] == [False, True]
    news.proposed(1.0015)
    assert [news.due(now) for now in (1.003, 1.0045, 1.0051)] == [False, False, True]
    news.proposed(2.0)
    assert [news.due(now) for now in (2.001, 2.0021)] == [False, True]


@pytest.mark.parametrize(
    ("commit_seconds", "waiting", "contention", "waits"),
    [
        ([0.014], 1, 0.0, False),
        ([], 1, 0.0, True),
        ([0.001, 0.014], 1, 0.0, True),
        ([0.001] + [0.014] * COMMIT_SAMPLES, 1, 0.0, False),
        ([0.014], 100, 0.0, True),
        ([0.014], 1, 0.5, True),
    ],
)
def test_only_light_load_with_slow_commits_skips_the_wait(
    commit_seconds, waiting, contention, waits
) -> None:
    batching = Batching()
    for index, seconds in enumerate(commit_seconds, 1):
        batching.traffic.proposed(1, index, index)
        batching.traffic.committed(index - 1, index)
        batching.traffic.committed(index, index + seconds)
    assert batching.enough(waiting, True, 100.0, contention) != waits


def test_followers_learn_of_a_commit_at_once_while_requests_are_rare() -> None:
    traffic, news = Batching().traffic, CommitNotifier()
    traffic.proposed(1, 1, 1.0)
    assert news.due(1.001, is_light=traffic.is_light(0, 1.001))
    traffic.proposed(100, 2, 1.002)
    assert not news.due(1.003, is_light=traffic.is_light(0, 1.003))
