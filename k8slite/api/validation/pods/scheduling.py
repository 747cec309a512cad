"""Validates node selectors, affinity, tolerations, topology spread constraints and gates."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.api.status import (
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from k8slite.api.validation.common import (
    Errors,
    check_all,
    label_selector,
    one_of,
    required_one_of,
    unique,
)
from k8slite.api.values import names

PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
REQUIRED_TERMS = "requiredDuringSchedulingIgnoredDuringExecution"
_WEIGHT = "must be in the range 1-100"


def affinity(o: Obj, path: str, errors: Errors) -> None:
    node = o.get("nodeAffinity")
    if node is not None:
        node_affinity(node, f"{path}.nodeAffinity", errors)
    for field in ("podAffinity", "podAntiAffinity"):
        if field in o:
            _pod_affinity(o[field], f"{path}.{field}", errors)


def node_affinity(o: Obj, path: str, errors: Errors) -> None:
    if REQUIRED_TERMS in o:
        node_selector(o[REQUIRED_TERMS], f"{path}.{REQUIRED_TERMS}", errors)
    for i, term in enumerate(o.get(PREFERRED) or ()):
        at = f"{path}.{PREFERRED}[{i}]"
        weight = term.get("weight", 0)
        if not 1 <= weight <= 100:
            errors.append(invalid_value(f"{at}.weight", weight, _WEIGHT))
        node_selector_term(term.get("preference") or {}, f"{at}.preference", errors)


def node_selector(o: Obj, path: str, errors: Errors) -> None:
    terms = o.get("nodeSelectorTerms") or []
    if not terms:
        errors.append(
            required(f"{path}.nodeSelectorTerms", "must have at least one node selector term")
        )
    for i, term in enumerate(terms):
        node_selector_term(term, f"{path}.nodeSelectorTerms[{i}]", errors, strict=True)


def node_selector_term(term: Obj, path: str, errors: Errors, strict: bool = False) -> None:
    """Validate a node selector term.

    If `strict` is true, values must be valid label values. Preferred terms do not require that.
    """
    for i, requirement in enumerate(term.get("matchExpressions") or ()):
        at = f"{path}.matchExpressions[{i}]"
        _expression(requirement, at, errors)
        for j, value in enumerate((requirement.get("values") or ()) if strict else ()):
            check_all(names.check_label_value(value), f"{at}.values[{j}]", value, errors)
    for i, requirement in enumerate(term.get("matchFields") or ()):
        _field_expression(requirement, f"{path}.matchFields[{i}]", errors)


def _expression(requirement: Obj, path: str, errors: Errors) -> None:
    operator = requirement.get("operator", "")
    values = requirement.get("values") or []
    at = f"{path}.values"
    if operator in ("In", "NotIn"):
        if not values:
            detail = "must be specified when `operator` is 'In' or 'NotIn'"
            errors.append(required(at, detail))
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
            errors.append(forbidden_field(at, detail))
    elif operator in ("Gt", "Lt"):
        if len(values) != 1:
            detail = "must be specified single value when `operator` is 'Lt' or 'Gt'"
            errors.append(required(at, detail))
    else:
        errors.append(invalid_value(f"{path}.operator", operator, "not a valid selector operator"))
    key = requirement.get("key", "")
    check_all(names.check_qualified_name(key), f"{path}.key", key, errors)


def _field_expression(requirement: Obj, path: str, errors: Errors) -> None:
    operator = requirement.get("operator", "")
    values = requirement.get("values") or []
    if operator in ("In", "NotIn"):
        if len(values) != 1:
            detail = (
                "must be only one value when `operator` is 'In' or 'NotIn' for node field selector"
            )
            errors.append(required(f"{path}.values", detail))
    else:
        errors.append(invalid_value(f"{path}.operator", operator, "not a valid selector operator"))
    key = requirement.get("key", "")
    if key != "metadata.name":
        errors.append(invalid_value(f"{path}.key", key, "not a valid field selector key"))
        return
    for i, value in enumerate(values):
        check_all(names.check_dns_subdomain(value), f"{path}.values[{i}]", value, errors)


def _pod_affinity(o: Obj, path: str, errors: Errors) -> None:
    for i, term in enumerate(o.get(REQUIRED_TERMS) or ()):
        _pod_affinity_term(term, f"{path}.{REQUIRED_TERMS}[{i}]", errors)
    for i, weighted in enumerate(o.get(PREFERRED) or ()):
        at = f"{path}.{PREFERRED}[{i}]"
        weight = weighted.get("weight", 0)
        if not 1 <= weight <= 100:
            errors.append(invalid_value(f"{at}.weight", weight, _WEIGHT))
        _pod_affinity_term(weighted.get("podAffinityTerm") or {}, f"{at}.podAffinityTerm", errors)


def _pod_affinity_term(term: Obj, path: str, errors: Errors) -> None:
    for field in ("labelSelector", "namespaceSelector"):
        if term.get(field):
            label_selector(term[field], f"{path}.{field}", errors)
    for space in term.get("namespaces") or ():
        check_all(names.check_dns_label(space), f"{path}.namespace", space, errors)
    _label_keys(term, path, errors)
    key = term.get("topologyKey", "")
    if not key:
        errors.append(required(f"{path}.topologyKey", "can not be empty"))
    check_all(names.check_qualified_name(key), f"{path}.topologyKey", key, errors)


def _label_keys(term: Obj, path: str, errors: Errors) -> None:
    """Validate matchLabelKeys. In pods, their values are already in the selector."""
    selector = term.get("labelSelector")
    like, unlike = (term.get(f) or [] for f in ("matchLabelKeys", "mismatchLabelKeys"))
    for field, keys in (("matchLabelKeys", like), ("mismatchLabelKeys", unlike)):
        if keys and selector is None:
            detail = "must not be specified when labelSelector is not set"
            errors.append(forbidden_field(f"{path}.{field}", detail))
            continue
        for i, key in enumerate(keys):
            check_all(names.check_qualified_name(key), f"{path}.{field}[{i}]", key, errors)
    places = {key: i for i, key in enumerate(like)}
    seen = set((selector or {}).get("matchLabels") or ())
    for expression in (selector or {}).get("matchExpressions") or ():
        key = expression.get("key", "")
        if key in places and key in seen:
            detail = "exists in both matchLabelKeys and labelSelector"
            errors.append(invalid_value(f"{path}[{places[key]}]", key, detail))
        seen.add(key)
    for i, key in enumerate(like):
        if key in unlike:
            detail = "exists in both matchLabelKeys and mismatchLabelKeys"
            errors.append(invalid_value(f"{path}.matchLabelKeys[{i}]", key, detail))


def tolerations(items: list[Obj], path: str, errors: Errors) -> None:
    for i, toleration in enumerate(items):
        at = f"{path}[{i}]"
        key = toleration.get("key", "")
        operator = toleration.get("operator", "")
        value = toleration.get("value", "")
        effect = toleration.get("effect", "")
        if key:
            check_all(names.check_qualified_name(key), f"{at}.key", key, errors)
        elif operator != "Exists":
            detail = (
                'operator must be Exists when `key` is empty, which means "match all values and all'
                ' keys"'
            )
            errors.append(invalid_value(f"{at}.operator", operator, detail))
        if "tolerationSeconds" in toleration and effect != "NoExecute":
            detail = "effect must be 'NoExecute' when `tolerationSeconds` is set"
            errors.append(invalid_value(f"{at}.effect", effect, detail))
        if operator in ("Equal", ""):
            label_value(value, f"{at}.operator", errors)
        elif operator == "Exists":
            if value:
                detail = "value must be empty when `operator` is 'Exists'"
                errors.append(invalid_value(f"{at}.operator", toleration_go(toleration), detail))
        else:
            known = ("Equal", "Exists", "Lt", "Gt")  # the last two are disabled
            told = known if operator in known else known[:2]
            errors.append(not_supported(f"{at}.operator", operator, told))
        if effect:
            taint_effect(effect, f"{at}.effect", errors)


def label_value(value: str, path: str, errors: Errors) -> None:
    """Validate the value of a taint or toleration, reporting all problems as one error."""
    problems = names.check_label_value(value)
    if problems:
        errors.append(invalid_value(path, value, ";".join(problems)))


def toleration_go(o: Obj) -> Obj:
    return {
        "Key": o.get("key", ""),
        "Operator": o.get("operator", ""),
        "Value": o.get("value", ""),
        "Effect": o.get("effect", ""),
        "TolerationSeconds": o.get("tolerationSeconds"),
    }


def but_seconds(toleration: Obj) -> frozenset[object]:
    """Return what identifies a toleration, which excludes `tolerationSeconds`."""
    return frozenset(item for item in toleration.items() if item[0] != "tolerationSeconds")


def taint_effect(effect: str, path: str, errors: Errors) -> None:
    required_one_of(effect, ("NoSchedule", "PreferNoSchedule", "NoExecute"), path, errors)


def spread_constraints(items: list[Obj], path: str, errors: Errors) -> None:
    pairs = [(c.get("topologyKey", ""), c.get("whenUnsatisfiable", "")) for c in items]
    last = {pair: i for i, pair in enumerate(pairs)}
    for i, constraint in enumerate(items):
        at = f"{path}[{i}]"
        skew = constraint.get("maxSkew", 0)
        if skew <= 0:
            errors.append(invalid_value(f"{at}.maxSkew", skew, "must be greater than zero"))
        key = constraint.get("topologyKey", "")
        when = constraint.get("whenUnsatisfiable", "")
        if not key:
            errors.append(required(f"{at}.topologyKey", "can not be empty"))
        one_of(when, ("DoNotSchedule", "ScheduleAnyway"), f"{at}.whenUnsatisfiable", errors)
        if last[key, when] > i:
            shown = f"{{{key}, {when}}}"
            errors.append(duplicate(f"{at}.{{topologyKey, whenUnsatisfiable}}", shown))
        _spread_domains(constraint, at, errors)
        for field in ("nodeAffinityPolicy", "nodeTaintsPolicy"):
            if field in constraint:
                one_of(constraint[field], ("Honor", "Ignore"), f"{at}.{field}", errors)
        _label_keys(constraint, at, errors)
        if constraint.get("labelSelector"):
            label_selector(constraint["labelSelector"], f"{at}.labelSelector", errors)


def _spread_domains(constraint: Obj, path: str, errors: Errors) -> None:
    domains = constraint.get("minDomains")
    if domains is None:
        return
    if domains <= 0:
        errors.append(invalid_value(f"{path}.minDomains", domains, "must be greater than zero"))
    if constraint.get("whenUnsatisfiable") != "DoNotSchedule":
        detail = (
            "can only use minDomains if whenUnsatisfiable=DoNotSchedule, not"
            f" {constraint.get('whenUnsatisfiable', '')}"
        )
        errors.append(invalid_value(f"{path}.minDomains", domains, detail))


def gates(items: list[Obj], path: str, errors: Errors) -> None:
    seen: set[str] = set()
    for i, gate in enumerate(items):
        at = f"{path}[{i}]"
        name = gate.get("name", "")
        check_all(names.check_qualified_name(name), at, name, errors)
        unique(name, seen, at, errors)
