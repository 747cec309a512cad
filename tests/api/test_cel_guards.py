"""Random expressions: guards must not change a value, and nothing may end the process."""

from __future__ import annotations

import random
import re
from contextlib import suppress
from typing import Any

import pytest

from k8slite.api.cel import CompileError, EvaluationError, compile_expression
from k8slite.api.cel.budget import Account, account
from k8slite.api.cel.guards import FUNCTIONS
from k8slite.api.cel.library import new_environment
from k8slite.api.cel.rules import check_rules

VARIABLES = {"x": {"a": [1, 2], "b": {"a": "a"}, "c": None}}
SHAPES = b'{"x": {"fields": {"a": {"keys": []}}}}'
ATOMS = "x", "x.a", "x.b", "x.c", "1", "'a'", "b'a'", "true", "[]", "['a', 'b']", "quantity('1')"
FORMS = (
    "[_]", "[_, _]", "{'a': _}", "{_: 1}", "_ + _", "_ == _", "_ in _", "_.a", "_[0]", "has(_.a)",
    "_ || _", "size(_)", "string(_)", "_.map(x, _)", "[_].map(x, _)", "_.filter(x, _ != x)",
    "_.exists_one(x, _ == x)", "_.reverse()", "[_].flatten()", "_.matches(_)", "'%s'.format([_])",
)  # fmt: skip
DANGEROUS = (
    "_.?a", "_[?0]", "optional.of(_)", "optional.none()", "_.first()", "[?_]", "{?'a': _}",
    "_.orValue(_)", "_.optMap(x, _)", "_.sortBy(x, _)", "x.transformMap(k, x, _)", "type(_)",
    "x.transformList(k, x, _)", "x.transformMapEntry(k, x, _)", "format.named('uri')",
    "format.uri().validate('')", "[has(x.c.a), _][1]", "duration('1s')", "timestamp(0)",
    "_.unwrapOpt()", "_.indexOf(_)", "_.sort()", "x.a + _", "x.a == _", "_.all(k, x, _)",
)  # fmt: skip


def expression(rng: random.Random, forms: tuple[str, ...], depth: int = 3) -> str:
    if not depth or rng.random() < 0.2:
        return rng.choice(ATOMS)
    return re.sub(
        r"\b_\b", lambda _: f"dyn({expression(rng, forms, depth - 1)})", rng.choice(forms)
    )


def value(source: str, shapes: bytes = b"") -> Any:
    return compile_expression(source, ("x",), shapes=shapes).evaluate(VARIABLES)


@pytest.mark.parametrize("seed", range(4))
def test_guards_change_no_value(seed: int) -> None:
    rng, bare = random.Random(seed), new_environment(("x",))
    compared = 0
    for source in (expression(rng, FORMS) for _ in range(300)):
        account.set(Account())
        try:
            result = bare.compile(source).eval(data=VARIABLES)
        except RuntimeError:
            continue
        if result.type().name() != "ERROR":
            assert value(source) == result.plain_value(), source
            compared += 1
    assert compared > 50


@pytest.mark.parametrize("seed", range(4))
def test_no_expression_ends_the_process(seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(500):
        with suppress(CompileError, EvaluationError):
            value(expression(rng, FORMS + DANGEROUS), rng.choice((b"", SHAPES)))


def test_reserved_names_do_not_double_a_value() -> None:
    schema: dict[str, Any] = {"type": "string"}
    nested: Any = "a"
    for _ in range(22):
        schema, nested = {"type": "object", "properties": {"in": schema}}, {"in": nested}
    schema["x-kubernetes-validations"] = [{"rule": "self.__in__ == self.?__in__.value()"}]
    assert check_rules(schema, nested, None) == []


def test_an_expression_cannot_refill_its_budget() -> None:
    for name, *_ in FUNCTIONS:
        with pytest.raises(CompileError, match="Syntax error"):
            value(f"{name}(-1)")
