"""Lost data, and a forced quorum after the loss of a majority."""

from __future__ import annotations

import logging
import random
import shutil
import time

import attrs
import pytest
import trio

from raftkv import recovery
from raftkv.base.linux.host import OsDisk, OsHost
from raftkv.errors import Compacted, DataLost, InvalidRequest, StorageFailed
from raftkv.raft.membership import Configuration, encode
from raftkv.raft.messages import MEMBERSHIP, NORMAL, Entry, HardState
from raftkv.recovery import MemberData
from raftkv.server import open_server
from raftkv.storage.backup import describe
from raftkv.storage.replay import Identity
from raftkv.storage.wal import Wal
from raftkv.wire.framing import pack
from tests.raftkv.server.support import client_of, configs, open_cluster, put_surely
from tests.raftkv.storage.fake_disk import Crashed, FakeDisk
from tests.waiting import until


def inspected(cluster):
    return [recovery.inspect(OsDisk(config.data_dir)) for config in cluster.configs.values()]


async def force(cluster, member):
    disk = OsDisk(cluster.configs[member].data_dir)
    return await recovery.force_new_quorum(disk, random.Random(member), time.time())


async def test_a_forced_quorum_ends_watches_refuses_old_members_and_grows_again(tmp_path):
    async with open_cluster(tmp_path, 3) as cluster, client_of(cluster) as kv:
        kept = await put_surely(kv, b"kept")
        await cluster.wait_applied()
        await cluster.stop(3)
        async with kv.watch(b"lost") as watch:
            lost = await put_surely(kv, b"lost")
            await anext(watch)
            await cluster.stop(1)
            await cluster.stop(2)
            alone = recovery.compare(inspected(cluster)[2:])
            assert (alone.has_quorum, alone.best.revision) == (False, kept)
            assert f"Writes after revision {kept} are lost" in alone.loss
            assert recovery.compare(inspected(cluster)).best.revision >= lost
            forced = await force(cluster, 3)
            assert (forced.old_revision, forced.removed) == (kept, (1, 2))
            assert recovery.compare(inspected(cluster)).best.member == 3
            survivor = await cluster.start(3)
            with pytest.raises(Compacted):
                await anext(watch)
        assert await kv.get(b"lost") is None
        assert (await kv.get(b"kept")).mod_revision == kept
        term = survivor.term
        for old in (1, 2):
            await cluster.start(old)
            await cluster.wait_ended(old)
        assert (sorted(cluster.removed), survivor.term) == ([1, 2], term)
        await kv.member_add(4, "m4", str(cluster.join(4, tmp_path).peer_address))
        await cluster.start(4)
        await until(lambda: survivor.status()["members"] == [3, 4])
        assert await put_surely(kv, b"new") > forced.revision


async def survivor_disk():
    """A log in several segments, whose last writes are not known to be committed."""
    disk = FakeDisk()
    wal, _ = await Wal.open(disk, Identity(1, 2, 3), segment_bytes=200)
    wal.append(HardState(2, 0, 1), [Entry(1, 1, MEMBERSHIP, encode(Configuration((1, 2, 3))))])
    for index in range(2, 8):
        put = ["put", b"%d" % index, b"v" * 50, 0, False]
        wal.append(None, [Entry(index, 2, NORMAL, pack([put]))])
        await wal.sync()
    wal.close()
    return disk


async def test_forcing_survives_a_crash_at_every_step():
    original = await survivor_disk()
    seen = set()
    for step in range(1000):
        disk = original.copy()
        disk.fail_at = step
        try:
            await recovery.force_new_quorum(disk, random.Random(1), 0.0)
            (await Wal.open(disk))[0].close()  # deletes the old files
        except Crashed:
            disk = disk.after_crash()
        else:
            break
        found = recovery.inspect(disk)
        seen.add((found.state, found.voters, found.revision))
        forced = await recovery.force_new_quorum(disk, random.Random(2), 0.0)
        _, recovered = await Wal.open(disk)
        assert recovered.snapshot_meta.voters == (2,)
        status = describe(recovered.snapshot_data)
        assert (status.keys, status.compact_revision) == (6, forced.revision)
    assert seen == {("ok", (1, 2, 3), 7), ("ok", (2,), 1_000_000_007)}


def test_restoring_one_backup_twice_uses_no_revision_twice():
    first = 50 + recovery.bump_by_clock(50, 1.8e9)
    assert 50 + recovery.bump_by_clock(50, 1.8e9 + 10) > first + 10 * 500_000
    assert recovery.bump_by_clock(first, 0.0) == 1_000_000_000  # the clock went back


