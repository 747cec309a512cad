"""Snapshots on their way from the leader to a member that lags."""

import os

import pytest
import trio
import trio.testing

from raftkv.errors import SnapshotDamaged
from raftkv.raft.messages import InstallSnapshot, Snapshot, SnapshotMeta
from raftkv.server.arrivals import Arrivals
from raftkv.server.transfers import WholeSnapshots, receive_snapshot, send_snapshot
from raftkv.storage.snapshots import Stored
from tests.raftkv.server.support import client_of, open_cluster, put_surely
from tests.waiting import until

META = SnapshotMeta(900, 7, (1, 2), (3,))


@pytest.mark.parametrize("chunk", [1, 7, 1000])
async def test_a_snapshot_arrives_whole_however_its_stream_is_cut(chunk):
    ours, theirs = trio.testing.memory_stream_pair()
    receive_some, arrived = theirs.receive_stream.receive_some, []
    theirs.receive_stream.receive_some = lambda _: receive_some(chunk)
    message = InstallSnapshot(2, 1, 7, Snapshot(META, b"\xc6data" * 20))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(receive_snapshot, theirs, WholeSnapshots(None, arrived.extend).accept)
        assert await send_snapshot(ours, message, Stored(META, 100, iter([b"\xc6data"] * 20)))
    assert arrived == [message]


async def test_a_damaged_or_needless_snapshot_leaves_no_file(tmp_path):
    async with open_cluster(tmp_path, 1) as cluster, client_of(cluster) as kv:
        await kv.put(b"k", b"v")
        server = cluster.servers[1]
        data, before = server.replica.machine.snapshot(), os.listdir(server.config.data_dir)
        outdated = InstallSnapshot(1, 2, 0, Snapshot(SnapshotMeta(1, 1, (1,), ()), b""))

        async def pieces(whole):
            yield whole

        # The checksum differs in each run, so any constant byte would sometimes be the right one.
        damaged = data[:-1] + bytes([data[-1] ^ 1])
        with pytest.raises(SnapshotDamaged):
            await server.peers._snapshots.accept(outdated, pieces(damaged))
        assert os.listdir(server.config.data_dir) == before
        await server.peers._snapshots.accept(outdated, pieces(data))
        await until(lambda: os.listdir(server.config.data_dir) == before)
        assert await kv.get(b"k")


async def test_one_snapshot_is_enough_although_the_leader_makes_further_ones(tmp_path, monkeypatch):
    accept, may_load, arrived = Arrivals.accept, trio.Event(), []

    async def slowly(self, message, data):
        arrived.append(message.snapshot.meta.index)
        await may_load.wait()
        await accept(self, message, data)

    monkeypatch.setattr(Arrivals, "accept", slowly)
    options = {"snapshot_entries": 5, "catch_up_entries": 0, "election_ticks": 100}
    async with open_cluster(tmp_path, 3, **options) as cluster, client_of(cluster) as kv:
        leader = await cluster.wait_leader()
        away = leader.id % 3 + 1

        async def write_until_snapshot(after):
            while leader.snapshots.index <= after:
                await put_surely(kv, b"k", bytes(1000))

        await cluster.stop(away)
        await write_until_snapshot(leader.replica.applied + 5)
        await cluster.start(away)
        await until(lambda: arrived)
        await write_until_snapshot(arrived[0] + 15)
        may_load.set()
        await cluster.wait_applied()
        assert len(arrived) == 1
        await write_until_snapshot(leader.replica.applied)
        assert leader.status()["raft_first_index"] > arrived[0] + 15
        assert not [
            name
            for name in os.listdir(cluster.configs[away].data_dir)
            if name < "0" * 15 + "1" and "-" in name
        ]
