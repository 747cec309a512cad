"""The admission chain: built-in plugins (`admission_plugins`), then policies, then webhooks.

`admit` runs before validation and may change `new`. `validate_admission` runs after validation and
may only refuse.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from k8slite.api.encoding.codec import Expected
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.apiserver.admission.devices import claim_status_authority, device_admin_access
from k8slite.apiserver.admission.dynamic import mutations, policies
from k8slite.apiserver.admission.dynamic.attributes import (
    CREATE,
    DELETE,
    UPDATE,
    Attributes,
    is_exempt,
)
from k8slite.apiserver.admission.dynamic.mutations import mutating_policies
from k8slite.apiserver.admission.dynamic.policies import validating_policies
from k8slite.apiserver.admission.dynamic.reinvocation import Pass, Reinvocation
from k8slite.apiserver.admission.dynamic.webhooks import (
    MUTATING,
    VALIDATING,
    mutating_webhooks,
    validating_webhooks,
)
from k8slite.apiserver.admission.namespaces import namespace_lifecycle
from k8slite.apiserver.admission.nodes import NODE_RESTRICTION, restrict_node
from k8slite.apiserver.admission.repairs import drop_repeated_owners, keep_field_owners
from k8slite.apiserver.auth.authorize import NODE_PREFIX
from k8slite.apiserver.request.call import Call

ALWAYS: dict[str, tuple[Callable[[Call, Obj, Obj | None], Awaitable[None]], ...]] = {
    "resourceclaims.resource.k8s.io": (device_admin_access, claim_status_authority),
    "resourceclaimtemplates.resource.k8s.io": (device_admin_access,),
}
"""Checks that belong to no plugin, so they cannot be disabled."""
_MUTATING = mutations.BINDINGS, MUTATING
_VALIDATING = policies.BINDINGS, VALIDATING


def _is_configured(call: Call, kinds: tuple[Kind, Kind]) -> bool:
    """Return whether there are policies or webhooks. Most clusters need not prepare for them."""
    cache = call.context.watch_cache.cache
    return bool(cache(kinds[0]).entries or cache(kinds[1]).entries)


async def admit(call: Call, new: Obj, old: Obj | None) -> None:
    """Run all plugins that may change an object. Raises ApiError."""
    plugins = partial(_admit, call, new, old)
    drop_repeated_owners(call, new)
    field_owners = new["metadata"].get("managedFields")
    await plugins()
    if _is_configured(call, _MUTATING) and not is_exempt(call):
        await _mutate(Attributes(call, CREATE if old is None else UPDATE, new, old), plugins)
    drop_repeated_owners(call, new, " after mutating admission happens")
    call.check_namespace(new["metadata"])
    keep_field_owners(call, new, field_owners)


async def admit_part(
    call: Call,
    body: Expected,
    new: Obj,
    old: Obj | None = None,
    *,
    operation: str = CREATE,
    validate: Callable[[Obj], None] = lambda _: None,
) -> None:
    """Run all of admission on the body of a subresource, or on a review. Raises ApiError.

    `new` may be changed. Then it is given to `validate`, before those that may only refuse see it.
    """
    if "metadata" in new:
        call.check_namespace(new["metadata"])
        if call.namespace:
            new["metadata"]["namespace"] = call.namespace
    if operation == CREATE and "NamespaceLifecycle" in call.context.plugins.names:
        await namespace_lifecycle(call, new, None)
    attributes = Attributes(call, operation, new, old, body)
    if _is_configured(call, _MUTATING) and not is_exempt(call):
        await _mutate(attributes, _no_plugins)
    validate(new)
    if not is_exempt(call):
        await _ask(attributes)


async def _no_plugins() -> None:
    """Do nothing, for objects that no built-in admission plugin handles."""


async def _mutate(attributes: Attributes, plugins: Callable[[], Awaitable[None]]) -> None:
    """Run policies, then webhooks. If one changed the object, run plugins and reinvocations."""
    shared = Reinvocation()
    of_policies = Pass(shared)
    of_webhooks = Pass(shared)
    await mutating_policies(attributes, of_policies)
    await mutating_webhooks(attributes, of_webhooks)
    if shared.wanted:
        shared.again = True
        await plugins()
        await mutating_policies(attributes, of_policies)
        await mutating_webhooks(attributes, of_webhooks)


async def _admit(call: Call, new: Obj, old: Obj | None) -> None:
    for hook in call.context.plugins.changing(call.kind.resource):
        await hook(call, new, old)


async def validate_admission(call: Call, new: Obj, old: Obj | None) -> None:
    """Run all plugins that may only refuse. Raises ApiError."""
    always = ALWAYS.get(call.kind.resource, ())
    for hook in (*always, *call.context.plugins.refusing(call.kind.resource)):
        await hook(call, new, old)
    is_node = call.user.name.startswith(NODE_PREFIX)
    if (is_node or _is_configured(call, _VALIDATING)) and not is_exempt(call):
        await _ask(Attributes(call, CREATE if old is None else UPDATE, new, old))


async def review_delete(call: Call, old: Obj, options: Obj) -> None:
    """Run all plugins that may refuse a deletion. Raises ApiError."""
    if not is_exempt(call):
        attributes = Attributes(call, DELETE, None, old, options=options)
        await mutating_webhooks(attributes, Pass(Reinvocation()))
        await _ask(attributes)


async def _ask(attributes: Attributes) -> None:
    if NODE_RESTRICTION in attributes.call.context.plugins.names:
        await restrict_node(attributes)
    await validating_policies(attributes)
    await validating_webhooks(attributes)
