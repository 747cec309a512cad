"""Members go on serving while they work on many keys. The limits are small here."""

import base64
import itertools
import json
import random
import urllib.request
from types import SimpleNamespace

import pytest
import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.service import Method
from raftkv.base.grpc.status import GrpcError
from raftkv.base.http.server import Request
from raftkv.base.kv import thresholds
from raftkv.client import compare, get_op, put_op
from raftkv.etcd import lists, member
from raftkv.etcd.gateway import Gateway
from raftkv.etcd.ranges import Arrangement, arranged
from raftkv.mvcc.commands import unwrapped
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.paging import Pins
from raftkv.mvcc.store import Store
from raftkv.server import reading
from raftkv.server.applying import Applier
from tests.raftkv.etcd.client import Refused
from tests.raftkv.etcd.support import in_thread, open_fronts
from tests.raftkv.server.support import client_of, open_cluster
from tests.raftkv.thresholds import shrink
from tests.waiting import until

KEYS = [b"k/%03d" % number for number in range(300)]
ALL = {"key": b"k/", "range_end": b"k0"}


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    shrink(monkeypatch, step_keys=3, short_read_keys=30, apply_events=15, page_pairs=40)


async def fill(kv, lease=0):
    for start in range(0, len(KEYS), 100):
        puts = [put_op(key, key[::-1], lease) for key in KEYS[start : start + 100]]
        revision = (await kv.txn([], puts)).revision
    return revision


async def test_raft_goes_on_within_a_deletion_and_nobody_sees_half_of_it(tmp_path, monkeypatch):
    may_end, commit_in_steps = trio.Event(), Store.commit_in_steps

    def held_up(store):
        while len(store._pending) == len(KEYS) and not may_end.is_set():
            yield
        return (yield from commit_in_steps(store))

    monkeypatch.setattr(Store, "commit_in_steps", held_up)
    counts = []
    async with open_cluster(tmp_path, 3, tick_seconds=0.05) as cluster, client_of(cluster) as kv:
        await fill(kv)
        await cluster.wait_applied()
        lease = await kv.lease_grant(1)

        async def count(serializable):
            counts.append((await kv.range(b"k/", b"k0", serializable=serializable)).count)

        async def renew():
            while not counts:
                await kv.lease_keep_alive(lease)
                await trio.sleep(0.05)

        replicas = [server.replica for server in cluster.servers.values()]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(renew)
            nursery.start_soon(kv.delete, b"k/", b"k0")
            await until(lambda: all(each.applier.is_within_command for each in replicas))
            committed = max(each.node.status().commit for each in replicas)
            before = await kv.range(b"k/", b"k0", serializable=True)
            assert ([each.key for each in before.kvs], before.count) == (KEYS, len(KEYS))
            assert await kv.get(KEYS[0], serializable=True)
            assert await kv.lease_keep_alive(lease) == 1
            nursery.start_soon(count, False)
            nursery.start_soon(kv.put, b"meanwhile", b"")
            await until(lambda: all(each.node.status().commit > committed for each in replicas))
            await trio.sleep(1.5)  # longer than the lease
            assert not counts
            may_end.set()
        assert counts == [0]
        assert await kv.leases() == [lease]
        await cluster.wait_applied()
        assert len({each.machine.digest for each in replicas}) == 1


async def test_watches_and_earlier_revisions_after_a_lease_took_many_keys(tmp_path):
    async with open_cluster(tmp_path, 1) as cluster, client_of(cluster) as kv:
        lease = await kv.lease_grant(100)
        before = await fill(kv, lease)
        async with kv.watch(b"k/1", b"k/2") as some, kv.watch(b"k/", b"k0") as every:
            await kv.lease_revoke(lease)
            assert [each.kv.key for each in (await anext(some)).events] == KEYS[100:200]
            assert [each.kv.key for each in (await anext(every)).events] == KEYS
            await kv.put(b"k/1", b"")
            assert (await anext(some)).revision == before + 2
        for serializable in (False, True):
            found = await kv.range(b"k/", b"k0", revision=before, serializable=serializable)
            assert ([each.key for each in found.kvs], found.count) == (KEYS, len(KEYS))
        found = await kv.range(b"k/", b"k0", revision=before, limit=50, keys_only=True)
        assert (len(found.kvs), found.count, found.more, found.kvs[0].value) == (50, 300, True, b"")


