"""HTTP/2 connections with a stand-in handler, in virtual time: flow control, limits and GOAWAY."""

from __future__ import annotations

import gzip
from functools import partial

import pytest
import trio
from h2.errors import ErrorCodes
from h2.events import ConnectionTerminated, PingAckReceived
from trio.testing import lockstep_stream_pair, memory_stream_pair

from k8slite.apiserver.http import buffers, http2_connection
from k8slite.apiserver.http.connection import serve_connection
from k8slite.apiserver.http.connection_tracker import ConnectionTracker
from k8slite.apiserver.http.message import Response, StreamResponse, chunk
from tests.k8slite.apiserver.http2_client import Http2Client
from tests.raftkv.base.grpc.test_http2 import frame

BODY_BYTES_MAX = 2_000_000
LARGE = b"".join(b"%07d\n" % number for number in range(50_000))


class Site:
    """A server whose paths name what the handler does."""

    def __init__(self, nursery):
        self.tracker, self.nursery = ConnectionTracker(2), nursery
        self.requests, self.waiting, self.release = [], 0, trio.Event()
        nursery.start_soon(self.tracker.run)

    def connect(self, pair=memory_stream_pair):
        ours, theirs = pair()
        assert self.tracker.enter()
        self.nursery.start_soon(self._serve, theirs)
        return Http2Client(ours)

    async def _serve(self, stream):
        options = {"body_bytes_max": BODY_BYTES_MAX, "crowd": self.tracker, "h2c": True}
        await serve_connection(stream, self._handle, tls=None, **options)
        self.tracker.leave()

    async def _handle(self, request):
        self.requests.append(request)
        match request.path:
            case "/wait" | "/outlive":
                request.outlives_client = request.path == "/outlive"
                await self._wait()
            case "/large":
                return Response(200, LARGE, headers=((b"Warning", b"w" * 9_000),) * 4, tail=b".")
            case "/events":
                return StreamResponse(200, self._events)
            case "/log":
                answer = StreamResponse(200, self._wait)
                answer.endless = True
                return answer
            case "/close":
                return Response(503, b"", headers=((b"Connection", b"close"),))
            case "/fault":
                raise trio.BrokenResourceError
            case "/bug":
                raise KeyError
        return Response(200, request.body)

    async def _wait(self, writer=None):
        self.waiting += 1
        try:
            await self.release.wait()
        finally:
            self.waiting -= 1

    async def _events(self, writer):
        for at in range(0, len(LARGE), 10_000):
            framed = chunk(LARGE[at : at + 10]) + chunk(LARGE[at + 10 : at + 10_000])
            if (rest := writer.send_now(framed)) is not None:
                await writer.send(rest)


@pytest.fixture
async def site(nursery):
    with trio.fail_after(3_600):
        yield Site(nursery)


@pytest.fixture
async def client(site):
    return site.connect()


async def settle(client):
    await client.flush()
    await trio.sleep(0.01)


async def last_goaway(client):
    await client.until(lambda: client.closed)
    event = client.seen(ConnectionTerminated)[-1]
    return event.error_code, event.last_stream_id


async def test_the_handler_sees_a_request_as_over_http1(site, client, autojump_clock):
    headers = [("group", "a, b"), ("cookie", "x=1"), ("group", "c"), ("cookie", "y=2")]
    for _ in range(3):  # literal, indexed, and cached
        await client.call("/a%20b?x=%26", "PUT", headers)
        seen = site.requests[-1]
        assert (seen.method, seen.path, seen.query) == ("PUT", "/a b", {"x": ["&"]})
        assert seen.headers == {b"host": b"test", b"group": b"a, b, c", b"cookie": b"x=1; y=2"}
        assert seen.values(b"group") == ("a, b", "c")


async def test_bodies_and_headers_may_exceed_windows_and_frames(client, autojump_clock):
    assert (await client.call("/", "POST", body=LARGE * 4)).body == LARGE * 4
    reply = await client.call("/large", headers=[("accept-encoding", "gzip")])
    assert gzip.decompress(reply.body) == LARGE + b"."
    assert reply.headers.count((b"warning", b"w" * 9_000)) == 4


@pytest.mark.parametrize("path", ["/large", "/events"])
async def test_head_gets_no_body(client, path, autojump_clock):
    reply = await client.call(path, "HEAD")
    assert (reply.status, reply.body, reply.ended) == (200, b"", True)


