"""Authorizes requests: system:masters first, then the configured chain (Node, RBAC, ...)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from k8slite.api.status import ApiError
from k8slite.apiserver.auth.configuration import Authorizer as Settings
from k8slite.apiserver.auth.nodes import NodeAuthorizer
from k8slite.apiserver.auth.rbac import Attributes, Decision, Rbac
from k8slite.apiserver.auth.webhooks import WebhookAuthorizer
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.user import User

MASTERS = "system:masters"
NODES = "system:nodes"
NODE_PREFIX = "system:node:"
DEFAULT_CHAIN = (Settings("Node"), Settings("RBAC"))
ALWAYS_ALLOWED = frozenset(("/healthz", "/readyz", "/livez"))
ALLOWED = Decision(True)
NO_OPINION = Decision(False)


def attributes_of(info: RequestInfo) -> Attributes:
    """Return the attributes of a request."""
    if not info.resource:
        return Attributes(info.verb, path=info.path)
    name, fields = info.name, info.fields
    if fields.terms and not name and info.verb in ("list", "watch"):
        name = fields.required("metadata.name") or ""  # so roles may allow to watch one object
    return Attributes(
        info.verb,
        info.group,
        info.resource,
        info.subresource,
        info.namespace,
        name,
        "",
        fields,
        info.labels,
        info.version,
    )


class Authorizer:
    """Asks the authorizers of the chain in order, until one allows or denies.

    `hooks` are the webhooks of the chain, by name.
    """

    def __init__(
        self,
        rbac: Rbac,
        nodes: NodeAuthorizer,
        chain: Sequence[Settings] = DEFAULT_CHAIN,
        hooks: Mapping[str, WebhookAuthorizer] | None = None,
    ) -> None:
        self.rbac = rbac
        self._nodes = nodes
        self._chain = chain
        self._hooks = hooks or {}

    async def decide(self, user: User, asked: Attributes) -> Decision:
        """Decide whether the user is allowed to do this."""
        if MASTERS in user.groups or asked.path in ALWAYS_ALLOWED:
            return ALLOWED
        last = NO_OPINION
        for each in self._chain:
            if each.type == "Webhook":
                decision = await self._hooks[each.name].decide(user, asked)
            else:
                decision = self._local(each.type, user, asked)
            if decision.allowed or decision.denied:
                return decision
            last = decision if decision.reason else last
        return last

    def _local(self, type_: str, user: User, asked: Attributes) -> Decision:
        match type_:
            case "AlwaysAllow":
                return ALLOWED
            case "AlwaysDeny":
                return Decision(False, "Everything is forbidden.")
            case "RBAC":
                return self.rbac.decide(user, asked)
            case "Node" if NODES in user.groups and user.name.startswith(NODE_PREFIX):
                return self._nodes.decide(user.name.removeprefix(NODE_PREFIX), asked)
        return NO_OPINION


def refusal(user: User, asked: Attributes, reason: str = "") -> ApiError:
    """Return the 403 for a refused request. `reason` may come from a webhook."""
    because = f": {reason}" if reason else ""
    who = f'User "{user.name}" cannot'
    if asked.path:
        message = f'forbidden: {who} {asked.verb} path "{asked.path}"{because}'
        return ApiError(403, "Forbidden", message, {})
    qualified = f"{asked.resource}.{asked.group}" if asked.group else asked.resource
    subject = f'{qualified} "{asked.name}"' if asked.name else qualified
    where = f'in the namespace "{asked.namespace}"' if asked.namespace else "at the cluster scope"
    message = (
        f'{subject} is forbidden: {who} {asked.verb} resource "{asked.full_resource}" '
        f'in API group "{asked.group}" {where}{because}'
    )
    details = {"name": asked.name} if asked.name else {}
    if asked.group:
        details["group"] = asked.group
    details["kind"] = asked.resource
    return ApiError(403, "Forbidden", message, details)
