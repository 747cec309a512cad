"""Each kind of load of `raftkv bench etcd-api` does the work that its name says."""

import pytest
import trio

from raftkv.base.cli.progress import open_progress
from raftkv.bench.load.protocols import LEASE, TXN_PUTS
from raftkv.bench.scenarios import etcd_api
from raftkv.bench.stores.filling import fill
from raftkv.bench.stores.table import open_store
from raftkv.client import connect


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.tool("etcd")
@pytest.mark.parametrize("store", [etcd_api.OURS, etcd_api.THEIRS])
async def test_a_round_has_a_figure_for_every_load(store, tmp_path):
    with trio.fail_after(240):
        async with (
            open_progress(1) as progress,
            open_store(store, 3, parent=str(tmp_path)) as running,
        ):
            await fill(running, etcd_api.KEYS, 256)
            found = await etcd_api._one_round(running, 1.0, progress)
            assert set(found.values) == set(etcd_api.TARGETS) - {etcd_api.MEMORY}
            assert all(value > 0 for value in found.values.values())
            if store == etcd_api.OURS:
                async with connect(*running.endpoints) as kv:
                    assert await kv.lease_keep_alive(LEASE)
                    keys = (await kv.range(b"bench/", b"bench0", keys_only=True)).kvs
                added = len(keys) - etcd_api.KEYS
                assert (added > 0, added % TXN_PUTS) == (True, 0)
