"""Role-based access control, with an index of the roles and bindings in the watch cache.

Decisions are cached until one of the four kinds has changed. There are no deny rules.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from k8slite.api.caches import Memo
from k8slite.api.kinds import CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, ROLE_BINDINGS, ROLES
from k8slite.api.selectors import (
    ALL_FIELDS,
    EVERYTHING,
    FieldSelector,
    LabelSelector,
    from_object,
)
from k8slite.apiserver.user import User
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.index import Index
from k8slite.apiserver.watching.watch_cache import WatchCache

DECISIONS_MAX = 20_000
AGGREGATION_DEPTH = 3
"""`view` is aggregated to `edit`, and `edit` to `admin`."""
_KINDS = (CLUSTER_ROLES, CLUSTER_ROLE_BINDINGS, ROLES, ROLE_BINDINGS)
_SERVICE_ACCOUNT = "system:serviceaccount:"


class Attributes(NamedTuple):
    """The attributes of a request to authorize.

    Non-resource requests have `path` instead of a resource.
    """

    verb: str
    group: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    path: str = ""
    fields: FieldSelector = ALL_FIELDS
    labels: LabelSelector = EVERYTHING
    """Selectors of list, watch and deletecollection. Rules of roles ignore them."""
    version: str = "*"
    """Only webhooks look at it."""

    @property
    def full_resource(self) -> str:
        """The resource with its subresource, such as `pods` or `pods/log`."""
        return f"{self.resource}/{self.subresource}" if self.subresource else self.resource


class Decision(NamedTuple):
    """An authorization decision. If it is neither allowed nor denied, it means "no opinion".

    `reason` appears in the SubjectAccessReview.
    """

    allowed: bool
    reason: str = ""
    denied: bool = False
    """Denied explicitly, so later authorizers are not asked."""
    failed: bool = False
    """A webhook could not decide, and `reason` says why."""


class Rule:
    """A PolicyRule, prepared for matching."""

    __slots__ = ("groups", "names", "raw", "resources", "urls", "verbs")

    def __init__(self, raw: dict[str, Any]) -> None:
        self.raw = raw
        self.verbs = frozenset(raw.get("verbs") or ())
        self.groups = frozenset(raw.get("apiGroups") or ())
        self.resources = frozenset(raw.get("resources") or ())
        self.names = frozenset(raw.get("resourceNames") or ())
        self.urls = tuple(raw.get("nonResourceURLs") or ())

    def allows(self, asked: Attributes) -> bool:
        """Return whether the rule allows this."""
        if asked.verb not in self.verbs and "*" not in self.verbs:
            return False
        if asked.path:
            return any(
                url in ("*", asked.path) or (url[-1:] == "*" and asked.path.startswith(url[:-1]))
                for url in self.urls
            )
        if asked.group not in self.groups and "*" not in self.groups:
            return False
        resources = self.resources
        any_parent = f"*/{asked.subresource}" if asked.subresource else "*"
        if resources.isdisjoint((asked.full_resource, "*", any_parent)):
            return False
        return not self.names or asked.name in self.names


class _Grant(NamedTuple):
    """A binding, in the list of one of its subjects."""

    reason: str
    role_name: str
    role_namespace: str


class Rbac:
    """Authorizes requests against the RBAC roles and bindings in the watch cache."""

    def __init__(self, watch_cache: WatchCache) -> None:
        self._caches = [watch_cache.cache(kind) for kind in _KINDS]
        cluster_roles, cluster_bindings, roles, bindings = self._caches
        self._cluster_grants = Index(cluster_bindings, _grants_in)
        self._grants = Index(bindings, _grants_in)
        self._roles = Index(roles, lambda role: {role.key: _rules_in(role)})
        self._names = Index(cluster_roles, _names_in), Index(roles, _names_in)
        self._cluster_roles: dict[str, list[Rule]] = {}
        self._decisions: Memo[tuple[object, ...], Decision] = Memo(DECISIONS_MAX)
        self._revisions = [-1]

    def decide(self, user: User, asked: Attributes) -> Decision:
        """Authorize a request, naming the binding that allows it as the reason."""
        self._refresh()
        verb, group, resource, subresource, namespace, name, path, *_ = asked
        # Objects that no rule names are all alike.
        named = name if name in self._names[0] or name in self._names[1] else None
        key = (user.name, user.groups, verb, group, resource, subresource, namespace, named, path)
        return self._decisions.get(key) or self._decisions.keep(key, self._decide(user, asked))

    def _decide(self, user: User, asked: Attributes) -> Decision:
        dangling: dict[str, None] = {}
        for grant in self._grants_of(user, asked.namespace):
            rules = self._role(grant.role_name, grant.role_namespace)
            if rules is None:
                kind = "role" if grant.role_namespace else "clusterrole"
                dangling[f'{kind}.{ROLES.group} "{grant.role_name}" not found'] = None
            elif any(rule.allows(asked) for rule in rules):
                return Decision(True, grant.reason)
        why = ", ".join(dangling)
        return Decision(False, why and (f"RBAC: [{why}]" if len(dangling) > 1 else f"RBAC: {why}"))

    def rules(self, user: User, namespace: str) -> list[Rule]:
        """Return all rules for a user in a namespace."""
        self._refresh()
        grants = self._grants_of(user, namespace)
        return [rule for g in grants for rule in self._role(g.role_name, g.role_namespace) or ()]

    def role_rules(self, name: str, namespace: str = "") -> list[Rule]:
        """Return the rules of a Role, or of a ClusterRole without namespace; [] if it does not
        exist.
        """
        self._refresh()
        return self._role(name, namespace) or []

    def _role(self, name: str, namespace: str) -> list[Rule] | None:
        if not namespace:
            return self._cluster_roles.get(name)
        return next(iter(self._roles.get(f"{namespace}/{name}")), None)

    def _grants_of(self, user: User, namespace: str) -> Iterator[_Grant]:
        for scope, grants in (("", self._cluster_grants), (namespace, self._grants)):
            yield from grants.get((scope, "User", user.name))
            for group in user.groups:
                yield from grants.get((scope, "Group", group))

    def _refresh(self) -> None:
        revisions = [cache.revision for cache in self._caches]
        if revisions != self._revisions:
            if revisions[0] != self._revisions[0]:
                self._cluster_roles = _aggregated(list(self._caches[0].entries.values()))
            self._revisions = revisions
            self._decisions.clear()


def _rules_in(role: Entry) -> list[Rule]:
    return [Rule(raw) for raw in role.parsed().get("rules") or ()]


def _names_in(role: Entry) -> dict[str, None]:
    return {name: None for rule in _rules_in(role) for name in rule.names}


def _aggregated(roles: list[Entry]) -> dict[str, list[Rule]]:
    """Return the rules of ClusterRoles. Aggregated ones work even before the controller has run."""
    rules = {role.name: _rules_in(role) for role in roles}
    parts: dict[str, list[str]] = {}
    for role in roles:
        selectors = (role.parsed().get("aggregationRule") or {}).get("clusterRoleSelectors")
        if selectors and not rules[role.name]:
            chosen = [from_object(selector) for selector in selectors]
            parts[role.name] = [
                other.name
                for other in roles
                if other is not role and any(each.matches(other.labels()) for each in chosen)
            ]
    for _ in range(AGGREGATION_DEPTH):
        for name, others in parts.items():
            # Each rule once: roles that select each other would otherwise double them every time.
            rules[name] = list({rule: None for other in others for rule in rules[other]})
    return rules


def _grants_in(binding: Entry) -> dict[tuple[str, str, str], _Grant]:
    """Return a binding's grants, keyed by (namespace, subject kind, subject name)."""
    namespace = binding.namespace
    role = binding.peek()["roleRef"]
    shown = f'ClusterRoleBinding "{binding.name}"'
    if namespace:
        shown = f'RoleBinding "{binding.name}/{namespace}"'
    grants = {}
    for subject in binding.peek().get("subjects") or ():
        kind, name = subject["kind"], subject["name"]
        key = namespace, kind, name
        if kind == "ServiceAccount":
            space = subject.get("namespace") or namespace
            key, name = (namespace, "User", f"{_SERVICE_ACCOUNT}{space}:{name}"), f"{name}/{space}"
        reason = f'RBAC: allowed by {shown} of {role["kind"]} "{role["name"]}" to {kind} "{name}"'
        grants[key] = _Grant(reason, role["name"], namespace if role["kind"] == "Role" else "")
    return grants
