"""Each kind of load of `raftkv bench etcd-api` does the work that its name says."""

import contextlib

import pytest
import trio

from raftkv.base.cli.progress import open_progress
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.bench.latency import sample_count
from raftkv.bench.load import protocols
from raftkv.bench.load.etcd_watches import generate
from raftkv.bench.load.protocols import LEASE, RANGE_KEYS, TXN_PUTS
from raftkv.bench.load.sockets import LoadSocket
from raftkv.bench.load.sources import key_of
from raftkv.bench.scenarios import etcd_api
from raftkv.bench.stores.filling import fill
from raftkv.bench.stores.table import open_store
from raftkv.client import connect
from tests.raftkv.etcd.support import in_thread, open_fronts


@pytest.mark.real_clock
async def test_each_kind_of_request_has_its_effect(tmp_path):
    async with open_fronts(tmp_path) as fronts:

        def ask(*requests):
            with contextlib.closing(LoadSocket(fronts.addresses[1], "etcd", None)) as socket:
                for request in requests:
                    socket.ask([(0, request)])
                    while not socket.receive():
                        pass

        puts = [("put", key_of(number), b"v") for number in (0, RANGE_KEYS - 1, RANGE_KEYS)]
        others = [(op, b"t", b"v") for op in ("txn", "range", "grant", "keep_alive")]
        await in_thread(lambda: ask(*puts, *others))
        assert (await fronts.call("KV/Range", key=b"t", range_end=b"u")).count == TXN_PUTS
        ranged = MESSAGES["RangeRequest"].FromString(protocols._RANGE)
        assert (
            await fronts.call("KV/Range", key=ranged.key, range_end=ranged.range_end)
        ).count == 2
        renewed = MESSAGES["LeaseKeepAliveRequest"].FromString(protocols._RENEWAL).ID
        assert (await fronts.call("Lease/LeaseTimeToLive", ID=renewed)).TTL > 0


@pytest.mark.real_clock
@pytest.mark.parametrize("rate", [0, 200])
async def test_the_watch_load_times_every_event_of_every_watch(tmp_path, rate):
    async with open_fronts(tmp_path) as fronts:
        found = await in_thread(lambda: generate([fronts.addresses[1]], 2, 5, 12, rate))
    assert sample_count(found["histogram_us"]) == 2 * 5 * 12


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
