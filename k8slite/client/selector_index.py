"""Matches labels with selectors without comparing every pair. Pure.

`LabelIndex` finds the items that a selector matches, and `SelectorIndex` finds the selectors that
match some labels. Both compare only candidates that share a label with the question. A selector
that requires no label, such as `tier!=db`, is compared with its whole scope.

A scope is usually a namespace. Results are sorted by last change, so simulations are deterministic.
"""

from __future__ import annotations

import itertools
from collections.abc import Hashable, Iterable, Mapping
from typing import Generic, NamedTuple, TypeVar

from k8slite.api.selectors import DOES_NOT_EXIST, IN, NOT_IN, LabelSelector

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")
Term = tuple[str, ...]
"""(scope,), (scope, label) or (scope, label, value)."""


class _Entry(NamedTuple, Generic[V]):
    order: int
    value: V
    terms: list[Term]


class _Postings(Generic[K, V]):
    """Values by key, each filed under some terms."""

    def __init__(self) -> None:
        self._entries: dict[K, _Entry[V]] = {}
        self._keys: dict[Term, set[K]] = {}
        self._order = itertools.count()

    def remove(self, key: K) -> None:
        """Remove an item. It need not exist."""
        entry = self._entries.pop(key, None)
        for term in entry.terms if entry is not None else ():
            self._keys[term].remove(key)
            if not self._keys[term]:
                del self._keys[term]

    def _file(self, key: K, value: V, terms: list[Term]) -> None:
        self._entries[key] = _Entry(next(self._order), value, terms)
        for term in terms:
            self._keys.setdefault(term, set()).add(key)

    def _rarest(self, scope: str, selector: LabelSelector) -> list[Term]:
        """Return the least used terms of which every match of the selector has one."""
        return min(_alternatives(scope, selector), key=self._count, default=[(scope,)])

    def _count(self, terms: Iterable[Term]) -> int:
        return sum(len(self._keys.get(term, ())) for term in terms)

    def _under(self, terms: Iterable[Term]) -> list[tuple[K, V]]:
        keys = {key for term in terms for key in self._keys.get(term, ())}
        ordered = sorted(keys, key=lambda key: self._entries[key].order)
        return [(key, self._entries[key].value) for key in ordered]


class LabelIndex(_Postings[K, Mapping[str, str]]):
    """The labels of items."""

    def __init__(self) -> None:
        super().__init__()
        self._scopes: dict[str, None] = {}

    def scopes(self) -> list[str]:
        """Return the scopes that have items."""
        return [*self._scopes]

    def remove(self, key: K) -> None:
        entry = self._entries.get(key)
        super().remove(key)
        if entry is not None and entry.terms[0] not in self._keys:
            del self._scopes[entry.terms[0][0]]

    def put(self, key: K, scope: str, labels: Mapping[str, str]) -> None:
        entry = self._entries.get(key)
        if entry is not None and entry.value == labels and entry.terms[0] == (scope,):
            return  # most updates change only the status
        self.remove(key)
        self._scopes[scope] = None
        self._file(key, labels, _terms_of(scope, labels))

    def select(self, scope: str, selector: LabelSelector) -> list[K]:
        """Return the keys of the items in this scope that the selector matches."""
        if (scope,) not in self._keys:
            return []
        candidates = self._under(self._rarest(scope, selector))
        return [key for key, labels in candidates if selector.matches(labels)]


class SelectorIndex(_Postings[K, LabelSelector]):
    """The selectors of items.

    Each is filed under its requirement that the fewest others are filed under. So a label that all
    selectors share, such as a Helm release's name, does not make them all candidates.
    """

    def put(self, key: K, scope: str, selector: LabelSelector) -> None:
        self.remove(key)
        self._file(key, selector, self._rarest(scope, selector))

    def selecting(self, scope: str, labels: Mapping[str, str]) -> list[K]:
        """Return the keys of the items in this scope whose selector matches the labels."""
        if not self._entries:
            return []
        candidates = self._under(_terms_of(scope, labels))
        return [key for key, selector in candidates if selector.matches(labels)]


def _terms_of(scope: str, labels: Mapping[str, str]) -> list[Term]:
    terms: list[Term] = [(scope,)]
    for label, value in labels.items():
        terms += [(scope, label), (scope, label, value)]
    return terms


def _alternatives(scope: str, selector: LabelSelector) -> list[list[Term]]:
    """Return, for each requirement that needs a label, the terms that can satisfy it."""
    if selector.nothing:
        return [[]]
    by_value: list[list[Term]] = []
    by_label: list[list[Term]] = []
    for label, operator, values in selector.requirements:
        if operator == IN:
            by_value.append([(scope, label, value) for value in dict.fromkeys(values)])
        elif operator not in (NOT_IN, DOES_NOT_EXIST):
            by_label.append([(scope, label)])
    return by_value + by_label
