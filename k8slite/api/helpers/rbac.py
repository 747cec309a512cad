"""Compares RBAC rules, given as PolicyRule objects."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice, product

from k8slite.api.meta import Obj
from k8slite.api.status import quote

FULL_AUTHORITY: tuple[Obj, ...] = (
    {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]},
    {"verbs": ["*"], "nonResourceURLs": ["*"]},
)
PIECES_MAX = 20_000
_FIELDS = {
    "apiGroups": "APIGroups",
    "resources": "Resources",
    "nonResourceURLs": "NonResourceURLs",
    "resourceNames": "ResourceNames",
    "verbs": "Verbs",
}
"""In display order."""


def uncovered(held: Sequence[Obj], wanted: Sequence[Obj]) -> list[Obj]:
    """Return the permissions in `wanted` that `held` lacks, one verb and resource per rule.

    A few kilobytes can name a billion combinations. The one after PIECES_MAX counts as uncovered.
    """
    known = {repr(rule) for rule in held}
    pieces = (piece for rule in wanted if repr(rule) not in known for piece in _pieces(rule))
    checked = islice(pieces, PIECES_MAX)
    missing = [piece for piece in checked if not any(_covers(each, piece) for each in held)]
    return [*missing, *islice(pieces, 1)]


def _pieces(rule: Obj) -> Iterator[Obj]:
    verbs = rule.get("verbs") or ()
    names = rule.get("resourceNames") or ()
    for group, resource, verb in product(
        rule.get("apiGroups") or (), rule.get("resources") or (), verbs
    ):
        piece = {"apiGroups": [group], "resources": [resource], "verbs": [verb]}
        yield from ({**piece, "resourceNames": [name]} for name in names) if names else (piece,)
    for url, verb in product(rule.get("nonResourceURLs") or (), verbs):
        yield {"nonResourceURLs": [url], "verbs": [verb]}


def _covers(rule: Obj, piece: Obj) -> bool:
    if not _has(rule, "verbs", piece["verbs"][0]):
        return False
    if "nonResourceURLs" in piece:
        (url,) = piece["nonResourceURLs"]
        return any(
            own == url or (own.endswith("*") and url.startswith(own.rstrip("*")))
            for own in rule.get("nonResourceURLs") or ()
        )
    (resource,) = piece["resources"]
    _, slash, subresource = resource.partition("/")
    names = rule.get("resourceNames")
    return (
        _has(rule, "apiGroups", piece["apiGroups"][0])
        and (
            _has(rule, "resources", resource)
            or (bool(slash) and f"*/{subresource}" in rule["resources"])
        )
        and (not names or (piece.get("resourceNames") or [None])[0] in names)
    )


def _has(rule: Obj, field: str, value: str) -> bool:
    own = rule.get(field) or ()
    return value in own or "*" in own


def show_rules(rules: Sequence[Obj]) -> list[str]:
    """Return the rules in Kubernetes' format, with the verbs of each resource combined. Sorted."""
    merged: dict[str, Obj] = {}
    for rule in rules:
        subject = {field: rule[field] for field in _FIELDS if field != "verbs" and rule.get(field)}
        if "nonResourceURLs" in rule:
            merged[repr(rule)] = rule
        else:
            merged.setdefault(repr(subject), {**subject, "verbs": []})["verbs"] += rule["verbs"]
    return sorted(_show(rule) for rule in merged.values())


def _show(rule: Obj) -> str:
    parts = [
        f"{name}:[{' '.join(map(quote, rule[field]))}]"
        for field, name in _FIELDS.items()
        if rule.get(field)
    ]
    return "{" + ", ".join(parts) + "}"
