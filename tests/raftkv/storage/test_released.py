"""Data of log format 1, with `raftkvF1` and `raftkvS3`, as commit 10e5bfd6 wrote it.

It holds k0 to k8 (k0 with lease 7); k9 was deleted at revision 12.
"""

from __future__ import annotations

import random
import shutil
from pathlib import Path

import pytest

from raftkv.base.linux.host import OsDisk
from raftkv.recovery import restore_member
from raftkv.storage.replay import replay
from tests.raftkv.server.support import client_of, open_cluster

RELEASED = Path(__file__).parent / "released"


@pytest.mark.parametrize("source", ["directory", "backup"])
async def test_it_opens_and_takes_writes_of_sessions(tmp_path, source):
    directory = tmp_path / "member-1"
    if source == "directory":
        shutil.copytree(RELEASED / "data", directory)
        found = replay(OsDisk(directory))
        assert (found.format, found.snapshot_data[:8]) == (1, b"raftkvS3")
    else:
        await restore_member(
            OsDisk(directory),
            (RELEASED / "backup").read_bytes(),
            cluster="raftkv",
            member=1,
            voters=[1],
            bump_revision=0,
            rng=random.Random(1),
        )
    for revision in (13, 14):
        async with open_cluster(tmp_path, 1) as cluster, client_of(cluster) as kv:
            values = [pair.value for pair in (await kv.range(b"k", b"l")).kvs]
            assert values == [b"v%d" % number for number in range(9)]
            assert (await kv.get(b"k9", revision=11)).value == b"v9"
            assert (await kv.lease_time_to_live(7))[2] == [b"k0"]
            assert await kv.put(b"new", b"") == revision
    assert replay(OsDisk(directory)).format == 2
