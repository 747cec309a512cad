"""Privilege escalation prevention: a role or binding may only grant what its author may do.

Exceptions are the verbs `escalate` on the role, and `bind` on the role that a binding refers to.
"""

from __future__ import annotations

from collections.abc import Sequence

from k8slite.api.helpers.rbac import FULL_AUTHORITY, show_rules, uncovered
from k8slite.api.kinds import CLUSTER_ROLES, ROLES
from k8slite.api.meta import Obj
from k8slite.api.status import forbidden, not_found, quote
from k8slite.apiserver.auth.rbac import Attributes
from k8slite.apiserver.request.call import Call

_GROUP = ROLES.group
_KEPT_UP = ("ownerReferences", "finalizers", "managedFields")
"""Changes of only these fields need no check: the garbage collector makes them."""


async def refuse_escalation(call: Call, new: Obj, old: Obj | None) -> None:
    """Check that the author of a role or binding has its permissions. Raises ApiError 403."""
    if call.kind.group != _GROUP or (old is not None and _collects(new, old)):
        return
    if call.kind in (ROLES, CLUSTER_ROLES):
        await _check_role(call, new, old)
    else:
        await _check_binding(call, new)


async def _check_role(call: Call, new: Obj, old: Obj | None) -> None:
    if await _may(call, "escalate", call.kind.plural, call.info.name):
        return
    rules = new.get("rules") or ()
    if problem := await _missing(call, rules):
        raise forbidden(call.kind, new["metadata"].get("name", ""), problem)
    gathers = any((each or {}).get("aggregationRule") for each in (new, old))
    if gathers and await _missing(call, FULL_AUTHORITY):
        text = "must have cluster-admin privileges to use the aggregationRule"
        raise forbidden(call.kind, new["metadata"].get("name", ""), text)


async def _check_binding(call: Call, new: Obj) -> None:
    reference = new.get("roleRef") or {}
    role = {each.kind: each for each in (ROLES, CLUSTER_ROLES)}.get(reference.get("kind", ""))
    name = reference.get("name", "")
    if role is None or not name:
        return  # validation refuses it
    if await _may(call, "bind", role.plural, name):
        return
    namespace = call.namespace if role.namespaced else ""
    cache = call.context.watch_cache.cache(role)
    if cache.get(namespace, name) is None:
        await call.context.watch_cache.wait_fresh()
    if cache.get(namespace, name) is None:
        raise not_found(role, name)
    granted = call.context.authorizer.rbac.role_rules(name, namespace)  # also aggregated ones
    if problem := await _missing(call, [rule.raw for rule in granted]):
        raise forbidden(call.kind, new["metadata"].get("name", ""), problem)


async def _may(call: Call, verb: str, plural: str, name: str) -> bool:
    asked = Attributes(verb, _GROUP, plural, "", call.namespace, name)
    return await call.may(asked)


async def _missing(call: Call, wanted: Sequence[Obj]) -> str:
    """Return the error text for permissions that the user lacks, or ""."""
    rbac, user = call.context.authorizer.rbac, call.user

    def lacking() -> list[Obj]:
        return uncovered([rule.raw for rule in rbac.rules(user, call.namespace)], wanted)

    if not lacking():
        return ""
    await call.context.watch_cache.wait_fresh()
    if not (missing := lacking()):
        return ""
    groups = " ".join(map(quote, user.groups))
    return (
        f"user {quote(user.name)} (groups=[{groups}]) is attempting to grant RBAC permissions "
        "not currently held:\n" + "\n".join(show_rules(missing))
    )


def _collects(new: Obj, old: Obj) -> bool:
    def rest(obj: Obj) -> Obj:
        kept = {k: v for k, v in obj["metadata"].items() if k not in _KEPT_UP}
        return {**obj, "metadata": kept}

    return rest(new) == rest(old)
