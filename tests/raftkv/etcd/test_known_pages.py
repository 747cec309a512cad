"""A member answers a range with its own pairs, and their earlier encoding, only if they match."""

import random
from collections import Counter

import pytest

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.errors import InvalidRequest
from raftkv.etcd import translate
from raftkv.etcd.shared_pairs import PairEncoder
from raftkv.mvcc.machine import Machine
from raftkv.server import known_pages
from raftkv.server.known_pages import is_known, own_page
from raftkv.wire.protocol import RANGE_IF_CHANGED
from tests.raftkv.etcd.simulated import simulate
from tests.raftkv.thresholds import shrink


def draw_write(rng):
    key = b"k%d" % rng.randrange(10)
    if rng.random() < 0.4:
        return "delete", key, None, False
    return "put", key, rng.randbytes(1), 0, False


@pytest.mark.parametrize("seed", range(4))
def test_a_page_is_known_exactly_if_it_has_not_changed(seed):
    rng = random.Random(seed)
    machine = Machine()
    outcomes = Counter()
    for _ in range(1_000):
        start, end = sorted(b"k%d" % number for number in rng.sample(range(10), 2))
        limit = rng.randint(0, 3)
        revision = machine.revision
        own = own_page(machine.store, ("range", start, end, limit, 0, False, False))
        for _ in range(rng.randint(1, 3)):
            machine.execute(draw_write(rng))
        if own:
            pairs = machine.range(start, end, limit=limit).kvs
            assert is_known(pairs, revision, len(own), own[-1][0]) == (pairs == own)
            outcomes[pairs == own] += 1
    assert min(outcomes[True], outcomes[False]) > 100


@pytest.mark.parametrize("seed", range(4))
def test_reused_encodings_equal_new_ones_and_stay_within_their_limit(seed, monkeypatch):
    shrink(monkeypatch, shared_pairs=1 + seed, shared_pair_bytes=4_000)
    rng = random.Random(seed)
    machine = Machine()
    encoder = PairEncoder()
    for _ in range(300):
        machine.execute(draw_write(rng))
        pairs = machine.range(b"k", b"l").kvs
        keys_only = rng.random() < 0.2
        expected = MESSAGES["RangeResponse"]()
        translate.add_pairs(expected, pairs, keys_only)
        assert encoder.encode(pairs, keys_only) == expected.SerializeToString()
        assert sum(len(run) for run, _ in encoder._known.values()) < 4_000 / 240
    assert encoder._known


async def listed(store, **fields):
    response = await store.call("m2", "KV/Range", key=b"k", range_end=b"l", **fields)
    return {pair.key: pair.value for pair in response.kvs}, response.count


def test_a_lagging_follower_lists_the_leaders_pairs(monkeypatch):
    outcomes = []
    monkeypatch.setattr(
        known_pages, "is_known", lambda *page: outcomes.append(is_known(*page)) or outcomes[-1]
    )

    async def story(store):
        for key in (b"k1", b"k2", b"k3"):
            await store.call("m2", "KV/Put", key=key, value=b"old")
        await listed(store, serializable=True)  # This waits until m2 has applied them.
        outcomes.clear()
        with store.lagging("m2"):
            await store.kv.put(b"k4", b"new")
            assert await listed(store, limit=2) == ({b"k1": b"old", b"k2": b"old"}, 4)
            await store.kv.delete(b"k1")
            assert await listed(store, limit=2) == ({b"k2": b"old", b"k3": b"old"}, 3)
            await store.kv.put(b"k1", b"new")
            assert await listed(store, limit=2) == ({b"k1": b"new", b"k2": b"old"}, 4)

    simulate(story)
    assert outcomes == [True, False, False]


def test_an_older_leader_gets_a_plain_range():
    async def story(store):
        await store.call("m2", "KV/Put", key=b"k1", value=b"v")
        await listed(store, serializable=True)
        del store.members.running["m1"].sessions._handlers[RANGE_IF_CHANGED]
        assert await listed(store) == ({b"k1": b"v"}, 1)

    simulate(story)


def test_a_malformed_known_page_is_refused():
    async def story(store):
        for arguments in [(), ([1, 1, b"k"],), (b"k", b"l", 0, 0, 0, [1, "1", b"k"])]:
            with pytest.raises(InvalidRequest):
                await store.kv.read((RANGE_IF_CHANGED, *arguments))

    simulate(story)
