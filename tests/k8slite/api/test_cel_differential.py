"""The CEL parser and type checker agree with cel-cpp on trees, types, costs and errors."""

from __future__ import annotations

import random
import re

import pytest

from k8slite.api.cel.cost import rule_cost
from k8slite.api.cel.library import new_environment
from k8slite.api.cel.schema_types import Checked
from k8slite.api.cel.syntax import nodes, positions, unpack
from k8slite.api.cel.type_table import TypeTable
from tests.k8slite.api import cel_samples as samples

pytest.importorskip("cel_expr_python", reason="cel-expr-python needs Python < 3.15")
pytestmark = pytest.mark.slow

RUNS = [
    (0, 1_000),
    *(pytest.param(n, 20_000, marks=[pytest.mark.long, pytest.mark.campaign]) for n in (1, 2, 3)),
]


def environments():
    from tests.k8slite.api import cel_reference

    table = TypeTable([samples.SCHEMA])
    typed = {"typed": table.type_of(samples.SCHEMA)}
    variables = ("x", "k", "self", "oldSelf", "authorizer")
    return [
        create(variables, patches=True, messages=table.file, typed=typed)
        for create in (new_environment, cel_reference.new_environment)
    ]


def outcome(env, source):
    """Return the error, or all that the evaluator and the cost estimator get from a compilation."""
    try:
        expression = env.compile(source)
        tree, result = unpack(expression.serialize()), expression.return_type().name()
    except RuntimeError as error:
        return str(error)
    tree.DiscardUnknownFields()
    cost = rule_cost(Checked(tree, "", "old"), samples.SCHEMA)
    at, types = positions(tree), {each.key: each.value for each in tree.type_map}
    # No message points at the field name in `a.?b`.
    unused = {n.call_expr.args[1].id for n in nodes(tree.expr) if n.call_expr.function == "_?._"}
    details = [(at[n.id], types.get(n.id)) for n in nodes(tree.expr) if n.id not in unused]
    for node in nodes(tree.expr):
        node.id = 0
        for entry in node.struct_expr.entries:
            entry.id, entry.optional_entry = 0, entry.optional_entry
    return result, cost, details, tree.expr


def errors(text):
    """Return the errors with their positions, without what only cel-cpp prints."""
    text = re.sub(r"^[A-Z_]+: (?!<)| \[[A-Z_]+\]$| not found in struct '.*'", "", text)
    text = re.sub(r"google\.protobuf\.(Timestamp|Duration)", lambda m: m[1].lower(), text)
    lines = text.replace(r"\u003F", "?").split("\n")
    return [line for line in lines if not line.startswith((" | ", "WARNING"))]


WORDED_DIFFERENTLY = re.compile(
    r"T%\d"  # cel-cpp shows its internal type variables
    r"|undeclared reference to '[\w.]+\."  # Kubernetes and we report the `a` of `a.b.c`
    r"|recursion|cannot be __result__"  # we point at the cause
)


def compare(envs, source):
    """Assert that both implementations agree. Return whether the expression is valid."""
    if re.search(r"\(k, x,.*\.opt(Flat)?Map", source):
        return False  # cel-cpp loses a loop's second variable when `optMap` copies its target
    ours, theirs = (outcome(env, source) for env in envs)
    if not isinstance(ours, str) or not isinstance(theirs, str):
        assert ours == theirs, source
        return True
    if not WORDED_DIFFERENTLY.search(theirs) and "\0" not in source:  # NUL cuts cel-cpp's text
        # The implementations recover differently, so only the first error has to agree.
        assert errors(ours)[0] in errors(theirs), source
    return False


def test_corpus():
    envs = environments()
    assert sum(compare(envs, source) for source in samples.corpus()) > 200


@pytest.mark.parametrize(("seed", "count"), RUNS)
def test_well_typed_and_ill_typed_expressions(seed, count):
    envs, rng, valid = environments(), random.Random(seed), list(samples.ATOMS)
    for _ in range(count):
        source = samples.combined(rng, valid)
        if compare(envs, source) and len(source) < 150:
            valid.append(source)
    assert count * 0.2 < len(valid) < count * 0.8


@pytest.mark.parametrize(("seed", "count"), RUNS)
def test_damaged_expressions(seed, count):
    envs, rng = environments(), random.Random(seed)
    valid = sum(compare(envs, samples.mutated(rng)) for _ in range(count))
    assert count * 0.1 < valid < count * 0.8


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.parametrize(("item", "most"), [("x<x,", 19_999), ("x.all(x,x),", 5_882)])
def test_node_limit(item, most):
    for env in environments():
        env.compile(f"[{item * most}]")
        with pytest.raises(RuntimeError, match="node count exceeded"):
            env.compile(f"[{item * (most + 1)}]")


@pytest.mark.sampled(6)
@pytest.mark.parametrize("form", samples.NESTINGS)
def test_nesting_limits(form):
    envs = environments()
    for depth in range(35):
        source = samples.nested(form, depth)
        ours, theirs = (isinstance(outcome(env, source), str) for env in envs)
        assert ours == theirs, depth