def test_the_term_counts_before_the_length_and_wiped_members_do_not_count():
    known = {1: 11, 2: 12, 3: 13}
    one = MemberData(state="ok", member=1, incarnation=11, term=3, index=9, voters=(1, 2, 3))
    one = attrs.evolve(one, incarnations=known)
    longer = attrs.evolve(one, member=2, incarnation=12, term=2, index=20)
    wiped = attrs.evolve(one, member=3, incarnation=99, term=7, incarnations={})
    found = recovery.compare([longer, wiped, one])
    assert (found.best, found.has_quorum) == (one, True)
    assert [each.state for each in found.members] == ["ok", "lost", "ok"]
    assert "No acknowledged write is lost" in found.loss
    assert not recovery.compare([one, one]).has_quorum
    assert recovery.compare([MemberData(state="damaged")]).best is None
    with pytest.raises(InvalidRequest):
        recovery.compare([one, attrs.evolve(longer, cluster=5)])


async def test_a_wiped_member_says_so_and_forms_no_majority_with_another(tmp_path):
    async with open_cluster(tmp_path, 3) as cluster, client_of(cluster) as kv:
        await put_surely(kv, b"k")
        await cluster.wait_applied()
        await until(lambda: len(cluster.servers[1].status()["peers_connected"]) == 2)
        for member in (2, 3):
            await cluster.stop(member)
            shutil.rmtree(cluster.configs[member].data_dir)
        for member in (2, 3):
            await cluster.start(member)
            await until((tmp_path / f"member-{member}" / "data-lost").exists)
        assert "different log" in cluster.servers[3].status()["data_lost"]
        assert cluster.servers[1].status()["data_lost"] == ""
        for member in (1, 2, 3):
            await cluster.stop(member)
        for member in (2, 3):
            await cluster.start(member)
        await trio.sleep(0.6)
        assert [server.leader for server in cluster.servers.values()] == [0, 0]
        assert [each.state for each in inspected(cluster)] == ["ok", "lost", "lost"]


async def test_a_log_that_was_cut_short_is_reported(tmp_path):
    async with open_cluster(tmp_path, 3, election_ticks=40, campaign_at_start=True) as cluster:
        async with client_of(cluster) as kv:
            await put_surely(kv, b"k")
            member = (await cluster.wait_leader()).id % 3 + 1
            (segment,) = (tmp_path / f"member-{member}").glob("*.wal")
            await cluster.wait_applied()
            earlier = segment.read_bytes()
            await put_surely(kv, b"later")
            await cluster.wait_applied()
        await cluster.stop(member)
        segment.write_bytes(earlier)
        server = await cluster.start(member)
        await until(lambda: "its log ends at" in server.status()["data_lost"])


async def test_a_missing_log_ends_the_member(tmp_path):
    config = configs(tmp_path, 1)[1]

    async def lose_the_directory():
        async with open_server(config, OsHost()):
            shutil.rmtree(config.data_dir)
            await trio.sleep(30)

    with pytest.raises(DataLost):
        await lose_the_directory()
    with pytest.raises(DataLost):
        async with open_server(attrs.evolve(config, must_exist=True), OsHost()):
            pass
    assert recovery.inspect(OsDisk(config.data_dir)).state == "lost"


async def test_elections_say_why_they_began(tmp_path, caplog):
    caplog.set_level(logging.INFO, "raftkv")
    async with open_cluster(tmp_path, 3, election_ticks=25, campaign_at_start=True) as cluster:
        first = await cluster.wait_leader()
        assert "reason=this member has started and knows no leader" in caplog.text
        await until(
            lambda: all(each.match for each in first.replica.node.status().progress.values())
        )
        await cluster.wait_applied()
        await first.hand_over()
        second = await cluster.wait_leader(besides=first.id)
        assert f"reason=leader {first.id} handed over its leadership" in caplog.text
        await until(lambda: all(each.leader == second.id for each in cluster.servers.values()))
        await cluster.stop(second.id)
        await cluster.wait_leader()
        assert f"reason=the connection from leader {second.id} was closed" in caplog.text


async def test_a_running_member_is_not_forced_while_it_begins_a_segment(tmp_path):
    async with open_cluster(tmp_path, 1) as cluster:
        server = await cluster.wait_leader()
        disk = OsDisk(server.config.data_dir)
        await disk.replace(f"{2:016x}.wal", b"not opened yet")
        with pytest.raises(StorageFailed, match="a running member uses it"):
            await force(cluster, 1)
