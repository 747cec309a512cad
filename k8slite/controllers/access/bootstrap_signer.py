"""Signs the ConfigMap cluster-info with each bootstrap token that may be used for that.

Whoever joins the cluster with only a token (`kubeadm join`) can then check that the CA certificate
in it is the right one. A signature is a JWS without its payload (RFC 7515, appendix F).
"""

from __future__ import annotations

import base64
import hmac
from collections.abc import Iterable

import orjson

from k8slite.api.kinds import CONFIG_MAPS, SECRETS
from k8slite.api.meta import Obj, key
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.access.bootstrap_tokens import NAMESPACE, TYPE, expires_in
from k8slite.controllers.actions import Action, Update
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out

CLUSTER_INFO = "kube-public/cluster-info"
SIGNATURE = "jws-kubeconfig-"


def plan(cluster_info: Obj, secrets: Iterable[Obj], now: float) -> list[Action]:
    """Leave exactly one signature for each valid token (pure)."""
    before = cluster_info.get("data") or {}
    if "kubeconfig" not in before:
        return []
    data = {name: text for name, text in before.items() if not name.startswith(SIGNATURE)}
    for secret in secrets:
        if secret.get("type") != TYPE or expires_in(secret, now) == 0:
            continue
        token = {k: base64.b64decode(v) for k, v in (secret.get("data") or {}).items()}
        ident = token.get("token-id", b"").decode(errors="replace")
        signs = token.get("usage-bootstrap-signing") == b"true" and token.get("token-secret")
        if signs and key(secret) == f"{NAMESPACE}/bootstrap-token-{ident}":
            data[SIGNATURE + ident] = _signature(data["kubeconfig"], ident, token["token-secret"])
    return [] if data == before else [Update(CONFIG_MAPS, {**cluster_info, "data": data})]


def _signature(content: str, ident: str, secret: bytes) -> str:
    header = _encoded(orjson.dumps({"alg": "HS256", "kid": ident}))
    digest = hmac.digest(secret, f"{header}.{_encoded(content.encode())}".encode(), "sha256")
    return f"{header}..{_encoded(digest)}"


def _encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


async def run_bootstrap_signer(context: Context) -> None:
    """Keep the signatures in the cluster-info ConfigMap up to date, until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("bootstrap-signer")
    secrets = context.informer(SECRETS)
    config_maps = context.informer(CONFIG_MAPS)

    def on_change(old: Obj | None, new: Obj | None) -> None:
        if any(o and (o.get("type") == TYPE or key(o) == CLUSTER_INFO) for o in (old, new)):
            queue.add(CLUSTER_INFO)

    async def reconcile(where: str) -> float | None:
        cluster_info = config_maps.get(where)
        now = context.host.now()
        if cluster_info is None:
            return None
        await carry_out(context.api, recorder, plan(cluster_info, secrets.list(), now))
        return min(filter(None, (expires_in(each, now) for each in secrets.list())), default=None)

    for informer in (secrets, config_maps):
        informer.add_handler(on_change)
        await informer.wait_synced()
    await context.run_workers("bootstrap-signer", queue, reconcile, object_of=config_maps.get)
