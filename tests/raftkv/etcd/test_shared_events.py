"""A member encodes an event once, however many watches and streams get it."""

import contextlib

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.etcd import translate, watch
from tests.raftkv.etcd.simulated import simulate

STREAMS, WATCHES = 3, 20


def test_an_event_is_encoded_once_with_and_once_without_its_previous_value(monkeypatch):
    encoded = []
    monkeypatch.setattr(watch, "event", lambda row: encoded.append(row) or translate.event(row))

    async def story(store):
        await store.call("m2", "KV/Put", key=b"k", value=b"old")
        async with contextlib.AsyncExitStack() as stack:
            streams = []
            for _ in range(STREAMS):
                call = await stack.enter_async_context(store.stream("m2", "Watch/Watch"))
                streams.append(aiter(call))
                for number in range(WATCHES):
                    create = {"key": b"k", "prev_kv": number % 2 == 1}
                    await call.send(MESSAGES["WatchRequest"](create_request=create))
                    assert (await anext(streams[-1])).created
            revision = await store.kv.put(b"k", b"new")
            for stream in streams:
                responses = [await anext(stream) for _ in range(WATCHES)]
                assert sorted(response.watch_id for response in responses) == list(range(WATCHES))
                for response in responses:
                    (event,) = response.events
                    assert (response.header.revision, event.kv.value) == (revision, b"new")
                    assert event.prev_kv.value == (b"old" if response.watch_id % 2 else b"")

    simulate(story)
    assert len(encoded) == 2
