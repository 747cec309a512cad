"""NamespaceAutoProvision, the one admission plugin that creates objects through the registry."""

from __future__ import annotations

from k8slite.api.kinds import NAMESPACES
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.apiserver.registry.verbs.writes import create_object
from k8slite.apiserver.request.call import Call, internal_call


async def make_namespace(call: Call, new: Obj, old: Obj | None) -> None:
    """Create the namespace of a new object if it is missing."""
    if old is not None or not call.namespace or call.info.subresource:
        return
    if call.context.watch_cache.cache(NAMESPACES).get("", call.namespace) is not None:
        return
    made = internal_call(call.context, NAMESPACES, "create", "", call.namespace)
    try:
        await create_object(made, {"metadata": {"name": call.namespace}})
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise
    await call.context.watch_cache.wait_fresh()
