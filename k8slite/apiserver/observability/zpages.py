"""/statusz and /flagz: version, uptime and configuration, for people.

Text, or JSON if the client accepts `as=Statusz` or `as=Flagz` of the group config.k8s.io.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from k8slite.api.meta import Obj, format_time
from k8slite.api.status import not_acceptable
from k8slite.api.version import VERSION
from k8slite.apiserver.config import ApiserverConfig, EtcdConfig
from k8slite.apiserver.core import Core
from k8slite.apiserver.http.message import Request, Response, json_response
from k8slite.apiserver.request.accept import JSON_TYPE

_GROUP = "config.k8s.io"
_VERSIONS = ("v1beta1", "v1alpha1")
_TEXT = "text/plain"
_WARNING = (
    "Warning: This endpoint is not meant to be machine parseable, has no formatting compatibility"
    " guarantees and is for debugging purposes only."
)
_PATHS = ("/healthz", "/livez", "/metrics", "/readyz", "/statusz", "/version")


def serve_statusz(core: Core, request: Request) -> Response:
    """Serve /statusz. Raises ApiError 406 for an unsupported Accept header."""
    version = _structured(request, "Statusz")
    seconds = int(core.now() - core.started_at)
    binary = VERSION["gitVersion"].removeprefix("v")
    emulated = f"{VERSION['emulationMajor']}.{VERSION['emulationMinor']}"
    if version:
        return _answer(
            "Statusz",
            version,
            {
                "startTime": format_time(core.started_at),
                "uptimeSeconds": seconds,
                "goVersion": VERSION["goVersion"],
                "binaryVersion": binary,
                "emulationVersion": emulated,
                "paths": list(_PATHS),
            },
        )
    started = time.strftime("%a %b %e %H:%M:%S UTC %Y", time.gmtime(core.started_at))
    return _page(
        "kube-apiserver statusz",
        f"Started: {started}",
        f"Up: {seconds // 3600} hr {seconds // 60 % 60:02} min {seconds % 60:02} sec",
        f"Go version: {VERSION['goVersion']}",
        f"Binary version: {binary}",
        f"Emulation version: {emulated}",
        f"Paths: {' '.join(_PATHS)}",
    )


def serve_flagz(core: Core, request: Request) -> Response:
    """Serve /flagz. Raises ApiError 406 for an unsupported Accept header."""
    version = _structured(request, "Flagz")
    flags = {name: read(core.config) for name, read in sorted(FLAGS.items())}
    if version:
        return _answer("Flagz", version, {"flags": flags})
    return _page("kube-apiserver flagz", *(f"{name}={value}" for name, value in flags.items()))


def _structured(request: Request, kind: str) -> str:
    """Return the version of the kind that the client accepts, or "" for text."""
    accept = request.header(b"accept")
    for clause in accept.split(","):
        media, *rest = (part.strip() for part in clause.split(";"))
        if media in ("", "*/*", "text/*", _TEXT):
            return ""
        params = dict(part.partition("=")[::2] for part in rest)
        version = params.get("v", "")
        asked = (media, params.get("g"), params.get("as"))
        if asked == (JSON_TYPE, _GROUP, kind) and version in _VERSIONS:
            return version
    raise not_acceptable((_TEXT, f"{JSON_TYPE};g={_GROUP};v={_VERSIONS[0]};as={kind}"))


def _answer(kind: str, version: str, fields: Obj) -> Response:
    metadata = {"name": "kube-apiserver"}
    head = {"kind": kind, "apiVersion": f"{_GROUP}/{version}", "metadata": metadata}
    return json_response(200, head | fields)


def _page(title: str, *lines: str) -> Response:
    text = "\n".join(("", title, _WARNING, "", *lines, ""))
    return Response(200, text.encode(), b"text/plain; charset=utf-8")


def _servers(config: ApiserverConfig) -> str:
    if not isinstance(config.store, EtcdConfig):
        return ""
    scheme = "http" if config.store.tls is None else "https"
    return ",".join(f"{scheme}://{address}" for address in config.store.endpoints)


def _prefix(config: ApiserverConfig) -> str:
    return config.store.prefix if isinstance(config.store, EtcdConfig) else ""


def _port(config: ApiserverConfig) -> str:
    return str(config.advertise_port or config.listen[0].port)


FLAGS: dict[str, Callable[[ApiserverConfig], str]] = {
    "admission-control-config-file": lambda c: c.admission_config,
    "advertise-address": lambda c: c.advertise_address,
    "anonymous-auth": lambda c: str(c.anonymous).lower(),
    "audit-log-path": lambda c: c.audit_log if c.audit_policy else "",
    "audit-policy-file": lambda c: c.audit_policy,
    "authentication-config": lambda c: c.authentication_config,
    "authentication-token-webhook-config-file": lambda c: c.token_webhook,
    "authorization-config": lambda c: c.authorization_config,
    "disable-admission-plugins": lambda c: f"[{','.join(c.disabled_plugins)}]",
    "enable-admission-plugins": lambda c: f"[{','.join(c.enabled_plugins)}]",
    "encryption-provider-config": lambda c: c.encryption_config,
    "etcd-compaction-interval": lambda c: f"{c.compact_seconds:g}s",
    "etcd-prefix": _prefix,
    "etcd-servers": _servers,
    "event-ttl": lambda c: f"{c.event_seconds:g}s",
    "max-requests-inflight": lambda c: str(c.requests_max),
    "min-request-timeout": lambda c: f"{c.watch_seconds_min:g}",
    "request-timeout": lambda c: f"{c.request_seconds:g}s",
    "secure-port": _port,
    "service-account-issuer": lambda c: f"[{c.service_account_issuer}]",
    "service-cluster-ip-range": lambda c: c.service_cidr,
    "service-node-port-range": lambda c: f"{c.node_port_first}-{c.node_port_last}",
    "shutdown-delay-duration": lambda c: f"{c.shutdown_delay_seconds:g}s",
}
"""kube-apiserver's flags and their values here. Secrets are not included, only file paths."""
