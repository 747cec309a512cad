"""Plays stories on a cluster, all at once, and records every state that a watch reports."""

from __future__ import annotations

import ssl
import tempfile
from contextlib import suppress
from pathlib import Path

import trio

from k8slite.api import kinds
from k8slite.api.meta import format_time, name, namespace
from k8slite.controllers.execute import find
from raftkv.base.host import Address
from tests.certificates import Authority
from tests.differential.statuses.player import DOMAIN, NODES, Player
from tests.differential.statuses.verdicts import summary
from tests.waiting import until

WATCHED = (
    "crd", "apiservice", "deployment", "replicaset", "rc", "statefulset", "daemonset", "job", "pdb",
)  # fmt: skip
QUIET_SECONDS = 3.0
"""A step ends after this long without a new state. Kubernetes delays Job updates by a second."""
GONE = "| deleted"

Run = dict[str, dict[str, list[str]]]
"""One run of a story: for each step, the new states of each object that changed."""


def stories() -> dict[str, list[str]]:
    parts = Path(__file__).with_name("stories.txt").read_text().split("\n== ")[1:]
    return {title: steps for title, *steps in map(str.splitlines, parts)}


class _Log:
    def __init__(self):
        self.run: Run = {}
        self._step, self._latest, self._changed_at = {}, {}, 0.0

    def begin(self, step):
        self._step = self.run[f"{len(self.run) + 1}. {step}"] = {}

    def add(self, label, state):
        if self._latest.get(label) != state:
            self._latest[label], self._changed_at = state, trio.current_time()
            self._step.setdefault(label, []).append(state)

    async def wait_quiet(self):
        await trio.sleep(QUIET_SECONDS)
        while (end := self._changed_at + QUIET_SECONDS) > trio.current_time():
            await trio.sleep_until(end)


async def record(api, host, address: str, titles) -> dict[str, Run]:
    """Play the stories on a new cluster, whose API servers reach `host` at `address`."""
    logs = {title: _Log() for title in titles}
    async with trio.open_nursery() as background:
        await background.start(keep_nodes_ready, api, host)
        placeholders = {
            "BACKEND": address,
            "PORT": await background.start(_serve_discovery, host, address, b"200 OK"),
            "BROKEN": await background.start(_serve_discovery, host, address, b"500 Broken"),
        }
        for word in WATCHED:
            await background.start(_watch, api, word, logs)
        async with trio.open_nursery() as nursery:
            for title, log in logs.items():
                nursery.start_soon(_play, api, title, Player(api, host, title, placeholders), log)
                await trio.sleep(0.3)
        background.cancel_scope.cancel()
    return {title: log.run for title, log in logs.items()}


async def _play(api, title, player, log):
    await api.create(kinds.NAMESPACES, {"metadata": {"name": title}})
    await until(lambda: find(api, kinds.SERVICE_ACCOUNTS, title, "default"))
    for step in stories()[title]:
        log.begin(step)
        await player.play(step)
        await log.wait_quiet()


async def _watch(api, word, logs, task_status):
    async with api.watch(kinds.by_name(word)) as events:
        task_status.started()
        async for event, obj in events:
            if event == "BOOKMARK":
                continue
            own, _, group = name(obj).removesuffix(DOMAIN).partition(".")
            if word == "replicaset":  # the hashes in their names differ between implementations
                own = obj["spec"]["template"]["spec"]["containers"][0]["image"]
            if log := logs.get(namespace(obj) or group):
                log.add(f"{word}/{own}", GONE if event == "DELETED" else summary(obj))
    raise AssertionError(f"the {word} watch ended early")


async def keep_nodes_ready(api, host, task_status):
    async def heartbeat():
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": format_time(host.now())}
        for node in NODES:
            patch = {"status": {"conditions": [ready]}}
            await api.patch(kinds.NODES, node, None, patch, subresource="status")
        await trio.sleep(10)

    for node in NODES:
        await api.create(kinds.NODES, {"metadata": {"name": node}})
    await heartbeat()
    task_status.started()
    while True:
        await heartbeat()


async def _serve_discovery(host, address, status, task_status):
    """Act as an aggregated API server without resources. Reports its port."""
    with tempfile.TemporaryDirectory() as folder:
        context = Authority(Path(folder)).tls("backend", require_client=False).server
    context.verify_mode = ssl.CERT_NONE
    body = b'{"apiVersion": "v1", "kind": "APIResourceList", "resources": []}'
    head = b"Connection: close\r\nContent-Type: application/json\r\nContent-Length: %d" % len(body)

    async def answer(plain):
        with suppress(trio.BrokenResourceError):
            async with trio.SSLStream(plain, context, server_side=True) as stream:
                line = status if b"GET /apis/" in await stream.receive_some() else b"404 Not Found"
                await stream.send_all(b"HTTP/1.1 %b\r\n%b\r\n\r\n%b" % (line, head, body))

    listener = await host.net.listen(Address(address, 0))
    try:
        async with trio.open_nursery() as nursery:
            task_status.started(listener.address.port)
            while True:
                nursery.start_soon(answer, await listener.accept())
    finally:
        await listener.aclose()
