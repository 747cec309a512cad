"""/healthz, /livez and /readyz, with the names of kube-apiserver's checks, and metrics of them.

The store is checked for each request. Its check is named `etcd`, as probes and dashboards expect.
"""

from __future__ import annotations

import logging

import trio

from k8slite.api.status import ApiError
from k8slite.apiserver.core import Core
from k8slite.apiserver.http.message import Request, Response
from k8slite.apiserver.routes import no_page

log = logging.getLogger(__name__)

HEALTH_PATHS = ("/healthz", "/livez", "/readyz")
PROBE_SECONDS = 2.0
_BOOTSTRAP = (
    "poststarthook/start-apiserver-admission-initializer",
    "poststarthook/generic-apiserver-start-informers",
    "poststarthook/priority-and-fairness-config-consumer",
    "poststarthook/priority-and-fairness-filter",
    "poststarthook/storage-object-count-tracker-hook",
    "poststarthook/start-apiextensions-informers",
    "poststarthook/start-apiextensions-controllers",
    "poststarthook/crd-informer-synced",
    "poststarthook/start-system-namespaces-controller",
    "poststarthook/peer-endpoint-reconciler-controller",
    "poststarthook/start-cluster-authentication-info-controller",
    "poststarthook/start-kube-apiserver-identity-lease-controller",
    "poststarthook/start-kube-apiserver-identity-lease-garbage-collector",
    "poststarthook/storage-readiness",
    "poststarthook/start-legacy-token-tracking-controller",
    "poststarthook/start-service-ip-repair-controllers",
    "poststarthook/rbac/bootstrap-roles",
    "poststarthook/scheduling/bootstrap-system-priority-classes",
    "poststarthook/priority-and-fairness-config-producer",
    "poststarthook/bootstrap-controller",
    "poststarthook/start-kubernetes-service-cidr-controller",
    "poststarthook/aggregator-reload-proxy-client-cert",
    "poststarthook/start-kube-aggregator-informers",
    "poststarthook/apiservice-status-local-available-controller",
    "poststarthook/apiservice-status-remote-available-controller",
    "poststarthook/apiservice-registration-controller",
    "poststarthook/apiservice-discovery-controller",
    "poststarthook/kube-apiserver-autoregistration",
    "autoregister-completion",
    "poststarthook/apiservice-openapi-controller",
    "poststarthook/apiservice-openapiv3-controller",
)
"""These are complete before the server accepts requests, so they all have the same state."""
_TEXT = b"text/plain; charset=utf-8"
_HEADERS = ((b"X-Content-Type-Options", b"nosniff"),)


async def probe_store(core: Core) -> None:
    """Ask the store for its revision and record whether it answers."""
    answered = False
    with trio.move_on_after(PROBE_SECONDS):
        try:
            await core.watch_cache.wait_fresh()
            answered = True
        except ApiError as error:
            log.info("health: %s", error.message)
    core.ready["store"] = answered


def _checks(core: Core, name: str) -> dict[str, bool]:
    """Return the checks of /`name`, in display order."""
    store = core.ready.get("store", False)
    checks = {"ping": True, "log": True, "loopback-serving-certificate": True, "etcd": store}
    if name == "readyz":
        checks |= {"etcd-readiness": store, "informer-sync": core.watch_cache.synced.is_set()}
    checks |= dict.fromkeys(_BOOTSTRAP, core.ready.get("bootstrap", False))
    if name == "readyz":
        checks["shutdown"] = not core.leaving
    return checks


def observe_health(core: Core) -> None:
    """Record all health checks in the metrics, since no kubelet probe triggers them here."""
    for path in HEALTH_PATHS:
        for check, good in _checks(core, path[1:]).items():
            core.metrics.observe_health(path[1:], check, good=good)


def serve_health(core: Core, request: Request) -> Response:
    """Serve all checks or one of them; `verbose` and `exclude` work as in kube-apiserver."""
    name, _, check = request.path.strip("/").partition("/")
    checks = _checks(core, name)
    if check:
        if check not in checks:
            raise no_page()
        if checks[check]:
            return Response(200, b"ok", _TEXT, _HEADERS)
        return Response(500, f"internal server error: {check} failed\n".encode(), _TEXT, _HEADERS)
    excluded = list(dict.fromkeys(request.query.get("exclude", ())))
    lines, passed = [], True
    for key, good in checks.items():
        if key in excluded:
            lines.append(f"[+]{key} excluded: ok")
            continue
        core.metrics.observe_health(name, key, good=good)
        passed &= good
        lines.append(f"[+]{key} ok" if good else f"[-]{key} failed: reason withheld")
    unknown = [f'"{key}"' for key in excluded if key not in checks]
    if unknown:
        lines.append(
            f"warn: some health checks cannot be excluded: no matches for {', '.join(unknown)}"
        )
    if passed and "verbose" not in request.query:
        return Response(200, b"ok", _TEXT, _HEADERS)
    lines.append(f"{name} check {'passed' if passed else 'failed'}")
    text = "\n".join(lines) + "\n"
    return Response(200 if passed else 500, text.encode(), _TEXT, _HEADERS)
