"""Watches deliver revisions of any size, in messages that default gRPC clients accept."""

import contextlib
import json
import urllib.request

import grpc
import pytest

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.client import put_op
from tests.raftkv.etcd.client import Stream
from tests.raftkv.etcd.support import in_thread, open_fronts
from tests.raftkv.server.support import client_of
from tests.raftkv.thresholds import TINY, shrink


def history(address, count, **options):
    """Read `count` events with a client that has gRPC's default limits. Returns the responses."""
    with (
        grpc.insecure_channel(str(address)) as channel,
        contextlib.closing(
            Stream(channel, "/etcdserverpb.Watch/Watch", "WatchResponse", None)
        ) as stream,
    ):
        create = {"key": b"\0", "range_end": b"\0", **options}
        stream.send(MESSAGES["WatchRequest"](create_request=create))
        assert stream.receive().created
        responses = []
        while sum(len(each.events) for each in responses) < count:
            responses.append(stream.receive())
            assert not responses[-1].canceled
        return responses


async def test_a_default_client_receives_a_long_history_and_a_fragmented_revision(tmp_path):
    async with open_fronts(tmp_path) as fronts, client_of(fronts.cluster) as kv:
        address = fronts.addresses[1]
        for number in range(10):
            await kv.txn([], [put_op(b"%d/%d" % (number, n), bytes(300_000)) for n in range(2)])
        found = await in_thread(lambda: history(address, 20, start_revision=1))
        assert not any(len(each.events) % 2 or each.fragment for each in found)
        await kv.delete(b"\0", b"\0")
        options = {"start_revision": 12, "prev_kv": True, "fragment": True}
        *fragments, last = await in_thread(lambda: history(address, 20, **options))
        assert ({each.fragment for each in fragments}, last.fragment) == ({True}, False)


@pytest.mark.parametrize("keys", [125, pytest.param(51_000, marks=pytest.mark.long)])
async def test_a_large_deletion_arrives_in_one_response(tmp_path, monkeypatch, keys):
    if keys < 1000:
        shrink(monkeypatch, **TINY)
    # The large case needs seconds of CPU time, for which it may compete with whole clusters.
    async with open_fronts(tmp_path, test_seconds=120) as fronts, client_of(fronts.cluster) as kv:
        for start in range(0, keys, 125):
            await kv.txn([], [put_op(b"%06d" % n, b"") for n in range(start, start + 125)])
        async with kv.watch(b"\0", b"\0") as watch:
            await kv.delete(b"\0", b"\0")
            revision, events = await anext(watch)
        address = fronts.addresses[1]
        (response,) = await in_thread(lambda: history(address, keys, start_revision=revision))
        assert len(events) == len(response.events) == keys

        def watch_as_json():
            create = {"key": "AA==", "range_end": "AA==", "start_revision": revision}
            body = json.dumps({"create_request": create}).encode()
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with opener.open(f"http://{address}/v3/watch", body, timeout=30) as lines:
                lines.readline()
                return json.loads(lines.readline())["result"]

        assert len((await in_thread(watch_as_json))["events"]) == keys
