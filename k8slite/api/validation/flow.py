"""Validates FlowSchemas and PriorityLevelConfigurations."""

from __future__ import annotations

import math

from k8slite.api.encoding.internal_types import internal
from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, forbidden_field, invalid_value, not_supported, required
from k8slite.api.validation.common import Errors, check_all, unique
from k8slite.api.values import names

_EVERYBODY = [
    {"kind": "Group", "group": {"name": name}}
    for name in ("system:unauthenticated", "system:authenticated")
]
_ALL_RESOURCES = {
    "verbs": ["*"],
    "apiGroups": ["*"],
    "resources": ["*"],
    "clusterScope": True,
    "namespaces": ["*"],
}
_ALL = {
    "resourceRules": [_ALL_RESOURCES],
    "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
}
MANDATORY_SCHEMAS: dict[str, Obj] = {
    "exempt": {
        "priorityLevelConfiguration": {"name": "exempt"},
        "matchingPrecedence": 1,
        "rules": [{"subjects": [{"kind": "Group", "group": {"name": "system:masters"}}], **_ALL}],
    },
    "catch-all": {
        "priorityLevelConfiguration": {"name": "catch-all"},
        "matchingPrecedence": 10000,
        "distinguisherMethod": {"type": "ByUser"},
        "rules": [{"subjects": _EVERYBODY, **_ALL}],
    },
}
MANDATORY_LEVELS: dict[str, Obj] = {
    "exempt": {"type": "Exempt"},
    "catch-all": {
        "type": "Limited",
        "limited": {
            "nominalConcurrencyShares": 5,
            "lendablePercent": 0,
            "limitResponse": {"type": "Reject"},
        },
    },
}
"""Mandatory objects of a server. In the level `exempt`, one field may differ."""

_PRECEDENCE_MAX = 10000


def validate_flow_schema(o: Obj) -> list[FieldError]:
    errors: Errors = []
    name = o["metadata"].get("name", "")
    spec = o.get("spec") or {}
    at = "spec.matchingPrecedence"
    precedence = spec.get("matchingPrecedence", 0)
    if precedence <= 0:
        errors.append(invalid_value(at, precedence, "must be a positive value"))
    if precedence > _PRECEDENCE_MAX:
        detail = f"must not be greater than {_PRECEDENCE_MAX}"
        errors.append(invalid_value(at, precedence, detail))
    if precedence == 1 and name != "exempt":
        detail = "only the schema named 'exempt' may have matchingPrecedence 1"
        errors.append(invalid_value(at, precedence, detail))
    by = spec.get("distinguisherMethod")
    if by is not None and by.get("type") not in ("ByNamespace", "ByUser"):
        shown = {"Type": by.get("type", "")}
        known = ("ByNamespace", "ByUser")
        errors.append(not_supported("spec.distinguisherMethod.type", shown, known))
    at = "spec.priorityLevelConfiguration.name"
    level = (spec.get("priorityLevelConfiguration") or {}).get("name", "")
    if level:
        check_all(names.check_dns_subdomain(level), at, level, errors)
    else:
        errors.append(required(at, "must reference a priority level"))
    for i, rule in enumerate(spec.get("rules") or ()):
        _rule(rule, f"spec.rules[{i}]", errors)
    if name in MANDATORY_SCHEMAS and spec != MANDATORY_SCHEMAS[name]:
        detail = f"spec of '{name}' must equal the fixed value"
        errors.append(invalid_value("spec", internal("FlowSchemaSpec", spec), detail))
    return errors + validate_conditions(o)


def validate_conditions(o: Obj) -> list[FieldError]:
    """Validate status conditions, whose types must be unique."""
    errors: Errors = []
    seen: set[str] = set()
    for i, condition in enumerate((o.get("status") or {}).get("conditions") or ()):
        at = f"status.conditions[{i}].type"
        type_ = condition.get("type", "")
        unique(type_, seen, at, errors)
        if not type_:
            errors.append(required(at, "must not be empty"))
    return errors


def _rule(rule: Obj, path: str, errors: Errors) -> None:
    subjects = rule.get("subjects") or []
    if not subjects:
        detail = "subjects must contain at least one value"
        errors.append(required(f"{path}.subjects", detail))
    for i, subject in enumerate(subjects):
        _subject(subject, f"{path}.subjects[{i}]", errors)
    resources = rule.get("resourceRules") or []
    others = rule.get("nonResourceRules") or []
    if not resources and not others:
        detail = "at least one of resourceRules and nonResourceRules has to be non-empty"
        errors.append(required(path, detail))
    for i, each in enumerate(resources):
        _resource_rule(each, f"{path}.resourceRules[{i}]", errors)
    for i, each in enumerate(others):
        _other_rule(each, f"{path}.nonResourceRules[{i}]", errors)