async def test_a_transaction_over_many_keys_is_served(tmp_path, monkeypatch):
    async with open_cluster(tmp_path, 1) as cluster, client_of(cluster) as kv:
        revision = await fill(kv)
        all_exist = [compare(b"k/", "mod", ">", 0, end=b"k0")]
        for writes in ([], [put_op(b"a", b"")]):
            found = await kv.txn(all_exist, [get_op(b"k/", b"k0"), *writes])
            assert (found.succeeded, found.revision) == (True, revision + len(writes))
            assert [each.key for each in found.results[0].kvs] == KEYS
        assert not (await kv.txn([compare(b"k/", "mod", "<", revision, end=b"k0")])).succeeded


async def test_a_list_in_pages_is_one_response(tmp_path, monkeypatch):
    async with open_fronts(tmp_path, 2) as fronts, client_of(fronts.cluster) as kv:
        await fill(kv)
        for number in (1, 2):
            found = await fronts.call("KV/Range", number, **ALL)
            assert ([each.key for each in found.kvs], found.count) == (KEYS, len(KEYS))
        body = json.dumps({name: base64.b64encode(key).decode() for name, key in ALL.items()})
        url = f"http://{fronts.addresses[1]}/v3/kv/range"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        answer = json.loads(await in_thread(lambda: opener.open(url, body.encode()).read()))
        assert [base64.b64decode(each["key"]) for each in answer["kvs"]] == KEYS
        assert list(answer) == ["header", "kvs", "count"]

        found = await fronts.call("KV/Range", **ALL, sort_order=2, limit=50)
        assert ([each.key for each in found.kvs], found.more) == (KEYS[:-51:-1], True)
        found = await fronts.call("KV/Range", **ALL, sort_order=2)
        assert [each.key for each in found.kvs] == KEYS[::-1]

        async def list_all():
            assert len((await fronts.call("KV/Range", **ALL)).kvs) == len(KEYS)

        shrink(monkeypatch, large_response_bytes=0, response_memory_bytes=2000)
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(list_all)


@pytest.mark.parametrize("loses_pin", [False, True])
async def test_a_list_of_the_newest_revision_survives_a_compaction(
    tmp_path, monkeypatch, loses_pin
):
    """With its pin, a list needs one attempt. Without it, as after a failover, it starts again."""
    attempts = [*4 * [True], False] if loses_pin else [True]
    range_result, compactions = reading.range_result, iter(2 * attempts)

    def compacting(machine, arguments):
        if not arguments[3] and next(compactions):
            result = range_result(machine, arguments)
            if loses_pin:
                machine.store.pins = Pins()
            machine.apply(["put", KEYS[-1], b"", 0, False])
            machine.apply(["compact", machine.revision])
            return result
        return range_result(machine, arguments)

    async with open_fronts(tmp_path) as fronts, client_of(fronts.cluster) as kv:
        await fill(kv)
        monkeypatch.setattr(reading, "range_result", compacting)
        assert len((await kv.range(b"k/", b"k0")).kvs) == len(KEYS)
        assert len((await fronts.call("KV/Range", **ALL)).kvs) == len(KEYS)
        assert next(compactions, None) is None


def test_pages_are_arranged_as_the_whole_range_is():
    rng = random.Random(1)
    pairs = [[key, b"%d" % rng.randrange(9), *rng.choices(range(1, 9), k=3), 0] for key in KEYS]
    for order, target, limit, least in itertools.product(range(3), range(5), (0, 7, 90), (0, 5)):
        request = MESSAGES["RangeRequest"](
            sort_order=order, sort_target=target, limit=limit, min_mod_revision=least
        )
        arrangement, found = Arrangement(request), []
        for start in range(0, len(pairs), 30):
            if not arrangement.is_complete:
                found += arrangement.add(pairs[start : start + 30])
        assert ([*found, *arrangement.rest()], arrangement.is_cut) == arranged(request, pairs)


