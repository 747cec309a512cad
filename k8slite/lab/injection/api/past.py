"""Answers reads from an old revision, as an API server whose cache lags would.

Only for reads with `resourceVersion=0`. If the store no longer has the revision, or the format is
one that is not made here, the answer is the present state, which such a read also allows.
"""

from __future__ import annotations

from urllib.parse import urlencode

from k8slite.api.encoding.protobuf_writer import encode
from k8slite.api.kinds import Kind
from k8slite.api.status import not_found
from k8slite.apiserver.http.message import Request, Response, StreamResponse, Writer, json_response
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.request.accept import PROTOBUF_TYPE
from k8slite.lab.injection.api.gate import Gate
from k8slite.lab.injection.api.server_access import Answer, ServerAccess
from k8slite.lab.injection.api.watches import frame

_SELECTORS = ("labelSelector", "fieldSelector")


def _with_query(request: Request, **changes: str | None) -> Request:
    query = {**{key: values[0] for key, values in request.query.items()}, **changes}
    text = urlencode({key: value for key, value in query.items() if value is not None})
    headers, repeated = request.headers, request.repeated
    return Request(request.method, request.path, text, headers, b"", request.peer, repeated)


async def read_past(
    parts: ServerAccess, request: Request, info: RequestInfo, kind: Kind, revision: int
) -> Answer | None:
    """The answer to a get, list or watch as of this revision; None if there is none."""
    exact = {"resourceVersion": str(revision), "resourceVersionMatch": "Exact"}
    if info.verb == "list":  # a cache ignores the limit
        answer = await parts.handle(_with_query(request, limit=None, **exact))
        return answer if isinstance(answer, Response) and answer.status == 200 else None
    if info.subresource or b"as=" in request.headers.get(b"accept", b""):
        return None
    if "sendInitialEvents" in request.query:
        return None
    query = {key: request.param(key) for key in _SELECTORS if info.verb == "watch"}
    if info.name:
        query["fieldSelector"] = f"metadata.name={info.name}"
    namespace = f"/namespaces/{info.namespace}" if kind.namespaced and info.namespace else ""
    path = f"/{'apis' if kind.group else 'api'}/{kind.api_version}{namespace}/{kind.plural}"
    status, listed = await parts.call("GET", path, {**query, **exact})
    if status != 200:
        return None
    items = [{"kind": kind.kind, "apiVersion": kind.api_version, **i} for i in listed["items"]]

    # The client's own request is made too, so that it is authorized and audited as always.
    if info.verb == "get":
        present = await parts.handle(request)
        if not isinstance(present, Response) or present.status not in (200, 404):
            return present
        if not items:
            return json_response(404, not_found(kind, info.name).to_status())
        if present.content_type == PROTOBUF_TYPE.encode() and (body := encode(items[0])):
            return Response(200, body, present.content_type)
        return json_response(200, items[0])
    if parts.watch_cache.cache(kind).history(revision) is None:
        return None
    watch = await parts.handle(_with_query(request, resourceVersion=str(revision)))
    if isinstance(watch, StreamResponse):
        follow, content_type = watch.run, watch.content_type

        async def run(writer: Writer) -> None:
            assert isinstance(writer, Gate)
            for item in items:  # the lagging server has these, so they are not held back
                await writer.send_anyway(frame(content_type, "ADDED", item))
            await follow(writer)

        watch.run = run
    return watch
