"""What etcd serves over HTTP/1.1 on its client port, and the lock and election services."""

import base64
import json
import urllib.error
import urllib.request

import pytest
import trio

from raftkv.client import connect
from tests.raftkv.etcd import processes
from tests.raftkv.etcd.support import in_thread, open_fronts

DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def b64(text):
    return base64.b64encode(text.encode()).decode()


def fetch(address, path, body=None):
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    try:
        with DIRECT.open(f"http://{address}{path}", data, timeout=30) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


async def ask(fronts, path, body=None, member=1):
    status, text = await in_thread(lambda: fetch(fronts.addresses[member], path, body))
    return status, json.loads(text) if text.startswith("{") else text


class Stream:
    """A request whose response is read while it arrives."""

    def __init__(self, stream):
        self.stream, self._received = stream, b""

    @classmethod
    async def open(cls, fronts, path, body):
        stream, data = await trio.open_tcp_stream(*fronts.addresses[1]), json.dumps(body).encode()
        head = f"POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(data)}\r\n\r\n"
        await stream.send_all(head.encode() + data)
        return cls(stream)

    async def result(self):
        with trio.fail_after(30):
            while b"}\n" not in self._received:
                self._received += await self.stream.receive_some()
        line, _, self._received = self._received.partition(b"}\n")
        return json.loads(line[line.index(b'{"result"') :] + b"}")["result"]


def without_identities(value):
    if isinstance(value, dict):
        own = ("cluster_id", "member_id", "raft_term")
        return {name: without_identities(item) for name, item in value.items() if name not in own}
    return [*map(without_identities, value)] if isinstance(value, list) else value


KEY = b64("key")
CREATED = {"key": KEY, "target": "CREATE", "result": "EQUAL", "createRevision": "0"}
REQUESTS = [
    ("/v3/kv/range", {"key": KEY}),
    ("/v3/lease/grant", {"TTL": 100, "ID": "77"}),
    *[("/v3/kv/txn", {"compare": [CREATED], "success": [{"requestPut": {"key": KEY}}]})] * 2,
    ("/v3beta/kv/put", {"key": KEY, "value": b64("ü"), "lease": 77, "prev_kv": True, "new": 1}),
    ("/v3/kv/put", {"key": b64("l"), "value": None}),
    ("/v3/kv/range", {"key": "AA==", "range_end": "AA==", "sort_order": "DESCEND", "limit": 1}),
    ("/v3/kv/range", {"key": KEY, "revision": 99}),
    ("/v3/kv/put", {"key": KEY, "lease": 5}),
    ("/v3/kv/put", {}),
    ("/v3/lease/keepalive", {"ID": 77}),
    ("/v3/lease/leases", {}),
    ("/v3/lock/lock", {"name": b64("lock"), "lease": 77}),
    ("/v3/lock/unlock", {"key": b64("lock/4d")}),
    ("/v3/election/leader", {"name": b64("e")}),
    ("/v3/election/campaign", {"name": b64("e"), "lease": 77, "value": b64("me")}),
    ("/v3/election/leader", {"name": b64("e")}),
    ("/v3/election/proclaim", {"leader": {"name": b64("e"), "key": b64("e/4d"), "rev": 1}}),
    ("/v3/election/resign", {}),
    ("/v3/kv/deleterange", {"key": KEY, "prev_kv": True}),
    ("/v3/kv/compaction", {"revision": 3}),
    ("/v3/kv/lease/revoke", {"ID": 77}),
]


@pytest.mark.tool("etcd")
async def test_answers_are_those_of_etcd(tmp_path):
    with processes.etcd(tmp_path) as etcd:
        async with open_fronts(tmp_path) as fronts:
            for path, body in REQUESTS:
                status, text = await in_thread(lambda p=path, b=body: fetch(etcd, p, b))
                ours = await ask(fronts, path, body)
                assert without_identities([*ours]) == [status, without_identities(json.loads(text))]


