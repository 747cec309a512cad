"""Watches over WebSocket get the same answers from our API server and from kube-apiserver.

Bookmarks are not compared. Only a streaming list yields one at once, and kube-apiserver 1.34 on
etcd 3.4 answers a streaming list with an error.
"""

from __future__ import annotations

from contextlib import asynccontextmanager

import orjson
import pytest
import trio
from wsproto.events import CloseConnection, Ping, TextMessage

from k8slite.bench.servers import TOKEN, open_apiserver, open_kubernetes
from tests.k8slite.apiserver.support import config_map
from tests.k8slite.apiserver.test_watch_websocket import MAPS, PROTOBUF, WATCH, handshakes
from tests.k8slite.apiserver.websocket_client import SocketWatcher

pytestmark = [
    pytest.mark.campaign,
    pytest.mark.real_clock,
    pytest.mark.tool("kube-apiserver"),
    pytest.mark.tool("etcd"),
]
TEXT = "Grüße, 世界 🎉"
# Without a resource version, kube-apiserver on etcd 3.4 fails a watch if the last write was to
# another resource, because its cache cannot learn that it is up to date.
CACHED = "resourceVersion=0"
FUTURE_LIST = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&resourceVersion=99999999"


@asynccontextmanager
async def watching(target, path, headers=None):
    stream = await trio.open_ssl_over_tcp_stream(
        target.host, target.port, ssl_context=target.context(), https_compatible=True
    )
    try:
        watch = SocketWatcher(stream)
        await watch.start(path, {**target.headers(), **(headers or {})})
        yield watch
    finally:
        await trio.aclose_forcefully(stream)


async def until_closed(watch):
    """Describe the remaining messages and the close frame."""
    seen = []
    try:
        while True:
            message = await watch.receive()
            if isinstance(message, str):
                event = orjson.loads(message)
                seen.append((event["type"], event["object"].get("data"), message[-1]))
            else:
                seen.append(message[:7] if isinstance(message, bytes) else message)
    except EOFError:
        return [*seen, watch.close_code]


async def observe(api):
    seen = {}
    for number, (headers, status) in enumerate(handshakes(TOKEN)):
        async with watching(api.target, WATCH, headers) as watch:
            assert watch.status == status, headers
            names = "accept", "protocol", "extensions"
            seen[number] = [watch.headers.get(f"sec-websocket-{name}") for name in names]
    body = orjson.dumps(config_map("a", text=TEXT))
    await trio.to_thread.run_sync(api.fetch, "POST", MAPS, body)
    briefly = f"{CACHED}&timeoutSeconds=1"
    for name, path, headers in (
        ("json", f"{WATCH}&{briefly}", None),
        ("protobuf", f"{WATCH}&{briefly}", {"Accept": PROTOBUF}),
        ("future", f"{WATCH}&{FUTURE_LIST}", None),
        ("old path", f"/api/v1/watch/namespaces/default/configmaps/a?{briefly}", None),
    ):
        async with watching(api.target, path, headers) as watch:
            seen[name] = await until_closed(watch)
    async with watching(api.target, f"{WATCH}&{CACHED}&labelSelector=none") as watch:
        await watch.send(TextMessage("ignored"))
        await watch.send(Ping(b"there?"))
        await watch.send(CloseConnection(1000))
        seen["ping and close"] = await until_closed(watch)
    async with watching(api.target, f"{WATCH}&labelSelector=%3D%3D%3D") as watch:
        seen["bad selector"] = watch.status
    return seen


async def test_both_servers_answer_alike():
    async with open_kubernetes(1) as theirs:
        expected = await observe(theirs.api)
    async with open_apiserver(1) as ours:
        assert await observe(ours.api) == expected
    assert expected["json"] == [("ADDED", {"text": TEXT}, "\n"), 1000]
