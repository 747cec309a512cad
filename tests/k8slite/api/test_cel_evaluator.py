"""The evaluator raises only CEL errors, and counts costs as kube-apiserver does."""

from __future__ import annotations

import random
import re
from contextlib import suppress
from typing import Any

import pytest

from k8slite.api.cel import CompileError, EvaluationError, compile_expression
from k8slite.api.cel.rule_checks import validate_rules
from k8slite.api.cel.rules import check_rules

pytestmark = pytest.mark.slow

VARIABLES = {"x": {"a": [1, 2]}}
ATOMS = (
    "x",
    "x.a",
    "{'a': 'a'}",
    "null",
    "1",
    "'a'",
    "b'a'",
    "true",
    "[]",
    "['a', 'b']",
    "quantity('1')",
)
FORMS = (
    "[_]", "[_, _]", "{'a': _}", "{_: 1}", "_ + _", "_ == _", "_ in _", "_.a", "_[0]", "has(_.a)",
    "_ || _", "size(_)", "string(_)", "_.map(x, _)", "[_].map(x, _)", "_.filter(x, _ != x)",
    "_.exists_one(x, _ == x)", "_.reverse()", "[_].flatten()", "_.matches(_)", "'%s'.format([_])",
)  # fmt: skip
DANGEROUS = (
    "_.?a", "_[?0]", "optional.of(_)", "optional.none()", "_.first()", "[?_]", "{?'a': _}",
    "_.orValue(_)", "_.optMap(x, _)", "_.sortBy(x, _)", "x.transformMap(k, x, _)", "type(_)",
    "x.transformList(k, x, _)", "x.transformMapEntry(k, x, _)", "format.named('uri')",
    "format.uri().validate('')", "[has(x.a.b), _][1]", "duration('1s')", "timestamp(0)",
    "_.unwrapOpt()", "_.indexOf(_)", "_.sort()", "x.a + _", "x.a == _", "_.all(k, x, _)",
)  # fmt: skip


def expression(rng: random.Random, forms: tuple[str, ...], depth: int = 3) -> str:
    if not depth or rng.random() < 0.2:
        return rng.choice(ATOMS)
    return re.sub(
        r"\b_\b", lambda _: f"dyn({expression(rng, forms, depth - 1)})", rng.choice(forms)
    )


def value(source: str) -> Any:
    return compile_expression(source, ("x",)).evaluate(VARIABLES)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_no_expression_has_an_unforeseen_error(seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(500):
        with suppress(CompileError, EvaluationError):
            value(expression(rng, FORMS + DANGEROUS))


def test_reserved_names_do_not_double_a_value() -> None:
    schema: dict[str, Any] = {"type": "string"}
    nested: Any = "a"
    for _ in range(22):
        schema, nested = {"type": "object", "properties": {"in": schema}}, {"in": nested}
    schema["x-kubernetes-validations"] = [{"rule": "self.__in__ == self.?__in__.value()"}]
    assert check_rules(schema, nested, None) == []


def _sized(rule: str, count: int) -> dict[str, Any]:
    sizes = {"type": "array", "maxItems": count, "items": {"type": "integer"}}
    properties = {
        "sizes": sizes,
        "maybe": {**sizes, "nullable": True},
        "rows": {"type": "array", "maxItems": 5, "items": sizes},
    }
    return {
        "type": "object",
        "properties": properties,
        "x-kubernetes-validations": [{"rule": rule}],
    }


@pytest.mark.parametrize(
    "rule",
    [
        "self.sizes.sum() + self.sizes.sum() > 0",
        "self.sizes.sum() == self.sizes.sum()",
        "self.sizes.min() + self.sizes.max() == self.sizes.max()",
        "self.maybe.sum() + self.maybe.max() > 0",
        "self.rows.all(row, row.sum() + row.sum() == row[0] * row[1])",
    ],
)
def test_the_estimate_knows_that_a_number_has_no_size(rule: str) -> None:
    assert list(validate_rules(_sized(rule, 300), "schema")) == []


@pytest.mark.long
@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("body", "most"),
    [
        ("self.sizes.all(b, a <= b + 5000)", 377),
        ("self.sizes.all(b, [a, b].size() == 2)", 242),
        ("self.sizes.map(b, b).size() > 0", 277),
        ("self.sizes.exists_one(b, a == b)", 575),
        ("a in self.sizes", 997),
    ],
)
def test_the_cost_limit_is_reached_where_kube_apiserver_reaches_it(body: str, most: int) -> None:
    """kube-apiserver 1.34 accepts two items fewer than `most`, and refuses two more."""

    def errors(count: int) -> list[str]:
        schema = _sized(f"self.sizes.all(a, {body})", count)
        return [error.detail for error in check_rules(schema, {"sizes": [*range(count)]}, None)]

    assert errors(most - 2) == []
    assert "actual cost limit exceeded" in errors(most + 2)[0]


def test_the_rules_of_an_object_share_a_budget_of_cost() -> None:
    def errors(rule: str, items: list[Any]) -> list[str]:
        item = {"type": "string", "x-kubernetes-validations": [{"rule": rule}]}
        return [e.detail for e in check_rules({"type": "array", "items": item}, items, None)]

    assert errors("self != ''", ["a"] * 20_000) == []
    (error,) = errors("self.contains(self)", ["a" * 9_000] * 13)
    assert "running out of cost budget" in error
