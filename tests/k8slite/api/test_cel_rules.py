"""What CRD rules and device selectors can see, and when rules ratchet."""

from __future__ import annotations

import pytest

from k8slite.api.cel import compile_expression
from k8slite.api.cel.device_selectors import check_selector, compile_selector
from k8slite.api.cel.rule_checks import validate_rules
from k8slite.api.cel.rules import check_rules
from k8slite.api.cel.values import WithDefault

RULES, PRESERVE = "x-kubernetes-validations", "x-kubernetes-preserve-unknown-fields"
INTEGER, STRING = {"type": "integer"}, {"type": "string"}


def having(rule="", **properties):
    return {"type": "object", "properties": properties, RULES: [{"rule": rule}] if rule else []}


def details(schema, new, old, warn=None):
    return [e.detail for e in check_rules(having(spec=schema), {"spec": new}, old, warn)]


@pytest.mark.parametrize(
    ("schema", "shape"),
    [
        ({**having(a=INTEGER), PRESERVE: True}, lambda n: {"a": 1, "b": n}),
        (having(**{"5xx": INTEGER}), lambda n: {"5xx": n}),
        (having(a={**INTEGER, "nullable": True}), lambda n: {"a": None} if n == 1 else {}),
        (
            {"type": "object", PRESERVE: True, "x-kubernetes-embedded-resource": True},
            lambda n: {"metadata": {"name": "a", "labels": {"n": str(n)}}},
        ),
    ],
)
def test_equality_compares_fields_that_a_rule_cannot_select(schema, shape):
    frozen, old = {**schema, RULES: [{"rule": "self == oldSelf"}]}, {"spec": shape(1)}
    assert details(frozen, shape(1), old) == []
    assert details(frozen, shape(2), old) == ["failed rule: self == oldSelf"]


def test_an_item_ratchets_with_a_warning_while_its_list_is_unchanged():
    schema = {"type": "array", "items": {**INTEGER, RULES: [{"rule": "self > 0"}]}}
    warnings = []
    assert details(schema, [0], {"spec": [0]}, warnings.append) == []
    assert warnings == ["spec[0]: Invalid value: 0: failed rule: self > 0"]
    assert details(schema, [0, 1], {"spec": [0]}) == ["failed rule: self > 0"]


def test_an_evaluation_error_does_not_ratchet():
    schema = having("self.a > 0", a=INTEGER)
    assert details(schema, {}, {"spec": {}}) == ["no such key: a evaluating rule: self.a > 0"]


def test_old_self_in_a_string_does_not_make_a_transition_rule():
    assert details({**STRING, RULES: [{"rule": "self != 'oldSelf'"}]}, "oldSelf", None)


@pytest.mark.parametrize(
    "schema",
    [
        having(spec={**having("self.b > 0", a=INTEGER), "nullable": True}),
        having("has(self.raw)", raw={PRESERVE: True}),
        having(metadata=having(name={**STRING, RULES: [{"rule": "self.nope()"}]})),
    ],
)
def test_a_rule_cannot_name_what_has_no_type(schema):
    (error,) = validate_rules(schema, "schema")
    assert "compilation failed" in error.detail


def test_declared_metadata_bounds_costs_only_if_it_is_complete():
    name = {**STRING, "maxLength": 63}
    fields = {
        "spec": {"type": "array", "maxItems": 100, "items": name},
        "metadata": having(name=name, generateName=name),
    }
    rule = "self.spec.all(x, x.startsWith(self.metadata.name))"
    assert [*validate_rules(having(rule, **fields), "schema")]
    assert not [*validate_rules(having(rule, **fields, kind=STRING, apiVersion=STRING), "schema")]


def test_a_selector_can_bind_an_unknown_domain_which_has_no_attributes():
    source = "cel.bind(a, device.attributes['other.io'], !has(a.model))"
    assert check_selector(source) < 100
    assert compile_selector(source).evaluate({"device": {"attributes": WithDefault()}}) is True


def test_or_value_returns_an_operand_that_is_not_optional():
    assert compile_expression("x.a.orValue(2)", ("x",)).evaluate({"x": {"a": 1}}) == 1