_SUBJECTS = {"ServiceAccount": "serviceAccount", "User": "user", "Group": "group"}


def _subject(subject: Obj, path: str, errors: Errors) -> None:
    kind = subject.get("kind", "")
    own = _SUBJECTS.get(kind)
    if own is None:
        errors.append(not_supported(f"{path}.kind", kind, sorted(_SUBJECTS)))
        return
    who = subject.get(own)
    at = f"{path}.{own}"
    if who is None:
        errors.append(required(at, f"{own} is required when subject kind is '{kind}'"))
    else:
        _who(who, at, errors, account=kind == "ServiceAccount")
    for other, field in _SUBJECTS.items():
        if field != own and subject.get(field) is not None:
            detail = f"{field} is forbidden when subject kind is not '{other}'"
            errors.append(forbidden_field(f"{path}.{field}", detail))


def _who(who: Obj, path: str, errors: Errors, *, account: bool) -> None:
    name = who.get("name", "")
    space = who.get("namespace", "")
    if not name:
        errors.append(required(f"{path}.name"))
    elif account and name != "*":
        check_all(names.check_dns_subdomain(name), f"{path}.name", name, errors)
    if account and space:
        check_all(names.check_dns_label(space), f"{path}.namespace", space, errors)
    elif account:
        detail = "must specify namespace for service account"
        errors.append(required(f"{path}.namespace", detail))


_VERBS = (
    "create",
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "proxy",
    "update",
    "watch",
)


def _verbs(verbs: list[str], path: str, errors: Errors) -> None:
    if not verbs:
        errors.append(required(path, "verbs must contain at least one value"))
    elif "*" in verbs:
        _alone(verbs, "verbs", path, errors)
    elif not set(verbs) <= set(_VERBS):
        errors.append(not_supported(path, verbs, _VERBS))


def _alone(items: list[str], what: str, path: str, errors: Errors) -> None:
    """Check that a list containing "*" has no other items."""
    if len(items) > 1 and "*" in items:
        detail = f"if '*' is present, must not specify other {what}"
        errors.append(invalid_value(path, items, detail))


def _resource_rule(rule: Obj, path: str, errors: Errors) -> None:
    _verbs(rule.get("verbs") or [], f"{path}.verbs", errors)
    for field, one, many in (
        ("apiGroups", "api group", "api groups"),
        ("resources", "resource", "resources"),
    ):
        if not rule.get(field):
            detail = f"resource rules must supply at least one {one}"
            errors.append(required(f"{path}.{field}", detail))
        _alone(rule.get(field) or [], many, f"{path}.{field}", errors)
    spaces = rule.get("namespaces") or []
    at = f"{path}.namespaces"
    if not spaces and not rule.get("clusterScope"):
        detail = "resource rules that are not cluster scoped must supply at least one namespace"
        errors.append(required(at, detail))
    elif "*" in spaces:
        _alone(spaces, "namespaces", at, errors)
    else:
        intro = "each member of this list must be '*' or a DNS-1123 label; "
        for i, space in enumerate(spaces):
            for message in names.check_dns_label(space):
                errors.append(invalid_value(f"{at}[{i}]", space, intro + message))


def _other_rule(rule: Obj, path: str, errors: Errors) -> None:
    _verbs(rule.get("verbs") or [], f"{path}.verbs", errors)
    urls = rule.get("nonResourceURLs") or []
    at = f"{path}.nonResourceURLs"
    if not urls:
        errors.append(required(at, "nonResourceURLs must contain at least one value"))
    elif "*" in urls:
        _alone(urls, "non-resource URLs", at, errors)
    else:
        for i, url in enumerate(urls):
            problem = _url_problem(url)
            if problem:
                errors.append(invalid_value(f"{at}[{i}]", url, problem))


def _url_problem(url: str) -> str:
    if not url:
        return "must not be empty"
    if url == "/":
        return ""
    if not url.startswith("/"):
        return "must start with slash"
    if " " in url:
        return "must not contain white-space"
    if "//" in url:
        return "must not contain double slash"
    stars = url.count("*")
    if stars > 1 or (stars == 1 and not url.endswith("/*")):
        return "wildcard can only do suffix matching"
    return ""


