"""`stall-leases` fails a write for good, or with `by` admits it after exactly that delay."""

import json
import shutil
import ssl
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest
import trio
import trio.testing

from k8slite.lab.faults.kinds.leases import StallLeases
from k8slite.lab.injection.processes import targets
from k8slite.lab.injection.processes.lease_stall import LeaseStalls
from tests.certificates import Authority


@pytest.mark.parametrize(("by", "policy"), [(None, "Fail"), (5, "Ignore")])
async def test_the_webhook_hangs_up_only_after_the_delay(
    by, policy, tmp_path, nursery, mock_clock, monkeypatch
):
    async def raw(method, target, body):
        webhooks.extend(json.loads(body)["webhooks"])
        return SimpleNamespace(status=201)

    webhooks, files = [], Authority(tmp_path).files("server")
    for file, name in zip(files, ("ca.crt", "apiserver.crt", "apiserver.key"), strict=True):
        shutil.copy(file, tmp_path / name)
    monkeypatch.setattr(targets, "api_client", lambda _: SimpleNamespace(raw=raw))
    cluster = SimpleNamespace(
        layout=SimpleNamespace(pki=tmp_path), spec=SimpleNamespace(upstream="")
    )
    fault = StallLeases.read({"target": "pod:a/b", **({"by": f"{by}s"} if by else {})})
    active = SimpleNamespace(id=1, resolved=SimpleNamespace(fault=fault, known_pods=[]))
    stalls = LeaseStalls(cluster, nursery)
    await stalls.begin(active)
    (webhook,) = webhooks
    assert (webhook["failurePolicy"], (await stalls.evidence(active)).took_effect) == (
        policy,
        False,
    )

    port = urlsplit(webhook["clientConfig"]["url"]).port
    async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
        tls = ssl.create_default_context(cafile=files[0])
        await trio.SSLStream(stream, tls, server_hostname="127.0.0.1").send_all(b"review")
        while not (await stalls.evidence(active)).took_effect:
            await trio.lowlevel.checkpoint()
        closed = trio.Event()

        async def wait_closed():
            while await stream.receive_some():
                pass
            closed.set()

        async with trio.open_nursery() as reading:
            reading.start_soon(wait_closed)
            mock_clock.jump((by or 30) - 0.5)
            await trio.testing.wait_all_tasks_blocked(0.05)
            assert not closed.is_set()
            if by:
                mock_clock.jump(1)
                await closed.wait()
            reading.cancel_scope.cancel()
