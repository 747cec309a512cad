"""Each fault shows in the etcd metric that alerts use for it, and only there. Time is simulated."""

import pytest
import trio

import netsim
from raftkv.base.prometheus import Metrics
from raftkv.errors import FutureRevision, NotLeader
from raftkv.server.request_metrics import RequestMetrics, RequestTimer
from raftkv.wire.protocol import error_result
from tests.metrics import total
from tests.sim.members import cluster

ROUND_TRIP = "etcd_network_peer_round_trip_time_seconds"
FSYNC = "etcd_disk_wal_fsync_duration_seconds"
COMMIT = "etcd_disk_backend_commit_duration_seconds"
HANDLED = "grpc_server_handled_total"


def simulated(story):
    """Turn a story into a test on three monitored members, of which m1 leads."""

    async def run(world):
        async with cluster(world) as (members, kv):

            async def scrape(name):
                await trio.sleep(1)
                return await members.running[name].metrics.scrape()

            for name in members.names:
                await scrape(name)
            await story(world, kv, scrape)

    def test():
        netsim.run(0, run)

    return test


def slower_than(bound, text, name, **labels):
    quick = total(text, f"{name}_bucket", le=bound, **labels)
    return total(text, f"{name}_count", **labels) - quick


@simulated
async def test_requests_are_counted_by_method_and_code(world, kv, scrape):
    for _ in range(5):
        await kv.put(b"k", b"v")
    await kv.get(b"k")
    with pytest.raises(FutureRevision):
        await kv.compact(1000)
    text = await scrape("m1")
    assert total(text, HANDLED, grpc_method="Put", grpc_code="OK") == 5
    assert total(text, HANDLED, grpc_method="Range", grpc_code="OK") == 1
    assert total(text, HANDLED, grpc_method="Compact", grpc_code="OutOfRange") == 1
    assert total(text, HANDLED) == total(text, "grpc_server_started_total") == 7
    assert total(text, "etcd_server_proposals_failed_total") == 0


async def test_redirects_and_malformed_requests_are_not_counted_as_handled():
    metrics = Metrics()
    timer = RequestTimer(RequestMetrics(metrics))
    timer.received([[1, "put", b"k", b"v"], [], [2, "once"], [[], "put"], [3, {}]])
    timer.answered(1, error_result(NotLeader(2, "m2:2379")))
    assert total(metrics.text(), "grpc_server_started_total") == 1
    assert total(metrics.text(), HANDLED) == 0


@simulated
async def test_slow_disks_slow_syncs_and_requests_but_not_round_trips(world, kv, scrape):
    with world.slow_disk("m2", 0.3), world.slow_disk("m3", 0.3):
        await kv.put(b"k", b"v")
        leader, follower = await scrape("m1"), await scrape("m2")
    for name in (FSYNC, COMMIT):
        assert slower_than(0.256, follower, name) > 0
        assert slower_than(0.256, leader, name) == 0
    assert slower_than(0.25, leader, "grpc_server_handling_seconds") == 1
    assert slower_than(0.1024, leader, ROUND_TRIP) == 0


@simulated
async def test_a_delay_shows_as_one_round_trip_even_between_followers(world, kv, scrape):
    with world.delay("m2", "m3", 0.15):
        await scrape("m2")
        text = await scrape("m2")
    assert slower_than(0.1024, text, ROUND_TRIP, To=3) == 1
    assert slower_than(0.2048, text, ROUND_TRIP, To=3) == 0
    assert slower_than(0.1024, text, ROUND_TRIP, To=1) == 0


@simulated
async def test_a_partitioned_peer_causes_send_failures(world, kv, scrape):
    failures = "etcd_network_peer_sent_failures_total"
    before = await scrape("m1")
    with world.isolate("m3"):
        for _ in range(15):
            text = await scrape("m1")
    assert total(text, failures, To=3) > total(before, failures, To=3)
    assert total(text, failures, To=2) == total(before, failures, To=2)
    assert [total(text, "etcd_network_active_peers", Remote=n) for n in (2, 3)] == [1, 0]


@simulated
async def test_without_a_quorum_proposals_fail(world, kv, scrape):
    world.crash("m2")
    world.crash("m3")
    with trio.move_on_after(5):
        await kv.put(b"k", b"v")
    text = await scrape("m1")
    assert total(text, "etcd_server_has_leader") == 0
    assert total(text, "etcd_server_proposals_failed_total") > 0
    assert total(text, HANDLED, grpc_code="Unavailable") == total(text, HANDLED) > 0
