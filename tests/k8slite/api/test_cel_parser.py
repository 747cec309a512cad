"""Any text either compiles or gets a CompileError, with work that is linear in its length."""

from __future__ import annotations

import cProfile
import random
from contextlib import suppress

import pytest

from k8slite.api.cel import CompileError, EvaluationError, Program
from k8slite.api.cel.library import new_environment
from k8slite.api.cel.program import check
from tests.k8slite.api import cel_samples as samples

ENV = new_environment(("x", "k", "self", "typed"))
CAMPAIGN = [pytest.mark.long, pytest.mark.campaign]


def run(source):
    with suppress(CompileError, EvaluationError):
        Program(source, check(ENV, source)[0]).evaluate({"x": {"a": [1]}, "k": "a"})


@pytest.mark.parametrize("count", [2_000, pytest.param(100_000, marks=CAMPAIGN)])
def test_damaged_expressions_raise_no_other_error(count):
    rng = random.Random(count)
    for _ in range(count):
        run(samples.mutated(rng))


@pytest.mark.parametrize("form", samples.NESTINGS)
def test_deep_nesting_is_refused_before_the_stack_overflows(form):
    for depth in (8, 33, 49, 50, 199):
        run(samples.nested(form, depth))
    with pytest.raises(CompileError, match=r"max recursion depth|nested too deeply"):
        check(ENV, samples.nested(form, 2_000))


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("x" + " " * 100_000, "exceeds codepoint limit"),
        ("x" + ".optMap(x, x)" * 20, "node count exceeded"),
        ("[1]" + ".map(x, {x: x})" * 28, "too complex"),
        ("[1]" + ".map(x, [[[[[[[[[[x]]]]]]]]]])" * 20, "nested too deeply"),
        ("9" * 100_000, "invalid int literal"),
        ("'''" + "\\'''" * 24_000, "token recognition error"),
        ("'\\0'", "token recognition error"),
        ("'\ud800'", "not valid UTF-8"),
    ],
    ids=lambda text: ascii(text[:20]),
)
def test_limits(source, message):
    with pytest.raises(CompileError, match=message):
        check(ENV, source)


@pytest.mark.parametrize("unit", ["x, ", "[], ", "x.value(), ", "x < x || ", "!", "x.", "y, ", "#"])
def test_work_is_linear_in_the_length(unit):
    def calls(count):
        with cProfile.Profile() as profile:
            run(f"[{unit * count}x]")
        return sum(entry.callcount for entry in profile.getstats())

    assert calls(400) < 5 * calls(100)


def test_a_long_flat_sum_is_not_too_deep():
    source = " + ".join(["(has(x.a) ? 1 : 0)"] * 190)
    assert Program(source, check(ENV, source)[0]).evaluate({"x": {"a": 1}}) == 190


def test_opt_map_keeps_both_variables_of_a_loop_in_its_target():
    source = "[7].transformList(i, v, v).first().optMap(n, n + 1).value()"
    assert Program(source, check(ENV, source)[0]).evaluate({}) == 8
