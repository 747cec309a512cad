"""Stalls the Lease writes of pods with an admission webhook that never answers.

A webhook needs no code inside the API server, so it works with kube-apiserver too. The supervisor
serves it on the loopback interface of each API server's network. To delay a write instead, the
webhook hangs up after the delay, and its failure policy admits the write.
"""

from __future__ import annotations

import base64
import contextlib
import functools
import json
import math
import secrets
import socket
import ssl
from collections.abc import Sequence
from typing import Final

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.client.errors import ClientError
from k8slite.cluster.control_socket.control import Refused, short_address
from k8slite.lab.faults.effect_values import LeaseStall
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.injection.processes import targets
from k8slite.lab.injection.processes.active import Active, Mechanism, SupervisorView
from k8slite.lab.injection.processes.jobs import SendSockets
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import is_static

PATH: Final = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
POD_UID: Final = "authentication.kubernetes.io/pod-uid"
STALL_SECONDS: Final = 30
"""The longest timeout that a webhook can have."""
ANSWER_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 0.5
NOT_FOUND: Final = 404


def configuration(
    name: str, pods: Sequence[PodInfo], port: int, authority: bytes, *, admits: bool = False
) -> Obj:
    """Build the webhook for these pods. Without a pod's token, their identities must name them.

    A static pod has no token, and in its node's network its host name is that of the node.
    """
    uids = json.dumps([pod.uid for pod in pods])
    names = json.dumps(f"^({'|'.join(pod.name for pod in pods)})([^a-z0-9]|$)")
    static = (pod for pod in pods if is_static(pod.obj) and pod.obj["spec"].get("hostNetwork"))
    nodes = json.dumps([pod.node for pod in static])
    condition = (
        f"has(request.userInfo.extra) && '{POD_UID}' in request.userInfo.extra"
        f" ? request.userInfo.extra['{POD_UID}'][0] in {uids}"
        " : has(object.spec) && has(object.spec.holderIdentity)"
        f" && (object.spec.holderIdentity.matches({names})"
        f" || object.spec.holderIdentity in {nodes} && request.namespace != 'kube-node-lease')"
    )
    leases = {"apiGroups": ["coordination.k8s.io"], "apiVersions": ["*"], "resources": ["leases"]}
    webhook = {
        "name": "stall-leases.chaos.k8slite.io",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "failurePolicy": "Ignore" if admits else "Fail",
        "timeoutSeconds": STALL_SECONDS,
        "clientConfig": {
            "url": f"https://127.0.0.1:{port}/",
            "caBundle": base64.b64encode(authority).decode(),
        },
        "rules": [{**leases, "operations": ["CREATE", "UPDATE"]}],
        "matchConditions": [{"name": "pods", "expression": condition}],
    }
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": name},
        "webhooks": [webhook],
    }


@attrs.define
class _Webhook:
    delay: float | None
    name: str = attrs.Factory(lambda: f"k8slite-stall-leases-{secrets.token_hex(4)}")
    calls: int = 0
    serving: trio.CancelScope = attrs.Factory(trio.CancelScope)


class LeaseStalls(Mechanism):
    """The mechanism of `stall-leases`."""

    def __init__(self, cluster: SupervisorView, nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._nursery = nursery
        self._client = functools.cache(lambda: targets.api_client(cluster))
        self._webhooks: dict[int, _Webhook] = {}

    async def begin(self, active: Active) -> None:
        effect = active.resolved.fault.effect
        assert isinstance(effect, LeaseStall)
        webhook = self._webhooks[active.id] = _Webhook(effect.delay)
        try:
            port = await self._nursery.start(self._serve, webhook)
            authority = (self._cluster.layout.pki / "ca.crt").read_bytes()
        except OSError as error:
            raise Refused(f"the webhook that stalls Lease writes cannot listen: {error}") from error
        pods = [pod for pod in active.resolved.known_pods if pod.key in active.resolved.hit.pods]
        body = configuration(webhook.name, pods, port, authority, admits=webhook.delay is not None)
        await self._ask("POST", PATH, json.dumps(body).encode())

    async def evidence(self, active: Active) -> Evidence:
        if (webhook := self._webhooks.get(active.id)) is None:
            return active.injection.evidence
        if not webhook.calls:
            return Evidence(False, "the pods wrote no Lease")
        text = f"Lease writes stalled: {webhook.calls}"
        return Evidence(True, text, {"writes stalled": webhook.calls})

    async def end(self, active: Active) -> None:
        active.update(evidence=await self.evidence(active))
        if (webhook := self._webhooks.pop(active.id, None)) is None:
            return
        try:
            await self._ask("DELETE", f"{PATH}/{webhook.name}")
        except Refused:  # another fault may keep the API down
            self._nursery.start_soon(self._delete_later, webhook.name)
        finally:
            webhook.serving.cancel()

    async def _delete_later(self, name: str) -> None:
        while True:
            await trio.sleep(RETRY_SECONDS)
            with contextlib.suppress(Refused):
                return await self._ask("DELETE", f"{PATH}/{name}")

    async def _ask(self, method: str, target: str, body: bytes | None = None) -> None:
        try:
            with trio.fail_after(ANSWER_SECONDS):
                response = await self._client().raw(method, target, body)
        except (ClientError, trio.TooSlowError) as error:
            raise Refused(f"stall-leases needs an API that answers: {error}") from error
        if response.status >= 300 and (method, response.status) != ("DELETE", NOT_FOUND):
            raise Refused(f"the API refused the webhook: {response.body.decode(errors='replace')}")

    async def _serve(self, webhook: _Webhook, task_status: trio.TaskStatus[int]) -> None:
        # Without a handshake, kube-apiserver would give up after 10 seconds.
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        pki = self._cluster.layout.pki
        tls.load_cert_chain(pki / "apiserver.crt", pki / "apiserver.key")

        async def ignore(stream: trio.SocketStream) -> None:
            with contextlib.suppress(trio.BrokenResourceError):
                secured = trio.SSLStream(stream, tls, server_side=True)
                if await secured.receive_some():
                    webhook.calls += 1
                with trio.move_on_after(math.inf if webhook.delay is None else webhook.delay):
                    while await secured.receive_some():
                        pass

        with contextlib.ExitStack() as stack:
            sockets = [stack.enter_context(sock) for sock in await self._new_sockets()]
            port = 0
            for sock in sockets:
                sock.bind(("127.0.0.1", port))
                sock.listen()
                port = sock.getsockname()[1]
            listeners = [trio.SocketListener(trio.socket.from_stdlib_socket(s)) for s in sockets]
            task_status.started(port)
            with webhook.serving:
                await trio.serve_listeners(ignore, listeners)

    async def _new_sockets(self) -> list[socket.socket]:
        """Create a TCP socket in each network that has an API server."""
        if not self._cluster.spec.upstream:
            return [socket.socket()]
        children = self._cluster.children.values()
        servers = tuple(child.name for child in children if child.component.role == "apiserver")
        path = self._cluster.layout.socket.with_name(f"{secrets.token_hex(3)}.sock")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as inbox:
            with short_address(path) as address:
                inbox.bind(address)
            try:
                await self._cluster.job(SendSockets(servers, str(path)))
            finally:
                path.unlink()
            _, descriptors, _, _ = socket.recv_fds(inbox, 1, len(servers))
        return [socket.socket(fileno=descriptor) for descriptor in descriptors]
