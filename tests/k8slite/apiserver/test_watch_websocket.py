"""Watches over WebSocket. tests/differential/test_watch_websocket.py asks kube-apiserver too."""

from __future__ import annotations

import base64
import random
from types import SimpleNamespace

import orjson
import pytest
import trio
from wsproto.connection import Connection, ConnectionType
from wsproto.events import CloseConnection, Ping, Pong, TextMessage

from k8slite.apiserver.http.message import chunk
from k8slite.apiserver.http.websocket_stream import MessageWriter
from k8slite.streaming.websocket import server_frame
from tests.k8slite.apiserver.support import (
    ADMIN,
    ALICE,
    config_map,
    open_session,
    open_test_apiserver,
    open_watch,
)
from tests.k8slite.apiserver.websocket_client import open_socket_watch

MAPS = "/api/v1/namespaces/default/configmaps"
WATCH = f"{MAPS}?watch=true"
PROTOBUF = "application/vnd.kubernetes.protobuf"
PROTOCOL = "Sec-WebSocket-Protocol"


def token_protocol(token):
    encoded = base64.urlsafe_b64encode(token.encode()).rstrip(b"=").decode()
    return f"base64url.bearer.authorization.k8s.io.{encoded}"


def handshakes(token):
    """Return changes to the headers of a request with this token, and the status for each."""
    hidden = token_protocol(token)
    return [
        ({}, 101),
        ({"Upgrade": "WebSocket", "Connection": "keep-alive, Upgrade"}, 101),
        ({"Sec-WebSocket-Key": "short"}, 101),
        ({"Sec-WebSocket-Extensions": "permessage-deflate"}, 101),
        ({PROTOCOL: "anything"}, 101),
        ({"Authorization": None, PROTOCOL: f"{hidden}, base64.binary.k8s.io"}, 101),
        ({"Connection": None}, 200),
        ({"Sec-WebSocket-Key": None}, 400),
        ({"Sec-WebSocket-Version": "8"}, 400),
        ({PROTOCOL: "one, two"}, 400),
        ({"Authorization": None, PROTOCOL: hidden}, 401),
        ({"Authorization": None, PROTOCOL: f"{hidden}, {hidden}, other"}, 401),
        ({"Authorization": None, PROTOCOL: f"{token_protocol('wrong')}, other"}, 401),
        ({"Authorization": None, PROTOCOL: f"{token_protocol('')}!, other"}, 401),
        ({"Authorization": None}, 403),
        ({"Origin": None}, 403),
        ({"Origin": "null"}, 403),
        ({"Accept": "application/yaml"}, 406),
    ]


async def wait_until(condition):
    with trio.fail_after(20):
        while not condition():
            await trio.sleep(0.01)


async def test_handshakes_get_the_statuses_of_kube_apiserver(server):
    for headers, status in handshakes(ADMIN):
        async with open_socket_watch(server, WATCH, headers=headers) as watch:
            assert watch.status == status, headers


async def test_a_token_in_a_subprotocol_is_authorized_and_not_sent_back(server):
    for token, status, protocol in ((ADMIN, 101, "v1"), (ALICE, 403, None)):
        headers = {PROTOCOL: f"{token_protocol(token)}, v1"}
        async with open_socket_watch(server, WATCH, token="", headers=headers) as watch:
            assert (watch.status, watch.headers.get(PROTOCOL.lower())) == (status, protocol)


async def test_each_event_is_one_text_message_in_utf8(server, session):
    texts = {"a": "Grüße, 世界 🎉\u2028\r\n", "b": "é" * 100_000}
    for name, text in texts.items():
        await session.call("POST", MAPS, config_map(name, text=text))
    async with open_socket_watch(server, WATCH) as watch, open_watch(server, WATCH) as plain:
        assert watch.headers["sec-websocket-accept"] == "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
        await session.call("DELETE", f"{MAPS}/a")
        for name in "aba":
            event = await watch.next()
            assert event["object"]["data"]["text"] == texts[name]
            assert event == await plain.next()


async def test_a_protobuf_event_is_one_binary_message_without_a_length_prefix(server, session):
    async with open_socket_watch(server, WATCH, headers={"Accept": PROTOBUF}) as watch:
        await session.call("POST", MAPS, config_map("a", text="line\r\nbreak"))
        message = await watch.receive()
    assert message.startswith(b"\x0a\x05ADDED")
    assert b"line\r\nbreak" in message


async def test_a_timeout_sends_a_bookmark_and_then_a_close_frame(server, session):
    path = f"{WATCH}&timeoutSeconds=3&allowWatchBookmarks=true"
    async with open_socket_watch(server, path) as watch:
        await session.call("POST", "/api/v1/namespaces", {"metadata": {"name": "a"}})
        assert (await watch.next())["type"] == "BOOKMARK"
        with pytest.raises(EOFError):
            await watch.next()
        assert watch.ended