def validate_priority_level(o: Obj) -> list[FieldError]:
    errors: Errors = []
    name = o["metadata"].get("name", "")
    spec = o.get("spec") or {}
    type_ = spec.get("type", "")
    limited = spec.get("limited")
    exempt = spec.get("exempt")
    if (name == "exempt") is not (type_ == "Exempt"):
        detail = "type must be 'Exempt' if and only if name is 'exempt'"
        errors.append(invalid_value("spec.type", type_, detail))
    if type_ == "Exempt":
        if limited is not None:
            detail = "must be nil if the type is not Limited"
            errors.append(forbidden_field("spec.limited", detail))
        if exempt is not None:
            _shares(exempt, "spec.exempt", errors)
    elif type_ == "Limited":
        if exempt is not None:
            errors.append(forbidden_field("spec.exempt", "must be nil if the type is Limited"))
        if limited is None:
            errors.append(required("spec.limited", "must not be empty when type is Limited"))
        else:
            _limited(limited, errors)
    else:
        errors.append(not_supported("spec.type", type_, ("Exempt", "Limited")))
    _mandatory_level(name, spec, errors)
    return errors + validate_conditions(o)


def _mandatory_level(name: str, spec: Obj, errors: Errors) -> None:
    fixed = MANDATORY_LEVELS.get(name)
    if fixed is None:
        return
    but = " except the 'spec.exempt' field" if name == "exempt" else ""
    if {k: v for k, v in spec.items() if not but or k != "exempt"} != fixed:
        detail = f"spec of '{name}'{but} must equal the fixed value"
        errors.append(invalid_value("spec", internal("PriorityLevelSpec", spec), detail))


def _shares(o: Obj, path: str, errors: Errors) -> None:
    shares = o.get("nominalConcurrencyShares")
    percent = o.get("lendablePercent")
    if shares is not None and shares < 0:
        detail = "must be a non-negative integer"
        errors.append(invalid_value(f"{path}.nominalConcurrencyShares", shares, detail))
    if percent is not None and not 0 <= percent <= 100:
        detail = "must be between 0 and 100, inclusive"
        errors.append(invalid_value(f"{path}.lendablePercent", percent, detail))


def _limited(limited: Obj, errors: Errors) -> None:
    path = "spec.limited"
    shares = limited.get("nominalConcurrencyShares")
    _shares({"nominalConcurrencyShares": shares}, path, errors)
    _response(limited.get("limitResponse") or {}, f"{path}.limitResponse", errors)
    _shares({"lendablePercent": limited.get("lendablePercent")}, path, errors)
    borrowed = limited.get("borrowingLimitPercent")
    if borrowed is not None and borrowed < 0:
        detail = "if specified, must be a non-negative integer"
        errors.append(invalid_value(f"{path}.borrowingLimitPercent", borrowed, detail))


def _response(response: Obj, path: str, errors: Errors) -> None:
    type_ = response.get("type", "")
    queuing = response.get("queuing")
    if type_ == "Reject":
        if queuing is not None:
            detail = "must be nil if limited.limitResponse.type is not Limited"
            errors.append(forbidden_field(f"{path}.queuing", detail))
    elif type_ != "Queue":
        errors.append(not_supported(f"{path}.type", type_, ("Queue", "Reject")))
    elif queuing is None:
        detail = "must not be empty if limited.limitResponse.type is Limited"
        errors.append(required(f"{path}.queuing", detail))
    else:
        _queuing(queuing, f"{path}.queuing", errors)


_QUEUES_MAX = 10_000_000
_HASH_BITS = 60


def _queuing(o: Obj, path: str, errors: Errors) -> None:
    length, queues, hand = (o.get(f, 0) for f in ("queueLengthLimit", "queues", "handSize"))
    if length <= 0:
        errors.append(invalid_value(f"{path}.queueLengthLimit", length, "must be positive"))
    if queues <= 0:
        errors.append(invalid_value(f"{path}.queues", queues, "must be positive"))
    elif queues > _QUEUES_MAX:
        detail = f"must not be greater than {_QUEUES_MAX}"
        errors.append(invalid_value(f"{path}.queues", queues, detail))
    if hand <= 0:
        errors.append(invalid_value(f"{path}.handSize", hand, "must be positive"))
    elif hand > queues:
        detail = f"should not be greater than queues ({queues})"
        errors.append(invalid_value(f"{path}.handSize", hand, detail))
    elif hand > _HASH_BITS or _entropy_bits(queues, hand) > _HASH_BITS:
        detail = (
            f"required entropy bits of deckSize {queues} and handSize {hand} should not be greater"
            f" than {_HASH_BITS}"
        )
        errors.append(invalid_value(f"{path}.handSize", hand, detail))


def _entropy_bits(deck: int, hand: int) -> int:
    """Return the number of hash bits needed to choose such a hand of queues."""
    return math.ceil(sum(math.log2(deck - i) for i in range(hand)))
