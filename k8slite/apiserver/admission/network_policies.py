"""Tells the creator of a NetworkPolicy if the nodes of this machine would not enforce it."""

from __future__ import annotations

from k8slite.api.meta import Obj, shown_name
from k8slite.api.status import forbidden
from k8slite.apiserver.request.call import Call


async def unenforced_policy(call: Call, new: Obj, old: Obj | None) -> None:
    """Refuse a new policy or warn of it, as the configuration says. Raises ApiError 403."""
    config = call.context.config
    if old is None and config.network_policy_refusal:
        raise forbidden(call.kind, shown_name(new), config.network_policy_refusal)
    if old is None and config.network_policy_warning:
        call.warn(config.network_policy_warning)