@pytest.mark.parametrize(
    "body",
    [b"{", b"[]", b"\xff", b'{"key": 5}', b'{"limit": "x"}', b'{"sort_order": "UP"}', b"[" * 9999],
    ids=range(7),
)
async def test_a_body_that_is_no_request_is_refused(tmp_path, body):
    async with open_fronts(tmp_path) as fronts:
        status, error = await ask(fronts, "/v3/kv/range", body)
        assert (status, error["code"]) == (400, 3)


async def test_a_watch_streams_events_and_ends_with_its_client(tmp_path):
    async with open_fronts(tmp_path) as fronts:
        create = {"create_request": {"key": KEY, "filters": ["NOPUT"]}}
        watch = await Stream.open(fronts, "/v3/watch", create)
        async with watch.stream:
            assert (await watch.result())["created"]
            await ask(fronts, "/v3/kv/put", {"key": KEY})
            await ask(fronts, "/v3/kv/deleterange", {"key": KEY})
            events = (await watch.result())["events"]
        assert events == [{"type": "DELETE", "kv": {"key": KEY, "mod_revision": "3"}}]
        with trio.fail_after(30):
            while fronts.cluster.servers[1].status()["watches"]:
                await trio.sleep(0.01)


async def test_candidates_lead_in_order_and_one_that_has_gone_blocks_nobody(tmp_path):
    async with open_fronts(tmp_path) as fronts, connect(fronts.addresses[1]) as kv:

        async def until_candidates(count):
            with trio.fail_after(30):
                while (await kv.range(b"e/", b"e0")).count != count:
                    await trio.sleep(0.01)

        def candidate(value):
            return {"name": b64("e"), "value": b64(value)}

        _, first = await ask(fronts, "/v3/election/campaign", candidate("first"))
        observer = await Stream.open(fronts, "/v3/election/observe", {"name": b64("e")})
        assert (await observer.result())["kv"]["value"] == b64("first")
        async with (await Stream.open(fronts, "/v3/election/campaign", candidate("gone"))).stream:
            await until_candidates(2)
        await until_candidates(1)
        async with observer.stream, trio.open_nursery() as nursery:
            nursery.start_soon(ask, fronts, "/v3/election/campaign", candidate("second"))
            await until_candidates(2)
            leader = {"leader": first["leader"]}
            await ask(fronts, "/v3/election/proclaim", leader | {"value": b64("still")})
            await ask(fronts, "/v3/election/resign", leader)
            seen = [(await observer.result())["kv"]["value"] for _ in range(2)]
        assert seen == [b64("still"), b64("second")]


async def test_health_and_metrics_follow_the_quorum(tmp_path):
    async with open_fronts(tmp_path, 3) as fronts:

        async def metrics():
            lines = (await ask(fronts, "/metrics"))[1].splitlines()
            return dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))

        assert await ask(fronts, "/health") == (200, {"health": "true", "reason": ""})
        assert await ask(fronts, "/readyz") == (200, "ok\n")
        assert (await ask(fronts, "/version"))[1]["etcdcluster"] == "3.6.0"
        assert (await ask(fronts, "/nothing"))[0] == 404
        before = await metrics()
        assert before["etcd_server_has_leader"] == "1"
        assert float(before["etcd_server_leader_changes_seen_total"]) >= 1
        assert float(before["etcd_disk_wal_fsync_duration_seconds_count"]) >= 1
        for other in (2, 3):
            await fronts.cluster.stop(other)
        with trio.fail_after(30):
            while (await metrics())["etcd_server_has_leader"] == "1":
                await trio.sleep(0.05)
        assert await ask(fronts, "/health") == (
            503,
            {"health": "false", "reason": "RAFT NO LEADER"},
        )
        assert (await ask(fronts, "/health?serializable=true"))[0] == 200
        assert await ask(fronts, "/livez?verbose") == (200, "[+]serializable_read ok\nok\n")
        assert (await ask(fronts, "/readyz?exclude=linearizable_read"))[0] == 200
        status, text = await ask(fronts, "/readyz/linearizable_read")
        assert (status, text[:27]) == (503, "[-]linearizable_read failed")


