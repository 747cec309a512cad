"""`stall-leases` fails a write for good, or with `by` admits it after exactly that delay."""

import json
import shutil
import socket
import ssl
from contextlib import nullcontext
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest
import trio
import trio.testing

from k8slite.lab.faults.kinds.leases import StallLeases
from k8slite.lab.injection.processes import targets
from k8slite.lab.injection.processes.lease_stall import PATH, LeaseStalls, configuration
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import MIRROR
from tests.certificates import Authority
from tests.k8slite.apiserver.support import open_session, open_test_apiserver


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


async def test_a_static_pod_is_recognized_by_the_name_of_its_node(tmp_path):
    async def is_stalled(namespace, holder):
        lease = {"metadata": {"name": holder}, "spec": {"holderIdentity": holder}}
        path = f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
        status, _ = await session.call("POST", path, lease)
        return {201: False, 500: True}[status]

    metadata = {"namespace": "kube-system", "name": "vip-node-1", "annotations": {MIRROR: "1"}}
    pods = PodInfo.of([{"metadata": metadata, "spec": {"nodeName": "node-1", "hostNetwork": True}}])
    authority = Authority(tmp_path).path.read_bytes()
    with socket.socket() as closed:  # a write that is sent to this webhook fails at once
        closed.bind(("127.0.0.1", 0))
        webhook = configuration("stall", pods, closed.getsockname()[1], authority)
        async with open_test_apiserver() as server, open_session(server) as session:
            assert (await session.call("POST", PATH, webhook))[0] == 201
            assert await is_stalled("kube-system", "node-1")
            assert not await is_stalled("kube-system", "node-2")
            assert not await is_stalled("kube-node-lease", "node-1")


async def test_a_silent_api_is_named_as_the_reason_why_a_lease_has_no_known_holder(
    autojump_clock, monkeypatch
):
    async def never(*_):
        await trio.sleep_forever()

    silent = SimpleNamespace(list=never)
    monkeypatch.setattr(
        targets, "admin_context", lambda _: SimpleNamespace(admin_client=dict, host=0)
    )
    monkeypatch.setattr("k8slite.client.client.open_client", lambda *_: nullcontext(silent))
    with pytest.raises(
        targets.NotNow, match="cannot read Leases and pods: the API does not answer"
    ):
        await targets._with_leases(None, None, [])
