"""OwnerReferencesPermissionEnforcement: who may set owner references."""

from __future__ import annotations

from collections.abc import Iterator

from k8slite.api.meta import Obj
from k8slite.api.status import forbidden
from k8slite.apiserver.auth.rbac import Attributes
from k8slite.apiserver.request.call import Call


async def may_set_owners(call: Call, new: Obj, old: Obj | None) -> None:
    """Refuse changes of ownerReferences by users who may not delete the object, and of
    blockOwnerDeletion by users who may not set the owner's finalizers.

    Raises ApiError 403.
    """
    owners = new["metadata"].get("ownerReferences") or []
    before = ((old or {}).get("metadata") or {}).get("ownerReferences") or []
    if owners == before or call.info.subresource == "status":
        return
    kind = call.kind
    name = new["metadata"].get("name", "")
    asked = Attributes("delete", kind.group, kind.plural, "", call.namespace, call.info.name)
    if not await call.may(asked):
        why = "cannot set an ownerRef on a resource you can't delete: , <nil>"
        raise forbidden(kind, name, why)
    blocking = {each.get("uid") for each in before if each.get("blockOwnerDeletion")}
    for owner in owners:
        if not owner.get("blockOwnerDeletion") or owner.get("uid") in blocking:
            continue
        needs = [*_finalizers_of(call, owner)]
        if not needs:
            why = (
                "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for "
                f"APIVersion {owner.get('apiVersion')} Kind {owner.get('kind')}"
            )
            raise forbidden(kind, name, why)
        for need in needs:
            if not await call.may(need):
                why = (
                    "cannot set blockOwnerDeletion if an ownerReference refers to a resource you "
                    "can't set finalizers on: , <nil>"
                )
                raise forbidden(kind, name, why)


def _finalizers_of(call: Call, owner: Obj) -> Iterator[Attributes]:
    group, _, version = str(owner.get("apiVersion", "")).rpartition("/")
    for kind in call.context.kinds.all():
        if (kind.group, kind.version, kind.kind) == (group, version, owner.get("kind")):
            namespace = call.namespace if kind.namespaced else ""
            name = owner.get("name", "")
            yield Attributes("update", group, kind.plural, "finalizers", namespace, name)
