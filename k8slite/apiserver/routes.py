"""Maps a request to its handler, by resource, subresource and verb."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from k8slite.api.helpers.resource_metrics import RESOURCE_METRICS
from k8slite.api.kinds import KINDS, Kind
from k8slite.api.status import (
    ApiError,
    bad_request,
    method_not_supported,
    not_found,
    resource_not_found,
)
from k8slite.apiserver.http.message import Response, StreamResponse, UpgradeResponse
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.kind_table import is_custom
from k8slite.apiserver.registry.subresource.pods import bind
from k8slite.apiserver.registry.subresource.table import SCALE, SUBRESOURCES
from k8slite.apiserver.registry.verbs import deletes, reads, watches, writes
from k8slite.apiserver.registry.virtual import component_statuses, resource_metrics
from k8slite.apiserver.registry.virtual.reviews import REVIEWS
from k8slite.apiserver.request.call import Call

Handler = Callable[[Call], Awaitable[Response | StreamResponse | UpgradeResponse]]

VERBS: dict[str, Handler] = {
    "get": reads.get,
    "list": reads.list_,
    "watch": watches.watch,
    "create": writes.create,
    "update": writes.update,
    "patch": writes.patch,
    "delete": deletes.delete,
    "deletecollection": deletes.delete_collection,
}
STATUS_VERBS: dict[str, Handler] = {
    "get": reads.get,
    "update": writes.update_status,
    "patch": writes.patch_status,
}
UNSTORED: dict[str, Handler] = {**REVIEWS, "bindings": bind}
"""Resources that can only be created and are never stored."""
COMPUTED: dict[str, dict[str, Handler]] = {
    kind.resource: {"get": resource_metrics.get, "list": resource_metrics.list_}
    for kind in RESOURCE_METRICS
}
COMPUTED["componentstatuses"] = {"get": component_statuses.get, "list": component_statuses.list_}
"""Resources that are computed for each request."""
PAGE_NOT_FOUND = "PageNotFound"
_BUILT_IN_GROUPS = frozenset(kind.group for kind in (*KINDS, *RESOURCE_METRICS))


def unknown_path(group: str) -> ApiError:
    """Return the 404 for a version or resource that is not served: a Status only in built-in
    groups.
    """
    return resource_not_found() if group in _BUILT_IN_GROUPS else no_page()


def route(kind: Kind, info: RequestInfo) -> Handler:
    """Return the handler for a resource request. Raises ApiError 400, 404 or 405."""
    if info.verb == "proxy":
        raise resource_not_found()
    _check_scope(info, kind)
    if "%" in info.name:
        raise bad_request(f"Name parameter invalid: \"{info.name}\": may not contain '%'")
    if info.subresource:
        return _subresource(info, kind)
    if kind.resource in UNSTORED and info.verb == "create" and not info.name:
        return UNSTORED[kind.resource]
    if info.verb not in kind.verbs or (info.verb == "create" and info.name):
        raise method_not_supported()
    if info.verb in ("update", "patch") and not info.name:
        raise bad_request("name must be provided") if is_custom(kind) else method_not_supported()
    return COMPUTED.get(kind.resource, VERBS)[info.verb]


def no_page() -> ApiError:
    """Return the 404 that is plain text, not a Status."""
    return ApiError(404, PAGE_NOT_FOUND, "404 page not found")


def _check_scope(info: RequestInfo, kind: Kind) -> None:
    """Check that the path has a namespace exactly if the kind is namespaced.

    Objects of a namespaced kind can also be listed and watched across all namespaces. Raises
    ApiError 404 or 405.
    """
    if kind.namespaced == bool(info.namespace) or kind.resource == "namespaces":
        return
    across = kind.namespaced and not info.name and "list" in kind.verbs
    if across and info.verb in ("list", "watch"):
        return
    if is_custom(kind):
        raise no_page()
    raise method_not_supported() if across else resource_not_found()


def _subresource(info: RequestInfo, kind: Kind) -> Handler:
    found = kind.subresources.get(info.subresource)
    if found is None and is_custom(kind):
        raise not_found(kind, info.name)
    if found is None or (info.rest and info.subresource != "proxy"):
        raise resource_not_found()
    if info.verb not in found.verbs and info.subresource != "proxy":
        raise method_not_supported()
    handlers = SUBRESOURCES.get(f"{kind.resource}/{info.subresource}")
    if handlers is None and info.subresource == "status":
        handlers = STATUS_VERBS
    if handlers is None and info.subresource == "scale" and is_custom(kind):
        handlers = SCALE
    handler = (handlers or {}).get(info.verb)
    if handler is None:
        raise method_not_supported()
    return handler