async def test_a_follower_never_shows_less_than_it_has_answered(tmp_path):
    async with open_fronts(tmp_path, 3) as fronts:
        follower = next(n for n, server in fronts.cluster.servers.items() if not server.is_leader)
        for number in range(30):
            await fronts.call("KV/Put", follower, key=b"k", value=b"%d" % number)
            found = await fronts.call("KV/Range", follower, key=b"k", serializable=True)
            assert found.kvs[0].value == b"%d" % number


async def post(fronts, path, body, *headers):
    """The head of the response to a request with further headers."""
    head = "\r\n".join([f"POST {path} HTTP/1.1", f"Content-Length: {len(body)}", *headers])
    async with await trio.open_tcp_stream(*fronts.addresses[1]) as stream:
        await stream.send_all(f"{head}\r\n\r\n{body}".encode())
        with trio.fail_after(30):
            return (await stream.receive_some()).decode().partition("\r\n\r\n")[0]


async def test_a_request_is_carried_out_whole_or_refused(tmp_path):
    put = json.dumps({"key": KEY, "value": b64("v")})
    async with open_fronts(tmp_path) as fronts:
        assert " 400 " in await post(fronts, "/v3/kv/put", put * 2)
        assert " 413 " in await post(fronts, "/v3/kv/put", put + " " * 5_000_000)
        assert " 429 " in await post(fronts, "/v3/lock/lock", f'{{"name": "{"A" * 3_000_000}"}}')
        assert " 400 " in await post(fronts, "/v3/kv/put", put, "Grpc-Timeout: soon")
        assert (await ask(fronts, "/v3/kv/range", {"key": KEY, "sort_target": 9}))[0] == 400
        assert "kvs" not in (await ask(fronts, "/v3/kv/range", {"key": KEY}))[1]
        txn = f'{{"success": [{{"request_put": {put}}}], "failur\\r\\n": []}}'
        head = await post(fronts, "/v3/kv/txn", txn, "Connection: Upgrade", "Upgrade: h2c")
        assert 'Warning: 299 - "unknown fields are ignored: failur%5Cr%5Cn"' in head
        assert (await ask(fronts, "/v3/kv/range", {"key": KEY}))[1]["kvs"][0]["value"] == b64("v")


async def test_a_deadline_ends_a_call_and_a_stream_with_its_status(tmp_path):
    async with open_fronts(tmp_path) as fronts:
        await ask(fronts, "/v3/lock/lock", {"name": KEY})
        for path, name in (("/v3/lock/lock", KEY), ("/v3/election/observe", b64("nobody"))):
            head = await post(fronts, path, json.dumps({"name": name}), "Grpc-Timeout: 50m")
            assert head.startswith("HTTP/1.1 504 ")


async def test_an_alarm_that_stays_is_not_reported_as_disarmed(tmp_path):
    async with open_fronts(tmp_path, quota_bytes=len(base64.b64decode(KEY))) as fronts:
        await ask(fronts, "/v3/kv/put", {"key": KEY})
        await ask(fronts, "/v3/kv/deleterange", {"key": KEY})  # Its tombstone exceeds the quota.
        assert (await ask(fronts, "/v3/maintenance/alarm", {}))[1]["alarms"]
        disarm = {"action": "DEACTIVATE", "alarm": "NOSPACE"}
        assert (await ask(fronts, "/v3/maintenance/alarm", disarm))[0] == 400


async def test_a_member_that_lost_its_data_is_not_healthy(tmp_path):
    async with open_fronts(tmp_path) as fronts:
        fronts.cluster.servers[1].integrity.report_loss("its log was cut")
        for path in ("/health?serializable=true", "/readyz/data_corruption"):
            assert (await ask(fronts, path))[0] == 503


async def test_a_client_with_a_password_is_told_that_it_needs_none(tmp_path):
    async with open_fronts(tmp_path) as fronts:
        _, error = await ask(fronts, "/v3/auth/authenticate", {"name": "app", "password": "x"})
        assert (error["code"], error["message"]) == (9, "etcdserver: authentication is not enabled")
