"""Parses the affinity terms of a pod, once for each pod (pure).

A term selects pods by labels and namespaces, and has a topology key. Nodes with the same value of
that label form one domain.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from attrs import frozen

from k8slite.api.meta import Obj
from k8slite.api.selectors import LabelSelector, from_map, from_object

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
Spaces = Mapping[str, Mapping[str, str]]
"""The labels of each namespace."""


class _Pod(Protocol):
    """What terms read of a `PodInfo`, which holds its own terms."""

    namespace: str
    labels: Mapping[str, str]
    owner: str
    stopping: bool
    affinity: Obj


@frozen(cache_hash=True)
class Choice:
    """Selects pods by label and namespace.

    The namespaces are the listed ones, plus those whose labels match `spaces`. `owner` selects all
    pods of a controller instead. `living` excludes terminating pods, and `also` holds further
    selections that must match.
    """

    selector: LabelSelector
    namespaces: tuple[str, ...] = ()
    spaces: LabelSelector | None = None
    owner: str = ""
    living: bool = False
    also: tuple[Choice, ...] = ()

    def matches(self, other: _Pod, spaces: Spaces) -> bool:
        if self.living and other.stopping:
            return False
        if self.owner:
            return other.owner == self.owner
        if not self._here(other, spaces):
            return False
        return all(each.matches(other, spaces) for each in self.also)

    def _here(self, other: _Pod, spaces: Spaces) -> bool:
        near = other.namespace in self.namespaces or (
            self.spaces is not None and self.spaces.matches(spaces.get(other.namespace, {}))
        )
        return near and self.selector.matches(other.labels)


@frozen(cache_hash=True)
class Term:
    """One affinity term of a pod. `weight` is 0 if it is required, negative for anti-affinity."""

    side: str
    topology_key: str
    choice: Choice
    weight: int = 0


def selector_of(term: Obj, labels: Mapping[str, str]) -> LabelSelector:
    """Return the label selector of a term or constraint, including matchLabelKeys and
    mismatchLabelKeys, whose values come from the pod.

    Without a selector, nothing matches.
    """
    if term.get("labelSelector") is None:
        return from_object(None)
    selector: Obj = dict(term["labelSelector"])
    keys = [k for k in term.get("matchLabelKeys") or () if k in labels]
    if keys:
        own = {k: labels[k] for k in keys}
        selector["matchLabels"] = {**(selector.get("matchLabels") or {}), **own}
    unlike = [k for k in term.get("mismatchLabelKeys") or () if k in labels]
    if unlike:
        others = [{"key": k, "operator": "NotIn", "values": [labels[k]]} for k in unlike]
        selector["matchExpressions"] = [*(selector.get("matchExpressions") or ()), *others]
    return from_object(selector)


def read_terms(pod: _Pod) -> tuple[Term, ...]:
    """Return all affinity terms of a pod, in order."""
    found: list[Term] = []
    for side, sign in (("podAffinity", 1), ("podAntiAffinity", -1)):
        rules = pod.affinity.get(side) or {}
        found += [_read(side, term, pod, 0) for term in rules.get(REQUIRED) or ()]
        for weighted in rules.get(PREFERRED) or ():
            found.append(_read(side, weighted["podAffinityTerm"], pod, sign * weighted["weight"]))
    return tuple(found)


def _read(side: str, term: Obj, pod: _Pod, weight: int) -> Term:
    namespaces = tuple(term.get("namespaces") or ())
    wanted = term.get("namespaceSelector")
    spaces = None
    if wanted is not None:
        spaces = from_object(wanted) if wanted else from_map({})
    elif not namespaces:
        namespaces = (pod.namespace,)
    choice = Choice(selector_of(term, pod.labels), namespaces, spaces)
    return Term(side, term["topologyKey"], choice, weight)
