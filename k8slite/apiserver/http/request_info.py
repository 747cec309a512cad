"""Derives verb, resource, namespace and name from method, path and query.

Pure. The rules are those of Kubernetes' RequestInfoFactory: paths below /api/VERSION and
/apis/GROUP/VERSION are requests for resources, all others are non-resource requests.
"""

from __future__ import annotations

import re
from contextlib import suppress

from attrs import define

from k8slite.api.selectors import (
    ALL_FIELDS,
    EVERYTHING,
    FieldSelector,
    LabelSelector,
    SelectorError,
    parse_fields,
    parse_labels,
)
from k8slite.apiserver.http.message import Request

_VERBS = {
    "GET": "get",
    "HEAD": "get",
    "POST": "create",
    "PUT": "update",
    "PATCH": "patch",
    "DELETE": "delete",
}
_NAMESPACE_SUBRESOURCES = frozenset(("status", "finalize"))
_NO_NAMESPACE = re.compile(r"^(/api/[^/]+|/apis/[^/]+/[^/]+)/namespaces//")
"""Generated clients that are given the namespace "" ask for all namespaces in this way."""


@define
class RequestInfo:
    """The verb and target of an API request.

    For a non-resource path, `resource` is empty and `verb` is the lower-case HTTP method.
    """

    path: str
    verb: str
    group: str = ""
    version: str = ""
    namespace: str = ""
    resource: str = ""
    name: str = ""
    subresource: str = ""
    rest: str = ""
    fields: FieldSelector = ALL_FIELDS
    labels: LabelSelector = EVERYTHING
    """The selectors of a request for a collection; empty if they are invalid."""

    @property
    def is_resource(self) -> bool:
        """Whether the request is for a resource, existing or not."""
        return bool(self.resource)


def is_true(text: str) -> bool:
    """Parse a boolean query parameter: everything except "false" and "0" is true."""
    return text.lower() not in ("false", "0")


def request_info(request: Request) -> RequestInfo:
    """Parse a request's verb and target. An unparsable path gives a non-resource request."""
    parts = request.path.strip("/").split("/")
    if "" in parts:
        parts = [part for part in _NO_NAMESPACE.sub(r"\1/", request.path).split("/") if part]
    if len(parts) >= 3 and parts[0] == "api":
        group, version, rest = "", parts[1], parts[2:]
    elif len(parts) >= 4 and parts[0] == "apis":
        group, version, rest = parts[1], parts[2], parts[3:]
    else:
        return RequestInfo(request.path, request.method.lower())
    info = RequestInfo(request.path, _VERBS.get(request.method, ""), group, version)
    if rest[0] in ("watch", "proxy") and len(rest) > 1:
        info.verb, *rest = rest
    if rest[0] == "namespaces" and len(rest) > 1:
        info.namespace = rest[1]
        if len(rest) > 2 and rest[2] not in _NAMESPACE_SUBRESOURCES:
            rest = rest[2:]
    info.resource = rest[0]
    info.name = rest[1] if len(rest) > 1 else ""
    info.subresource = rest[2] if len(rest) > 2 else ""
    info.rest = "/".join(rest[3:])
    if info.resource == "namespaces" and not group:
        info.namespace = info.name
    if not info.name:
        _collection_verb(info, request)
    return info


def _collection_verb(info: RequestInfo, request: Request) -> None:
    if info.verb == "get":
        info.verb = "watch" if _wants_watch(request) else "list"
    elif info.verb == "delete":
        info.verb = "deletecollection"
    selector = request.param("fieldSelector")
    if selector:
        with suppress(SelectorError):  # reported after authorization
            info.fields = parse_fields(selector)
    selector = request.param("labelSelector")
    if selector:
        with suppress(SelectorError):
            info.labels = parse_labels(selector)


def _wants_watch(request: Request) -> bool:
    values = request.query.get("watch")
    return values is not None and is_true(values[0])