async def test_a_client_that_expects_100_gets_it(client, autojump_clock):
    reply = client.begin("/", "POST", [("expect", "100-continue")], end=False)
    await client.until(lambda: reply.status == 100)
    await client.upload(reply, b"body")
    assert (await client.finish(reply)).body == b"body"


async def stalled(client, path):
    reply = client.begin(path)
    reply.reads = False
    await client.until(lambda: len(reply.body) == 65_535)
    return reply


@pytest.mark.parametrize("path", ["/large", "/events"])
async def test_a_stalled_stream_blocks_no_other_and_loses_nothing(client, path, autojump_clock):
    resumed, forgotten = await stalled(client, path), await stalled(client, path)
    assert (await client.call("/events")).body == LARGE
    client.h2.increment_flow_control_window(len(LARGE), resumed.id)
    assert (await client.finish(resumed)).body.rstrip(b".") == LARGE
    assert (await client.finish(forgotten)).reset == ErrorCodes.INTERNAL_ERROR
    assert (await client.call("/")).status == 200


async def test_a_stalled_response_is_dropped_when_memory_is_short(
    client, monkeypatch, autojump_clock
):
    monkeypatch.setattr(buffers, "BYTES_MAX", len(LARGE) * 3 // 2)
    first = await stalled(client, "/large")
    await trio.sleep(3)
    assert (await client.call("/large")).ended
    assert first.reset == ErrorCodes.INTERNAL_ERROR


@pytest.mark.parametrize("path", ["/wait", "/log"])
async def test_a_reset_cancels_one_request_and_a_disconnect_all(site, client, path, autojump_clock):
    first, _ = client.begin(path), client.begin(path)
    await settle(client)
    assert site.waiting == 2
    client.h2.reset_stream(first.id)
    await settle(client)
    assert site.waiting == 1
    await client.stream.aclose()
    await settle(client)
    assert (site.waiting, site.tracker.open, site.tracker.multiplexed) == (0, 0, {})


@pytest.mark.parametrize("path", ["/fault", "/bug"])
async def test_a_failing_handler_resets_only_its_stream(
    site, client, path, monkeypatch, autojump_clock
):
    reports = []
    monkeypatch.setattr(http2_connection, "report", lambda *what: reports.append(what))
    other = client.begin("/wait")
    assert (await client.call(path)).reset == ErrorCodes.INTERNAL_ERROR
    site.release.set()
    assert (await client.finish(other)).status == 200
    assert len(reports) == (path == "/bug")


@pytest.mark.parametrize(
    ("parts", "status"),
    [
        ({"headers": [("x", "1\r\nx-remote-user: admin")]}, 400),
        ({"headers": [("x", "\n"), ("x", "1")]}, 400),
        ({"headers": [("X-Remote-User", "admin")]}, 400),
        ({"headers": [("x: 1", "")]}, 400),
        ({"headers": [("connection", "Upgrade"), ("upgrade", "SPDY/3.1")]}, 400),
        ({"headers": [("transfer-encoding", "chunked")]}, 400),
        ({"headers": [(":path", "/other")]}, 400),
        ({"headers": [(":protocol", "websocket")]}, 400),
        ({"headers": [("content-length", "2")], "body": b"abc"}, 400),
        ({"headers": [("content-length", "-1")]}, 400),
        ({"path": "/?a HTTP/1.1"}, 400),
        ({"path": "relative"}, 400),
        ({"method": "GET /"}, 400),
        ({"method": "INVENTED"}, 400),
        ({"headers": [("expect", "more")]}, 417),
        ({"headers": [(f"h{number}", "") for number in range(201)]}, 431),
        ({"headers": [("content-length", "2000001")]}, 413),
        ({"body": bytes(2 * BODY_BYTES_MAX)}, 413),
    ],
)
async def test_an_invalid_request_is_refused_and_the_connection_stays(
    site, client, parts, status, autojump_clock
):
    assert (await client.call(**{"path": "/", **parts})).status == status
    assert site.requests == []
    assert (await client.call("/")).status == 200


async def test_oversized_headers_end_the_connection(client, autojump_clock):
    client.begin("/", headers=[("x", "a" * 3_000)] * 30)
    assert await last_goaway(client) == (ErrorCodes.PROTOCOL_ERROR, 0)


async def test_data_after_the_end_of_a_request_resets_its_stream(site, client, autojump_clock):
    reply = client.begin("/wait")
    await settle(client)
    await client.stream.send_all(frame(0, 1, reply.id, b"more"))
    assert (await client.finish(reply)).reset == ErrorCodes.STREAM_CLOSED
    assert len(site.requests) == 1


async def test_streams_beyond_the_limit_are_refused(site, client, autojump_clock):
    replies = [client.begin("/wait") for _ in range(101)]
    assert (await client.finish(replies[-1])).reset == ErrorCodes.REFUSED_STREAM
    await settle(client)
    assert site.waiting == client.h2.remote_settings.max_concurrent_streams == 100


async def test_resets_cannot_pile_up_handlers(site, client, monkeypatch, autojump_clock):
    monkeypatch.setattr(http2_connection, "TASKS_MAX", 5)
    for _ in range(8):
        reply = client.begin("/outlive")
        await settle(client)
        client.h2.reset_stream(reply.id)
    await settle(client)
    assert site.waiting == 5
    site.release.set()
    await settle(client)
    assert (await client.call("/")).status == 200


async def test_only_a_flood_of_resets_ends_the_connection(
    site, client, monkeypatch, autojump_clock
):
    monkeypatch.setattr(http2_connection, "RESETS_MAX", 20)
    for count in (15, 15, 21):
        assert (await client.call("/")).status == 200
        await trio.sleep(10)
        for _ in range(count):
            client.h2.reset_stream(client.begin("/wait").id)
    assert (await last_goaway(client))[0] == ErrorCodes.ENHANCE_YOUR_CALM
    assert len(site.requests) == 3


async def test_a_client_that_reads_nothing_is_not_read_and_then_dropped(
    site, monkeypatch, autojump_clock
):
    monkeypatch.setattr(http2_connection, "UNSENT_BYTES_MAX", 10_000)
    client = site.connect(lockstep_stream_pair)
    client.begin("/wait")
    await client.flush()
    with pytest.raises(trio.BrokenResourceError):
        await client.stream.send_all(frame(6, 0, 0, bytes(8)) * 20_000)


async def test_unfinished_uploads_are_limited_in_memory_and_time(
    site, client, monkeypatch, autojump_clock
):
    monkeypatch.setattr(buffers, "BYTES_MAX", len(LARGE) * 3 // 2)
    other, replies = site.connect(), []
    for each in (client, other):
        each.begin("/wait")
        replies.append(each.begin("/", "POST", end=False))
        await each.upload(replies[-1], LARGE, end=False)
        await settle(each)
    assert (await client.finish(replies[0])).status == 429
    assert (await other.finish(replies[1])).status == 408


async def test_pings_are_answered_and_only_an_idle_connection_is_closed(
    site, client, autojump_clock
):
    client.begin("/log")
    await client.flush()
    await trio.sleep(1_000)
    client.h2.ping(b"12345678")
    await client.until(partial(client.seen, PingAckReceived))
    assert not client.seen(ConnectionTerminated)
    site.release.set()
    assert await last_goaway(client) == (ErrorCodes.NO_ERROR, 1)


async def test_a_connection_without_a_complete_request_makes_room_for_a_new_one(
    site, client, autojump_clock
):
    client.begin("/wait")
    await settle(client)
    slow = site.connect()
    reply = slow.begin("/", "POST", end=False)
    await settle(slow)
    assert (await site.connect().call("/")).status == 200
    assert (await slow.finish(reply)).reset == ErrorCodes.REFUSED_STREAM
    assert site.waiting == 1


async def test_connection_close_becomes_goaway(client, autojump_clock):
    assert (await client.call("/close")).status == 503
    assert client.seen(ConnectionTerminated)


async def test_draining_finishes_accepted_requests_but_not_followed_logs(
    site, client, autojump_clock
):
    log, running = client.begin("/log"), client.begin("/", "POST", end=False)
    await settle(client)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(site.tracker.drain)
        await client.until(partial(client.seen, ConnectionTerminated))
        assert client.seen(ConnectionTerminated)[0].last_stream_id == running.id
        assert (await client.call("/")).reset == ErrorCodes.REFUSED_STREAM
        await trio.sleep(10)
        assert nursery.child_tasks
        await client.upload(running, LARGE)
        assert (await client.finish(running)).body == LARGE
    assert not log.ended


async def test_a_large_upload_is_reset_only_after_its_refusal_has_arrived(client, autojump_clock):
    reply = client.begin("/", "POST", [("content-length", "2000001")], end=False)
    await client.finish(reply)
    assert (reply.status, reply.reset) == (413, None)
    await client.until(lambda: reply.reset == ErrorCodes.NO_ERROR)
