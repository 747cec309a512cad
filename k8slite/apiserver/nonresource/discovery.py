"""Serves discovery and OpenAPI documents, cached until the table of kinds changes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from email.utils import formatdate
from functools import partial
from itertools import chain

from k8slite.api import discovery
from k8slite.api.caches import json_to_keep
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.openapi import v2_protobuf
from k8slite.api.openapi import v3 as openapi
from k8slite.api.openapi.v2 import swagger
from k8slite.api.status import not_acceptable
from k8slite.apiserver.core import Core
from k8slite.apiserver.http.caching import tagged
from k8slite.apiserver.http.message import Request, Response, encoded, json_response
from k8slite.apiserver.request.accept import clauses

YEAR_SECONDS = 365 * 86400
_VARY = ((b"Vary", b"Accept"),)


def _remember(core: Core, key: tuple[str, ...], make: Callable[[], Obj | None]) -> Response | None:
    """Return the response made by `make`, cached until the table of kinds changes."""
    core.remotes.refresh()
    memo = core.kinds.memo
    if key not in memo:
        answer = make()
        if answer is None:
            return None
        memo[key] = json_to_keep(answer)
    return encoded(200, memo[key])


def _aggregated(core: Core, request: Request, *, of_core: bool) -> Response | None:
    """Return the aggregated discovery document, if the client prefers it."""
    for media, params in clauses(request.header(b"accept")):
        if "as" not in params:
            return None
        version = params.get("v", "")
        asked = f"{media};g={params.get('g')};v={version};as={params['as']}"
        if asked in (discovery.AGGREGATED_V2, discovery.AGGREGATED_V2BETA1):
            make = partial(
                discovery.aggregated,
                core.kinds.all(),
                core=of_core,
                version=version,
                remotes=core.remotes.served(),
            )
            answer = _remember(core, ("aggregated", version, str(of_core)), make)
            assert answer is not None
            answer.content_type = asked.encode()
            answer.headers = (*_VARY, (b"Cache-Control", b"public"))
            return tagged(request, answer, openapi.digest(answer.body))
    return None


def serve_api(core: Core, request: Request) -> Response | None:
    """Serve /api and /api/VERSION. Returns None for unknown paths."""
    parts = request.path.strip("/").split("/")
    if len(parts) == 1:
        found = _aggregated(core, request, of_core=True)
        if found is not None:
            return found
        host = core.config.advertise_address or core.addresses[0].host
        port = core.config.advertise_port or core.addresses[0].port
        return json_response(200, discovery.api_versions(f"{host}:{port}"))
    return _resources(core, "", parts[1]) if len(parts) == 2 else None


def serve_apis(core: Core, request: Request) -> Response | None:
    """Serve /apis, /apis/GROUP and /apis/GROUP/VERSION. Returns None for unknown paths."""
    parts = request.path.strip("/").split("/")
    kinds = core.kinds.all()
    if len(parts) == 1:
        found = _aggregated(core, request, of_core=False)
        if found is not None:
            return found
        list_ = partial(discovery.api_group_list, kinds, core.remotes.served())
        return _remember(core, ("groups",), list_)
    if len(parts) == 2:
        make = partial(discovery.api_group, kinds, parts[1], core.remotes.served())
        return _remember(core, ("group", parts[1]), make)
    return _resources(core, parts[1], parts[2]) if len(parts) == 3 else None


def _resources(core: Core, group: str, version: str) -> Response | None:
    def stored_as(kind: Kind) -> str:
        custom = core.kinds.custom(kind)
        return discovery.stored_as(kind) if custom is None else custom.storage

    make = partial(discovery.api_resource_list, core.kinds.all(), group, version, stored_as)
    return _remember(core, ("resources", group, version), make)


def serve_openapi(core: Core, request: Request) -> Response | None:
    """Serve /openapi/v3 and the documents below it. Returns None for unknown paths.

    A document is built when it is first requested. Only the index needs all of them.
    """
    path = request.path.strip("/").removeprefix("openapi/v3").strip("/")
    if not path:
        known = _remember(core, ("openapi",), lambda: _index(core))
        assert known is not None
        known.tail = b""
        return tagged(request, known, openapi.digest(known.body))
    parts = path.split("/")
    group, version = ("", parts[-1]) if parts[0] == "api" else ("/".join(parts[1:-1]), parts[-1])
    document = _document(core, group, version)
    if document is None or path != openapi.group_path(group, version):
        return None
    digest = openapi.digest(document)
    answer = Response(200, document, headers=_VARY)
    asked = request.param("hash")
    if asked and asked != digest:
        where = f"/openapi/v3/{path}?hash={digest}".encode()
        page = b'<a href="%b">Moved Permanently</a>.\n\n' % where
        return Response(301, page, b"text/html; charset=utf-8", ((b"Location", where),))
    if asked:
        # A URL with a hash always returns the same document, so it can be cached.
        expires = formatdate(core.now() + YEAR_SECONDS, usegmt=True).encode()
        answer.headers += ((b"Cache-Control", b"public, immutable"), (b"Expires", expires))
    return tagged(request, answer, digest)


def _index(core: Core) -> Obj:
    """Return the index of all documents, including those of aggregated API servers."""
    made = openapi.index(_documents(core))
    for service in core.remotes.all():
        heard = core.remotes.heard(service.name)
        if heard is not None and heard.document:
            path = openapi.group_path(service.group, service.version)
            made["paths"][path] = {"serverRelativeURL": heard.document}
    return made


def serve_swagger(core: Core, request: Request) -> Response:
    """Serve /openapi/v2 as JSON or protobuf, whichever the client prefers."""
    for clause in (request.header(b"accept") or "*/*").split(","):
        media = clause.partition(";")[0].strip()
        if media in ("application/json", "application/*", "*/*"):
            body = _swagger(core, "json", swagger)
            return tagged(request, Response(200, body, headers=_VARY), openapi.digest(body))
        if media in v2_protobuf.ASKED_FOR:
            body = _swagger(core, "protobuf", v2_protobuf.encode)
            answer = Response(200, body, v2_protobuf.MEDIA_TYPE.encode(), _VARY)
            return tagged(request, answer, openapi.digest(body))
    raise not_acceptable(["application/json", v2_protobuf.MEDIA_TYPE])


def _swagger(core: Core, form: str, make: Callable[[Iterable[bytes]], bytes]) -> bytes:
    """Return the document, cached until the table of kinds or an aggregated server's document
    changes.
    """
    core.remotes.refresh()
    memo, key = core.kinds.memo, ("swagger", form)
    if key not in memo:
        own = (document for _, document in _documents(core))
        memo[key] = make(chain(own, core.remotes.documents()))
    found: bytes = memo[key]
    return found


def _documents(core: Core) -> Iterator[tuple[str, bytes]]:
    for group, version in dict.fromkeys((k.group, k.version) for k in core.kinds.all()):
        document = _document(core, group, version)
        assert document is not None
        yield openapi.group_path(group, version), document


def _document(core: Core, group: str, version: str) -> bytes | None:
    """Return the document of a group and version."""
    schemas = core.kinds.schemas(group, version)
    if not schemas:
        try:
            return openapi.built_in_document(group, version)
        except KeyError:
            return None
    memo = core.kinds.memo
    key = ("document", group, version)
    if key not in memo:
        kinds = [k for k in core.kinds.all() if (k.group, k.version) == (group, version)]
        memo[key] = json_to_keep(openapi.document(kinds, schemas))
    found: bytes = memo[key]
    return found