async def test_an_expired_version_is_an_error_event_before_a_close_frame():
    async with open_test_apiserver(watch_history_events=3) as server:
        async with open_session(server) as session:
            for number in range(6):
                await session.call("POST", MAPS, config_map(f"c{number}"))
        async with open_socket_watch(server, f"{WATCH}&resourceVersion=5") as watch:
            event = await watch.next()
            assert (event["type"], event["object"]["code"]) == ("ERROR", 410)
            with pytest.raises(EOFError):
                await watch.next()
            assert watch.ended


async def test_pings_are_answered_and_messages_are_ignored(server, session):
    async with open_socket_watch(server, WATCH) as watch:
        await watch.send(TextMessage("ignored"))
        await watch.send(Ping(b"there?"))
        assert await watch.receive() == Pong(b"there?")
        await session.call("POST", MAPS, config_map("a"))
        assert await watch.brief() == ("ADDED", "a")


@pytest.mark.parametrize("politely", [True, False])
async def test_a_client_that_leaves_ends_its_watch_and_its_audit_record(tmp_path, politely):
    policy, log = tmp_path / "policy.yaml", tmp_path / "audit.log"
    policy.write_text(
        "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, verbs: [watch]}]}"
    )
    async with open_test_apiserver(audit_policy=str(policy), audit_log=str(log)) as server:
        async with open_socket_watch(server, WATCH) as watch:
            if politely:
                await watch.send(CloseConnection(1000))
                with pytest.raises(EOFError):
                    await watch.next()
                assert watch.ended
        await wait_until(lambda: log.exists() and "ResponseComplete" in log.read_text())
    events = [orjson.loads(line) for line in log.read_bytes().splitlines()]
    assert [(event["stage"], event.get("responseStatus", {}).get("code")) for event in events] == [
        ("RequestReceived", None),
        ("ResponseStarted", 101),
        ("ResponseComplete", 101),
    ]
    assert {event["user"]["username"] for event in events} == {"admin"}


async def test_a_slow_reader_is_disconnected_without_a_gap_in_its_events():
    async with (
        open_test_apiserver(watch_queue_events_max=5) as server,
        open_session(server) as session,
        open_socket_watch(server, WATCH) as watch,
    ):
        connections, created = server.core.connections, 0
        await session.call("GET", MAPS)
        with_watch = connections.open
        while connections.open == with_watch:
            assert created < 500, "the watch is never dropped"
            await session.call("POST", MAPS, config_map(f"c{created}", text="x" * 500_000))
            created += 1
        names = []
        with pytest.raises((EOFError, trio.BrokenResourceError)):  # noqa: PT012
            while True:
                names.append((await watch.brief())[1])
    assert names == [f"c{number}" for number in range(len(names))]
    assert len(names) < created


@pytest.mark.parametrize("length", [0, 125, 126, 65_535, 65_536])
def test_frames_of_each_length_encoding_are_valid(length):
    client = Connection(ConnectionType.CLIENT)
    client.receive_data(server_frame(b"x" * length, text=False))
    (message,) = client.events()
    assert (message.data, message.message_finished) == (b"x" * length, True)


class NarrowConnection:
    """A Writer that accepts a random number of bytes at a time."""

    def __init__(self, rng):
        self.rng = rng
        self.sent = b""

    def send_now(self, data):
        count = self.rng.randrange(2 * len(data) + 1)
        self.sent += data[:count]
        return data[count:] or None

    async def send(self, data):
        while data := self.send_now(data):
            await trio.lowlevel.checkpoint()


@pytest.mark.parametrize("seed", range(10))
async def test_control_frames_never_split_or_reorder_messages(seed):
    rng = random.Random(seed)
    connection = NarrowConnection(rng)
    writer = MessageWriter(connection, lambda data: b"<%b>" % data)

    async def pause():
        for _ in range(rng.randrange(4)):
            await trio.lowlevel.checkpoint()

    async def pong():
        for _ in range(50):
            await writer.send_frames(b"<pong>")
            await pause()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(pong)
        for number in range(0, 100, 2):
            rest = writer.send_now(chunk(b"%d\r\n" % number) + chunk(b"%d\r\n" % (number + 1)))
            await pause()
            if rest is not None:
                await writer.send(rest)
    frames = connection.sent[1:-1].split(b"><")
    assert [frame for frame in frames if frame != b"pong"] == [b"%d\r\n" % n for n in range(100)]
    assert frames.count(b"pong") == 50


async def test_nothing_follows_an_interrupted_frame():
    async def stall(data):
        await trio.sleep_forever()

    writer = MessageWriter(SimpleNamespace(send=stall), bytes)
    with trio.move_on_after(0.01):
        await writer.send(chunk(b"event"))
    with pytest.raises(trio.BrokenResourceError):
        await writer.send_frames(b"close")
