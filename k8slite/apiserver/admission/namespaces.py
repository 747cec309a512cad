"""NamespaceLifecycle: objects can only be created in namespaces that exist and are not deleted."""

from __future__ import annotations

from k8slite.api.kinds import NAMESPACES
from k8slite.api.meta import Obj, shown_name
from k8slite.api.status import ApiError, forbidden, not_found
from k8slite.apiserver.request.call import Call

_ALWAYS = frozenset(
    ("localsubjectaccessreviews.authorization.k8s.io",)
)  # reviews need no namespace


async def namespace_lifecycle(call: Call, new: Obj, old: Obj | None) -> None:
    """Check that a new object's namespace is active.

    Raises ApiError 404 if the namespace does not exist, 403 if it is terminating.
    """
    if old is not None or not call.kind.namespaced or call.kind.resource in _ALWAYS:
        return
    name = call.namespace
    cache = call.context.watch_cache.cache(NAMESPACES)
    entry = cache.get("", name)
    if entry is None:
        await call.context.watch_cache.wait_fresh()
        entry = cache.get("", name)
    if entry is None:
        raise not_found(NAMESPACES, name)
    namespace = entry.parsed()
    if namespace["metadata"].get("deletionTimestamp"):
        error = forbidden(
            call.kind,
            shown_name(new),
            f"unable to create new content in namespace {name} because it is being terminated",
        )
        cause = {
            "reason": "NamespaceTerminating",
            "message": f"namespace {name} is being terminated",
            "field": "metadata.namespace",
        }
        raise ApiError(
            403, error.reason, error.message, {**(error.details or {}), "causes": [cause]}
        )
