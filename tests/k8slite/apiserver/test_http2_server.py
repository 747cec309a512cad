"""A whole API server over HTTP/2. Tests with the `protocol` fixture cover more of its features."""

from __future__ import annotations

from functools import partial

import orjson
import pytest
import trio
from h2.events import ConnectionTerminated

import netsim
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.lab.injection.api.hook import open_apiserver
from raftkv.base.host import Address
from raftkv.base.linux.host import OsHost
from raftkv.base.tls import TlsStream
from tests.certificates import Authority
from tests.k8slite.apiserver.http2_client import Http2Client, Translator
from tests.k8slite.apiserver.support import (
    ADMIN,
    Session,
    config_map,
    make_config,
    open_test_apiserver,
)
from tests.waiting import until

MAPS = "/api/v1/namespaces/default/configmaps"
HEADERS = [("authorization", f"Bearer {ADMIN}"), ("content-type", "application/json")]


@pytest.mark.parametrize(
    ("http2", "offered", "selected"),
    [
        (True, ["http/1.1", "h2"], "h2"),
        (True, ["http/1.1"], "http/1.1"),
        (True, [], None),
        (False, ["h2", "http/1.1"], None),
    ],
)
async def test_alpn_selects_the_protocol_and_certificates_name_users(
    tmp_path, http2, offered, selected
):
    authority = Authority(tmp_path)
    config = make_config(tls=authority.tls("apiserver").server, http2=http2)
    context = authority.tls("alice").client
    context.set_alpn_protocols(offered)
    async with (
        open_apiserver(config, OsHost("test")) as server,
        TlsStream(await trio.open_tcp_stream(*server.address), context, "127.0.0.1") as stream,
    ):
        await stream.do_handshake()
        assert stream.selected_alpn_protocol() == selected
        session = Session(Translator(stream) if selected == "h2" else stream, "")
        _, review = await session.call(
            "POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", {}
        )
        assert review["status"]["userInfo"]["username"] == "alice"


def test_a_stalled_watch_blocks_neither_watches_nor_writes_in_simulation():
    async def scenario(world):
        address = Address("10.0.0.1", 6443)
        host, user = world.host("apiserver", address.host), world.host("user", "10.0.0.2")
        await host.enter(partial(open_apiserver, make_config(listen=(address,), http2=True), host))
        client = Http2Client(await user.net.open_stream(address))
        stalled, live = (client.begin(f"{MAPS}?watch=1", headers=HEADERS) for _ in range(2))
        stalled.reads = False
        with trio.fail_after(30):
            for number in range(20):
                body = orjson.dumps(config_map(f"m{number}", filler="x" * 20_000))
                assert (await client.call(MAPS, "POST", HEADERS, body)).status == 201
            await client.until(lambda: live.body.count(b"\n") == 20)
            assert len(stalled.body) == 65_535
            client.h2.increment_flow_control_window(1 << 20, stalled.id)
            await client.until(lambda: stalled.body == live.body)
            over_http1 = Session(await user.net.open_stream(address), ADMIN)
            assert (await over_http1.call("GET", f"{MAPS}/m0"))[0] == 200

    netsim.run(1, scenario)


@pytest.mark.parametrize("why", ["shutdown", "rotation"])
async def test_goaway_precedes_the_end_of_a_watch(why):
    async with (
        open_test_apiserver(http2=True) as server,
        await trio.open_tcp_stream(*server.address) as stream,
        trio.open_nursery() as nursery,
    ):
        client = Http2Client(stream)
        watch = client.begin(f"{MAPS}?watch=1", headers=HEADERS)
        await client.until(lambda: watch.status)
        if why == "shutdown":
            nursery.start_soon(server.leave, 0, 60)
        else:
            server.set_rotation(False)
        await client.until(lambda: watch.ended or client.closed)
        assert client.seen(ConnectionTerminated)
        assert watch.ended or why == "rotation"  # which waits only briefly
        await client.until(lambda: client.closed)


async def test_a_write_that_its_client_cancels_is_audited(tmp_path):
    committed = trio.Event()

    class SlowToConfirm(MemoryStore):
        async def commit(self, writes, given=()):
            revision = await super().commit(writes, given)
            if "unconfirmed" in str(writes[0].key):
                committed.set()
                await trio.sleep_forever()
            return revision

    policy, log = tmp_path / "policy", tmp_path / "log"
    rule = {"level": "Metadata", "omitStages": ["RequestReceived"]}
    policy.write_bytes(
        orjson.dumps({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]})
    )
    options = {"audit_policy": str(policy), "audit_log": str(log), "request_seconds": 3_600}
    async with (
        open_test_apiserver(SlowToConfirm(), http2=True, **options) as server,
        await trio.open_tcp_stream(*server.address) as stream,
    ):
        client = Http2Client(stream)
        reply = client.begin(MAPS, "POST", HEADERS, end=False)
        await client.upload(reply, orjson.dumps(config_map("unconfirmed")))
        await committed.wait()
        client.h2.reset_stream(reply.id)
        await client.flush()
        assert await until(lambda: "unconfirmed" in log.read_text())
        assert orjson.loads(log.read_text().splitlines()[-1])["responseStatus"]["code"] == 504
