"""Serves paths that are not resources: discovery, OpenAPI, version, health and metrics."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import orjson

from k8slite.api.status import ApiError, method_not_supported
from k8slite.api.version import VERSION
from k8slite.apiserver.core import Core
from k8slite.apiserver.flow.dump import levels_text
from k8slite.apiserver.http.message import Request, Response
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.nonresource.discovery import (
    serve_api,
    serve_apis,
    serve_openapi,
    serve_swagger,
)
from k8slite.apiserver.observability.health import (
    HEALTH_PATHS,
    observe_health,
    probe_store,
    serve_health,
)
from k8slite.apiserver.observability.zpages import serve_flagz, serve_statusz
from k8slite.apiserver.routes import no_page, unknown_path
from k8slite.client.metrics import TEXT_TYPE
from raftkv.base.process_metrics import process_text

_TEXT = b"text/plain; charset=utf-8"
_CACHED = ((b"Cache-Control", b"public, max-age=3600"),)


async def serve_path(core: Core, request: Request, info: RequestInfo) -> Response:
    """Answer a non-resource request. Raises ApiError 404 or 405."""
    path = info.path.rstrip("/") or "/"
    if path.startswith(HEALTH_PATHS) or path == "/metrics/slis":
        await probe_store(core)
    found = PATHS.get(path)
    if found is None:
        for prefix, handler in PREFIXES:
            if path.startswith(prefix):
                found = handler
                break
    if found is None:
        raise no_page()
    if request.method not in ("GET", "HEAD"):
        raise method_not_supported()
    return found(core, request)


def _version(core: Core, request: Request) -> Response:
    return _page(VERSION)


def _root(core: Core, request: Request) -> Response:
    return _page({"paths": sorted([*PATHS, *(p for p, _ in PREFIXES)])})


def _page(obj: Mapping[str, object]) -> Response:
    """Return a JSON page, indented for people."""
    return Response(200, orjson.dumps(obj, option=orjson.OPT_INDENT_2))


def _metrics(core: Core, request: Request) -> Response:
    text = core.metrics.registry.text() + process_text()
    return Response(200, text.encode(), TEXT_TYPE.encode())


def _health_metrics(core: Core, request: Request) -> Response:
    observe_health(core)
    return Response(200, core.metrics.health.text().encode(), TEXT_TYPE.encode())


def _priority_levels(core: Core, request: Request) -> Response:
    return Response(200, levels_text(core.flow.levels()).encode(), _TEXT)


def _openid(core: Core, request: Request) -> Response:
    issuer = core.config.service_account_issuer
    return Response(
        200,
        orjson.dumps(
            {
                "issuer": issuer,
                "jwks_uri": f"{issuer}/openid/v1/jwks",
                "response_types_supported": ["id_token"],
                "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": ["RS256", "ES256"],
            }
        ),
        headers=_CACHED,
    )


def _api(core: Core, request: Request) -> Response:
    return _found(serve_api(core, request), unknown_path(""))


def _apis(core: Core, request: Request) -> Response:
    group = request.path.removeprefix("/apis/").partition("/")[0]
    return _found(serve_apis(core, request), unknown_path(group))


def _openapi(core: Core, request: Request) -> Response:
    return _found(serve_openapi(core, request), no_page())


def _found(answer: Response | None, otherwise: ApiError) -> Response:
    if answer is None:
        raise otherwise
    return answer


def _key_set(core: Core, request: Request) -> Response:
    body = orjson.dumps(core.authenticator.key_set())
    return Response(200, body, b"application/jwk-set+json", _CACHED)


PATHS: dict[str, Callable[[Core, Request], Response]] = {
    "/": _root,
    "/api": _api,
    "/apis": _apis,
    "/openapi/v2": serve_swagger,
    "/openapi/v3": _openapi,
    "/version": _version,
    "/healthz": serve_health,
    "/livez": serve_health,
    "/readyz": serve_health,
    "/debug/api_priority_and_fairness/dump_priority_levels": _priority_levels,
    "/metrics": _metrics,
    "/metrics/slis": _health_metrics,
    "/statusz": serve_statusz,
    "/flagz": serve_flagz,
    "/.well-known/openid-configuration": _openid,
    "/openid/v1/jwks": _key_set,
}
PREFIXES: tuple[tuple[str, Callable[[Core, Request], Response]], ...] = (
    ("/api/", _api),
    ("/apis/", _apis),
    ("/openapi/v3/", _openapi),
    ("/healthz/", serve_health),
    ("/livez/", serve_health),
    ("/readyz/", serve_health),
)
