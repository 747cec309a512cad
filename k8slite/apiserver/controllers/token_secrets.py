"""Fills Secrets of type kubernetes.io/service-account-token with a token that does not expire.

Every API server does this. Writes are conditional on the revision, so no leader is needed. A Secret
is deleted if its service account no longer exists or was replaced by one with another uid.
"""

from __future__ import annotations

import base64

from k8slite.api.kinds import CONFIG_MAPS, SECRETS, SERVICE_ACCOUNTS
from k8slite.api.meta import Obj, copy
from k8slite.apiserver.auth.jwt import LEGACY_ISSUER
from k8slite.apiserver.loops import rewrite, run_rounds
from k8slite.apiserver.request.call import Context

TYPE = "kubernetes.io/service-account-token"
NAME, UID = "kubernetes.io/service-account.name", "kubernetes.io/service-account.uid"
ROOT_CA = "kube-root-ca.crt"
CHECK_SECONDS = 30.0
"""The cluster's CA certificate may be published after the Secret was created."""


async def run_account_secrets(context: Context) -> None:
    """Check these Secrets whenever a Secret or a service account changes. Runs until cancelled."""
    if context.signer is not None:
        kinds = (SECRETS, SERVICE_ACCOUNTS)
        await run_rounds(context, kinds, lambda: _round(context), every_seconds=CHECK_SECONDS)


async def _round(context: Context) -> bool:
    done = True
    accounts = context.watch_cache.cache(SERVICE_ACCOUNTS)
    for entry in context.watch_cache.cache(SECRETS).having("type", TYPE):
        secret = entry.parsed()
        annotations = secret["metadata"].get("annotations") or {}
        if not annotations.get(NAME):
            continue
        account = accounts.get(entry.namespace, annotations[NAME])
        known = None if account is None else account.parsed()
        uid = annotations.get(UID)
        new: Obj | None = None
        if known is not None and uid in (None, "", known["metadata"]["uid"]):
            new = filled(context, secret, known)
            if new == secret:
                continue
        elif not uid:
            continue  # the account may not have arrived yet
        done = await rewrite(context, SECRETS, entry, new) and done
    return done


def filled(context: Context, secret: Obj, account: Obj) -> Obj:
    """Return the Secret with all its data and annotations."""
    assert context.signer is not None
    new = copy(secret)
    metadata = account["metadata"]
    namespace = metadata["namespace"]
    new["metadata"].setdefault("annotations", {})[UID] = metadata["uid"]
    data = new["data"] = dict(new.get("data") or {})
    if not data.get("token"):
        prefix = "kubernetes.io/serviceaccount/"
        claims = {
            "iss": LEGACY_ISSUER,
            f"{prefix}namespace": namespace,
            f"{prefix}secret.name": secret["metadata"]["name"],
            f"{prefix}service-account.name": metadata["name"],
            f"{prefix}service-account.uid": metadata["uid"],
            "sub": f"system:serviceaccount:{namespace}:{metadata['name']}",
        }
        data["token"] = _encoded(context.signer.sign(claims))
    data.setdefault("namespace", _encoded(namespace))
    authority = context.watch_cache.cache(CONFIG_MAPS).get(namespace, ROOT_CA)
    if authority is not None and "ca.crt" not in data:
        data["ca.crt"] = _encoded((authority.parsed().get("data") or {}).get("ca.crt", ""))
    return new


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
