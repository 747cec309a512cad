"""Small events are sent without a task, and never overtake those that a task has to send."""

import random
from collections import Counter

import pytest
import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.etcd.watch import WatchCall
from tests.raftkv.etcd.simulated import simulate
from tests.raftkv.thresholds import shrink

PUTS = 60


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("member", ["m1", "m2"])
def test_events_of_all_sizes_reach_a_slow_reader_in_order(monkeypatch, member, seed):
    rng = random.Random(seed)
    offers = Counter()
    send_at_once = WatchCall._send_at_once

    def counted(*arguments):
        offers[is_sent := send_at_once(*arguments)] += 1
        return is_sent

    monkeypatch.setattr(WatchCall, "_send_at_once", counted)

    async def story(store):
        written = {}

        async def put():
            await trio.sleep(rng.randrange(8) / 4)
            size = rng.choice([1, 1, 1, 8_000, 20_000, 900_000])
            written[await store.kv.put(b"k", bytes(size))] = size

        async with store.stream(member, "Watch/Watch") as call:
            responses = aiter(call)
            for _ in range(2):
                await call.send(MESSAGES["WatchRequest"](create_request={"key": b"k"}))
                assert (await anext(responses)).created
            written[await store.kv.put(b"k", b"")] = 0
            seen = {0: [], 1: []}
            headers = []
            async with trio.open_nursery() as nursery:
                for _ in range(PUTS):
                    nursery.start_soon(put)
                while min(map(len, seen.values())) <= PUTS:
                    response = await anext(responses)
                    pairs = [(e.kv.mod_revision, len(e.kv.value)) for e in response.events]
                    seen[response.watch_id] += pairs
                    headers.append(response.header.revision)
                    await trio.sleep(rng.choice([0, 0, 0.3]))
        assert seen[0] == seen[1] == sorted(written.items())
        assert headers == sorted(headers)

    simulate(story, seed)
    assert min(offers[True], offers[False]) > 0


def test_a_small_event_waits_for_a_large_one_that_is_applied_in_the_same_turn(monkeypatch):
    shrink(monkeypatch, push_bytes=1_000)

    async def story(store):
        async with store.stream("m2", "Watch/Watch") as call:
            responses = aiter(call)
            await call.send(MESSAGES["WatchRequest"](create_request={"key": b"k"}))
            assert (await anext(responses)).created
            with store.lagging("m2"):
                revisions = [await store.kv.put(b"k", bytes(size)) for size in (20_000, 1)]
                await trio.sleep(0.5)
            events = [(await anext(responses)).events[0] for _ in revisions]
            assert [event.kv.mod_revision for event in events] == revisions

    simulate(story)
