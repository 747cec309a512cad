"""The messages of `RangeStream` merge into the response of `Range`."""

import itertools

import pytest

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.status import GrpcError, Status
from tests.raftkv.etcd.simulated import simulate
from tests.raftkv.thresholds import shrink

EVERYTHING = {"key": b"k", "range_end": b"l"}


async def chunks(store, **fields):
    async with store.stream("m2", "KV/RangeStream", MESSAGES["RangeRequest"](**fields)) as call:
        return [response.range_response async for response in call]


def test_merged_messages_equal_the_unary_response_and_only_the_last_has_a_header(monkeypatch):
    shrink(monkeypatch, page_pairs=7, message_bytes=500)

    async def story(store):
        revisions = [await store.kv.put(b"k%02d" % n, bytes(10 * n)) for n in range(20)]
        assert len(await chunks(store, **EVERYTHING)) > 5
        ranges = [EVERYTHING, {"key": b"k03"}, {"key": b"none"}]
        options = [{}, {"keys_only": True}, {"count_only": True}, {"serializable": True}]
        options += [{"revision": revisions[9]}, {"sort_order": 1}]
        for keys, option, limit in itertools.product(ranges, options, (0, 1, 7, 20)):
            found = await chunks(store, **keys, **option, limit=limit)
            merged = MESSAGES["RangeResponse"]()
            for chunk in found:
                assert chunk.ByteSize() <= 550
                merged.MergeFrom(chunk)
            assert merged == await store.call("m2", "KV/Range", **keys, **option, limit=limit)
            assert {field.name for chunk in found[:-1] for field, _ in chunk.ListFields()} <= {
                "kvs"
            }

    simulate(story)


def test_unsupported_and_invalid_requests_are_refused():
    async def story(store):
        for fields, status in [
            ({"key": b"k", "sort_order": 2}, Status.UNIMPLEMENTED),
            ({"key": b"k", "min_mod_revision": 2}, Status.UNIMPLEMENTED),
            ({"key": b"k", "revision": 99}, Status.OUT_OF_RANGE),
            ({}, Status.INVALID_ARGUMENT),
        ]:
            with pytest.raises(GrpcError) as raised:
                await chunks(store, **fields)
            assert raised.value.status is status

    simulate(story)
