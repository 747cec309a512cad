"""A store's backup shows the moment of its start, and restoring it begins a new history."""

from types import SimpleNamespace

import pytest

from raftkv.base.linux.host import OsDisk
from raftkv.errors import InvalidRequest, TooManyRequests
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.members import MemberInfo
from raftkv.mvcc.steps import finish
from raftkv.server import backups
from raftkv.storage import backup
from raftkv.storage.replay import Identity
from tests.raftkv.mvcc.test_permissions import protected
from tests.safety.test_mvcc import machine_after, overwrite_and_compact, put, sweep


@pytest.mark.parametrize("piece_bytes", [1, 1000])
def test_overlapping_slow_backups_each_keep_their_revision(monkeypatch, piece_bytes):
    monkeypatch.setattr(backups, "PIECE_BYTES", piece_bytes)
    machine = machine_after(put(b"a"), put(b"b"), ["compact", 3], ["session_open", 7])
    server = backups.Backups()
    expected = {}
    for client in (1, 2):
        expected[client] = b"".join(machine.snapshot_parts(sessions=False))
        assert server.open(client, machine, 0) == [machine.revision]
        machine.execute(put(b"a"))
    for client, whole in expected.items():
        data = b""
        overwrite_and_compact(machine)
        while piece := server.read(client)[0]:
            data += piece
            server.expire((client - 1) * len(data) * backups.OPEN_SECONDS)
        assert data == whole
        with pytest.raises(InvalidRequest):
            server.read(client)


def test_abandoned_backups_are_limited_and_release_their_history(monkeypatch):
    monkeypatch.setattr(backups, "PIECE_BYTES", 1)
    machine = machine_after(put(b"a"))
    server = backups.Backups()
    for client in (*range(backups.OPEN_MAX), 0):
        server.open(client, machine, 50)
    server.read(0)
    overwrite_and_compact(machine)
    for now in (50, 49 + backups.OPEN_SECONDS):
        server.expire(now)
        with pytest.raises(TooManyRequests):
            server.open(99, machine, now)
    server.expire(51 + backups.OPEN_SECONDS)
    sweep(machine)
    assert machine.size == 0


async def test_members_share_a_lineage_only_if_they_were_restored_alike(monkeypatch):
    written = []

    async def write(disk, *arguments):
        written.append(arguments)

    machine = machine_after(put(b"a"), ["session_open", 7], ["member_info", 9, "", "", "", 99])

    async def restored(source=machine, cluster=1, member=1, voters=(1, 2), bump=0, members=()):
        identity = Identity(cluster, member, member)
        await backup.restore(
            SimpleNamespace(names=list), source.snapshot(), identity, voters, bump, members
        )
        return Machine.restore(written[-1][1].data)

    monkeypatch.setattr(backup, "begin_log", write)
    monkeypatch.setattr(backup, "write_ancestors", write)
    first = await restored()
    assert (written[0], first.revision, [*first.members], len(first.sessions)) == (
        ([99],),
        2,
        [],
        0,
    )
    assert (await restored(member=2, voters=(2, 1))).hash() == first.hash()
    changes = [{"source": protected()}, {"cluster": 2}, {"voters": (1,)}, {"bump": 5}]
    others = [await restored(**change) for change in changes]
    assert len({store.members.lineage for store in (machine, first, *others)}) == 6
    member = MemberInfo(1, "a", "", "", 0)
    named = await restored(members=[member])
    assert [*named.members] == [member]
    assert named.members.version == others[0].members.version > first.members.version
    assert backup.describe(machine.snapshot()).hash == finish(first.hash_kv())[2]


async def test_a_restore_never_overwrites_a_log(tmp_path):
    arguments = (OsDisk(tmp_path), Machine().snapshot(), Identity(1, 1, 1), (1,), 0)
    await backup.restore(*arguments)
    with pytest.raises(InvalidRequest):
        await backup.restore(*arguments)
