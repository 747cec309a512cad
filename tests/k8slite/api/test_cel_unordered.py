"""Lists of type `set` and `map` in the rules of a schema."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from k8slite.api.cel import compile_expression
from k8slite.api.cel.rules import check_rules

SCHEMA = yaml.safe_load("""
type: object
properties:
  set: &set {type: array, x-kubernetes-list-type: set, items: {type: string}}
  namespace: *set
  absent: *set
  list: {type: array, items: {type: string}}
  sets: {type: object, additionalProperties: *set}
  ports:
    type: array
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [a-b]
    items: {type: object, properties: {a-b: {type: integer}, tags: *set}}
""")
NEW = yaml.safe_load("""
{set: [a, b], namespace: [a, b], list: [a, b], sets: {k: [a, b]},
  ports: [{a-b: 1, tags: [a, b]}, {a-b: 2}]}
""")
OLD = yaml.safe_load("""
{set: [b, a], namespace: [b, a], list: [a, b], sets: {k: [b, a]},
  ports: [{a-b: 2}, {a-b: 1, tags: [b, a]}]}
""")


def problems(rule: str, old: Any = OLD, **more: Any) -> list[str]:
    schema = {**SCHEMA, "x-kubernetes-validations": [{"rule": rule, **more}]}
    return [error.detail for error in check_rules(schema, NEW, old)]


@pytest.mark.parametrize(
    "rule",
    [
        "self == oldSelf && self.set == oldSelf.set && !(self.ports != oldSelf.ports)",
        "oldSelf.set[0] == 'b' && oldSelf.ports[0].a__dash__b == 2",
        "self.set == ['b', 'a'] && self.set != ['b', 'a', 'a'] && oldSelf.set != null",
        "oldSelf.list != ['b', 'a'] && ['b', 'a'] != self.set",  # the left side decides
        "self.namespace == oldSelf.namespace && self.__namespace__ == oldSelf.__namespace__",
        "self.?set == oldSelf.?set && self.?set != self.?absent && self.?absent == self.?absent",
        "self.?sets['k'] == oldSelf.?sets.k && self.?set.orValue([]) == oldSelf.set",
        "self.sets.all(k, v, v == oldSelf.sets[k]) && 'k' in self.sets",
        "oldSelf.ports.all(p, p in self.ports && self.ports.exists(q, q == p))",
        "self.ports.filter(p, has(p.tags)).map(p, p.tags) == [oldSelf.set]",
        "oldSelf.set + ['c', 'a', 'c'] == ['a', 'b', 'c'] && (self.set + ['c', 'a'])[2] == 'c'",
        "size(self.list + oldSelf.set) == 4 && self.list + self.set != oldSelf.set + self.list",
        "(self.ports + oldSelf.ports).map(p, p.?tags[0].orValue('')) == ['b', '']",
    ],
)
def test_true(rule: str) -> None:
    assert problems(rule) == []


def test_an_optional_old_value() -> None:
    rule = "!oldSelf.hasValue() || self == oldSelf.value()"
    assert problems(rule, optionalOldSelf=True) == problems(rule, None, optionalOldSelf=True) == []


def test_the_lists_of_an_optional_old_value_are_ordered_as_in_kube_apiserver() -> None:
    rule = "!oldSelf.hasValue() || oldSelf.value() == self"  # the left side decides
    assert problems(rule, optionalOldSelf=True) == [f"failed rule: {rule}"]
    assert problems(rule, NEW, optionalOldSelf=True) == []
    assert problems(rule, {**OLD, "ports": [{"a-b": 2}, {"a-b": 1}]}, optionalOldSelf=True)


@pytest.mark.parametrize(
    ("rule", "message"),
    [
        ("self.set == [oldSelf.?set]", "failed rule"),
        ("self.set + oldSelf.sets == []", "no such overload"),
    ],
)
def test_errors(rule: str, message: str) -> None:
    assert message in problems(rule)[0]


def test_a_caller_can_declare_unordered_lists() -> None:
    shapes = b'{"x": {"fields": {"a": {"keys": []}}}}'
    program = compile_expression("x.a == [2, 1] && x.b != [2, 1]", ("x",), shapes=shapes)
    assert program.evaluate({"x": {"a": [1, 2], "b": [1, 2]}}) is True
