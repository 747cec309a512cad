"""A member's memory follows its data: it keeps no stale log, snapshot or compacted history."""

import tracemalloc

import trio

from tests.raftkv.server.support import client_of, open_cluster, put_surely
from tests.raftkv.thresholds import shrink
from tests.waiting import until

VALUE = bytes(200_000)


def copies(*files):
    """How many times VALUE would fit into what these files have allocated, and is still in use."""
    filters = [tracemalloc.Filter(True, f"*/{file}") for file in files]
    traces = tracemalloc.take_snapshot().filter_traces(filters).traces
    return sum(trace.size for trace in traces) // len(VALUE)


async def test_a_stale_log_goes_and_a_follower_gets_the_snapshot(tmp_path, monkeypatch):
    shrink(monkeypatch, stale_log_seconds=0.05)
    async with open_cluster(tmp_path, 3) as cluster, client_of(cluster) as kv:
        away = (await cluster.wait_leader()).id % 3 + 1
        await cluster.stop(away)
        for _ in range(12):
            revision = await put_surely(kv, b"k", VALUE)
        await kv.compact(revision)
        nodes = [server.replica.node for server in cluster.servers.values()]
        with trio.fail_after(30):
            while any(node.log_bytes(node.last_index) > 7 * len(VALUE) for node in nodes):
                await put_surely(kv, b"other")  # a snapshot needs an entry after the last one
        await cluster.start(away)
        await cluster.wait_applied()
        assert cluster.servers[away].status()["snapshot_index"] > 0
        assert len({server.replica.machine.hash() for server in cluster.servers.values()}) == 1


async def test_a_log_that_is_no_larger_than_the_state_stays(tmp_path, monkeypatch):
    shrink(monkeypatch, stale_log_seconds=0.0)
    async with open_cluster(tmp_path, 1) as cluster, client_of(cluster) as kv:
        for _ in range(12):
            await kv.put(b"k", VALUE)
        server = cluster.servers[1]
        replica = server.replica
        for _ in range(2):
            server.snapshots.tick(replica.node, replica.applied, replica.machine.size)
        assert not server.snapshots.due(replica.applied)
        assert server.snapshots.index == 0


async def test_the_log_behind_a_snapshot_is_limited_by_snapshot_bytes_alone(tmp_path):
    limit = 30 * len(VALUE)
    async with open_cluster(tmp_path, 1, snapshot_bytes=limit) as cluster, client_of(cluster) as kv:
        server = cluster.servers[1]
        while not server.snapshots.index:
            await kv.compact(await put_surely(kv, b"k", VALUE))
        behind = server.replica.node.log_bytes(server.snapshots.index)
        assert limit // 2 <= behind <= limit


async def test_compacted_history_goes_without_further_writes(tmp_path):
    async with open_cluster(tmp_path, 1) as cluster, client_of(cluster) as kv:
        await kv.put(b"k", b"v")
        async with trio.open_nursery() as nursery:
            for _ in range(1_000):
                nursery.start_soon(kv.put, b"k", b"v")
        await kv.compact(await kv.current_revision())
        await until(lambda: cluster.servers[1].replica.machine.size == 2)


async def test_no_snapshot_stays_after_it_was_written_or_read(tmp_path):
    async with open_cluster(tmp_path, 1, snapshot_entries=5) as cluster, client_of(cluster) as kv:
        await kv.put(b"large", VALUE * 2)
        tracemalloc.start()
        try:
            while not cluster.servers[1].snapshots.index:
                await kv.put(b"k", b"v")
            await until(lambda: copies("server/snapshots.py", "mvcc/snapshot.py") == 0)
            await cluster.stop(1)
            await cluster.start(1)
            assert copies("storage/snapshots.py") == 0
        finally:
            tracemalloc.stop()
