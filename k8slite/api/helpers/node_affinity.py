"""Evaluates a pod's node selector and required node affinity (pure)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from k8slite.api.meta import Obj
from k8slite.api.values.numbers import parse_int

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


def matches_term(term: Obj, labels: Mapping[str, str], node_name: str) -> bool:
    """Return whether all expressions of a NodeSelectorTerm match. An empty term matches nothing."""
    expressions = term.get("matchExpressions") or ()
    fields = term.get("matchFields") or ()
    if not expressions and not fields:
        return False
    by_field = {"metadata.name": node_name}
    return all(_matches(e, labels) for e in expressions) and all(
        _matches(e, by_field) for e in fields
    )


def required_terms(spec: Obj) -> Sequence[Obj] | None:
    """Return the required terms, of which one must match, or None for no restriction."""
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    required = affinity.get(REQUIRED)
    return None if required is None else required.get("nodeSelectorTerms") or ()


def allows(spec: Obj, labels: Mapping[str, str], node_name: str) -> bool:
    """Return whether selector and affinity of a pod spec allow the node."""
    if not (spec.get("nodeSelector") or {}).items() <= labels.items():
        return False
    terms = required_terms(spec)
    return terms is None or any(matches_term(t, labels, node_name) for t in terms)


def _matches(expression: Obj, values: Mapping[str, str]) -> bool:
    key, operator = expression["key"], expression["operator"]
    wanted: Sequence[str] = expression.get("values") or ()
    has = key in values
    match operator:
        case "In":
            return has and values[key] in wanted
        case "NotIn":
            return not has or values[key] not in wanted
        case "Exists":
            return has
        case "DoesNotExist":
            return not has
        case "Gt" | "Lt":
            try:
                number = parse_int(values.get(key, ""))
                bound = parse_int(wanted[0])
            except (ValueError, IndexError):
                return False
            return number > bound if operator == "Gt" else number < bound
    return False
