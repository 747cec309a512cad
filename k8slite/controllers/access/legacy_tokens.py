"""Cleans up unused service account tokens in Secrets.

`plan` is pure. A Secret that was not used for a year is marked invalid, and deleted after another
year. Secrets that are mounted by pods are kept. Only Secrets listed in their service account are
handled, since the others were created by users.
"""

from __future__ import annotations

from collections.abc import Iterable

from k8slite.api import meta
from k8slite.api.kinds import CONFIG_MAPS, PODS, SECRETS, SERVICE_ACCOUNTS
from k8slite.api.meta import Obj, format_time, labels, make_key, name, namespace, parse_time, uid
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, delete, patch_metadata
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out, find

TYPE = "kubernetes.io/service-account-token"
ACCOUNT, ACCOUNT_UID = "kubernetes.io/service-account.name", "kubernetes.io/service-account.uid"
LAST_USED = "kubernetes.io/legacy-token-last-used"
INVALID_SINCE = "kubernetes.io/legacy-token-invalid-since"
TRACKING = "kube-apiserver-legacy-service-account-token-tracking"


def day_of(text: str | None) -> float | None:
    """Return the time of a date label such as 2026-01-31, or None if it is invalid."""
    try:
        return parse_time(f"{text}T00:00:00Z")
    except ValueError:
        return None


def plan(
    secret: Obj, account: Obj | None, mounted: bool, tracked_since: float, now: float, period: float
) -> list[Action]:
    """Plan the cleanup of an unused legacy service account token.

    `tracked_since` is when usage tracking began. Nothing happens until a full `period` later.
    """
    notes = meta.annotations(secret)
    if secret.get("type") != TYPE or account is None or uid(account) != notes.get(ACCOUNT_UID):
        return []
    if all(each.get("name") != name(secret) for each in account.get("secrets") or ()):
        return []
    if mounted or tracked_since + period > now:
        return []
    used = day_of(labels(secret).get(LAST_USED))
    if used is not None and used + period > now:
        return []
    invalid = labels(secret).get(INVALID_SINCE)
    since = day_of(invalid) if invalid else None
    if since is None:
        today = format_time(now)[:10]
        return [patch_metadata(SECRETS, secret, {"labels": {INVALID_SINCE: today}})]
    return [delete(SECRETS, secret)] if since + period <= now else []


def without_data(secret: Obj) -> Obj:
    """Return a Secret for the cache, without its contents."""
    kept: Obj = {k: secret[k] for k in ("apiVersion", "kind", "metadata", "type") if k in secret}
    kept["metadata"].pop("managedFields", None)
    return kept


def mounted_secrets(pods: Iterable[Obj]) -> dict[str, None]:
    """Return the keys of the Secrets that pods mount."""
    found: dict[str, None] = {}
    for pod in pods:
        for volume in pod["spec"].get("volumes") or ():
            own = (volume.get("secret") or {}).get("secretName")
            if own:
                found[make_key(namespace(pod), own)] = None
    return found


async def run_legacy_token_cleaner(context: Context) -> None:
    """Clean up unused legacy service account tokens until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("legacy-service-account-token-cleaner")
    secrets = context.informers.of(SECRETS, trim=without_data)
    accounts = context.informer(SERVICE_ACCOUNTS)
    pods = context.informer(PODS, secrets=lambda pod: [*mounted_secrets([pod])])
    period = context.timings.legacy_token_period

    def on_secret(old: Obj | None, new: Obj | None) -> None:
        if new is not None and new.get("type") == TYPE:
            queue.add(meta.key(new))

    async def tracked_since() -> float | None:
        """Return when the API servers began tracking token use, or None if they do not."""
        tracking = await find(context.api, CONFIG_MAPS, "kube-system", TRACKING)
        if tracking is None:
            return None
        return day_of((tracking.get("data") or {}).get("since"))

    async def reconcile(where: str) -> float | None:
        secret = secrets.get(where)
        if secret is None:
            return None
        again = context.timings.legacy_token_sync
        since = await tracked_since()
        if since is None:
            return again
        own = make_key(namespace(secret), meta.annotations(secret).get(ACCOUNT, ""))
        mounted = bool(pods.by_index("secrets", where))
        actions = plan(secret, accounts.get(own), mounted, since, context.host.now(), period)
        await carry_out(context.api, recorder, actions)
        return again

    secrets.add_handler(on_secret)
    for informer in (secrets, accounts, pods):
        await informer.wait_synced()
    await context.run_workers("legacy_token_cleaner", queue, reconcile, object_of=secrets.get)