async def test_a_follower_refuses_what_it_cannot_pass_on_and_then_serves_again(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(member, "WAITING_BYTES_MAX", 250_000)
    outcomes = []

    async def put():
        try:
            await fronts.call("KV/Put", follower, key=b"k", value=bytes(100_000))
            outcomes.append("ok")
        except Refused as error:
            outcomes.append(error.args[1])

    def withhold_puts(proposals):
        """Members that have just started propose commands of their own."""
        puts = [each for each in proposals if unwrapped(each.command)[0] == "put"]
        withheld.extend(puts)
        if others := [each for each in proposals if each not in puts]:
            propose(others)

    async with open_fronts(tmp_path, 3) as fronts:
        for number in (1, 2, 3):  # The first calls are slow, and can cause an election.
            await fronts.call("KV/Put", number, key=b"k")
        leader = await fronts.cluster.wait_leader()
        follower, withheld, propose = leader.id % 3 + 1, [], leader.replica._propose
        await put()
        with monkeypatch.context() as patch:
            patch.setattr(leader.replica, "_propose", withhold_puts)
            async with trio.open_nursery() as nursery:
                for _ in range(5):
                    nursery.start_soon(put)
                await until(lambda: len(outcomes) == len(withheld) == 3)
                patch.undo()
                leader.inbox.propose(withheld)
        await put()
    assert outcomes == ["ok", *2 * ["etcdserver: too many requests"], *4 * ["ok"]]


async def test_many_short_deletions_in_one_entry_leave_turns_to_raft(tmp_path, monkeypatch):
    advance, deleted = Applier.advance, []

    def counting(applier, committed):
        before = len(applier.machine.store.index.live)
        advance(applier, committed)
        deleted.append(before - len(applier.machine.store.index.live))

    async with open_cluster(tmp_path, 1) as cluster, client_of(cluster) as kv:
        await fill(kv)
        monkeypatch.setattr(Applier, "advance", counting)
        async with kv.watch(b"k/", b"k0") as watch, trio.open_nursery() as nursery:
            for first, last in zip(KEYS[::2], KEYS[1::2], strict=True):
                nursery.start_soon(kv.delete, first, last + b"\0")
            told = []
            while len(told) < len(KEYS):
                told += [each.kv.key for each in (await anext(watch)).events]
    assert (sorted(told), sum(deleted)) == (KEYS, len(KEYS))
    assert max(deleted) <= thresholds.current.apply_events + thresholds.current.step_keys


async def test_a_large_list_waits_for_unread_ones_but_not_forever(monkeypatch, autojump_clock):
    async def pages(*_):
        yield [(key, b"", 2, 2, 1, 0) for key in KEYS], len(KEYS), False, 2

    shrink(monkeypatch, large_response_bytes=0, response_memory_bytes=100)
    service = lists.Lists(SimpleNamespace(pages=pages, header=lambda _: None))
    request = MESSAGES["RangeRequest"](**ALL)
    unread = await service.answer(request)
    with pytest.raises(GrpcError, match="not reading their large responses"):
        await service.answer(request)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(service.answer, request)
        while unread:  # A slow reader delays the list, but does not fail it.
            await trio.sleep(1)
            assert nursery.child_tasks
            unread.popleft()


@pytest.mark.parametrize("sort_order", [0, 2])
async def test_a_waiting_list_reads_no_further_pages_and_keeps_its_revision(
    monkeypatch, autojump_clock, sort_order
):
    machine, pages, found = Machine(), [], []
    for key in KEYS:
        machine.execute(("put", key, b"", 0, False))

    class Direct(member.Member):
        def header(self, revision):
            return None

        async def read(self, _, *arguments, near):
            result = reading.range_result(machine, arguments)
            pages.extend(result[0][:1])
            return result

    async def list_all():
        response = (await service.answer(request)).SerializeToString()
        found.extend(each.key for each in lists.RangeResponse.FromString(response).kvs)

    shrink(monkeypatch, large_response_bytes=0, response_memory_bytes=100)
    local = SimpleNamespace(own_page=lambda operation: [])
    service = lists.Lists(Direct(local, None, None, None, "", 1.0))
    request = MESSAGES["RangeRequest"](**ALL, revision=machine.revision, sort_order=sort_order)
    unread = await service.answer(request)
    pages.clear()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(list_all)
        await trio.sleep(1)
        machine.execute(("delete", b"k/", b"k0", False))
        machine.execute(("compact", machine.revision))
        for _ in range(20):
            await trio.sleep(1)
            machine.store.pins.expire(trio.current_time())
            machine.store.sweep()
        assert len(pages) == 1
        unread.clear()
    assert sorted(found) == KEYS


async def test_a_large_json_list_counts_as_memory_until_it_is_read(monkeypatch, autojump_clock):
    async def pages(*_):
        yield [(key, b"", 2, 2, 1, 0) for key in KEYS], len(KEYS), False, 2

    shrink(monkeypatch, large_response_bytes=0, response_memory_bytes=100)
    service = lists.Lists(SimpleNamespace(pages=pages, header=lambda at: {"revision": at}))
    method = Method(MESSAGES["RangeRequest"], lambda _, request: service.answer(request))
    gateway = Gateway({"/etcdserverpb.KV/Range": method}, None)
    request = Request("POST", "/v3/kv/range", {}, None, body=b'{"key": "aw=="}')
    unread = await gateway.answer(request).wait()
    assert b"not reading their large responses" in (await gateway.answer(request).wait()).body
    answer = json.loads(b"".join([chunk async for chunk in unread.body]))
    assert [base64.b64decode(each["key"]) for each in answer["kvs"]] == KEYS
    assert (await gateway.answer(request).wait()).status == 200
