"""CEL expressions for fuzz tests: a corpus, and generators."""

from __future__ import annotations

import ast
import re
from functools import cache
from pathlib import Path

from k8slite.api.cel import standard, times
from k8slite.api.cel.functions import KUBERNETES, PATCHES

HERE = Path(__file__).parent
_TEXT = {"type": "string", "maxLength": 200}
_NUMBERS = {"type": "array", "maxItems": 30, "items": {"type": "integer"}}
_OBJECT = {"type": "object", "properties": {"a": _TEXT, "l": _NUMBERS}}
SCHEMA = {
    "type": "object",
    "properties": {
        "a": _OBJECT,
        "s": _TEXT,
        "l": _NUMBERS,
        "n": {"type": "integer"},
        "d": {"type": "number"},
        "b": {"type": "boolean"},
        "y": {"type": "string", "format": "byte"},
        "t": {"type": "string", "format": "date-time"},
        "e": {"type": "string", "format": "duration"},
        "z": {"x-kubernetes-int-or-string": True},
        "m": {"type": "object", "maxProperties": 7, "additionalProperties": _TEXT},
        "lists": {"type": "object", "additionalProperties": _NUMBERS},
        "rows": {"type": "array", "items": _NUMBERS},
        "items": {"type": "array", "maxItems": 9, "items": _OBJECT},
    },
}
ATOMS = (
    *(f"typed.{name}" for name in SCHEMA["properties"]),
    "typed", "x", "k", "x.a", "1", "-1", "2u", "1.5", "'abc'", "b'a'", "true", "null", "[]", "{}",
    "['a']", "[][0]", "optional.none()", "typed.?s", "typed.?l", "typed.?m", "typed.?a", "int",
    "quantity('1')", "url('/')", "ip('::1')", "cidr('::/0')", "semver('1.0.0')", "format.uri()",
    "authorizer", "authorizer.requestResource", "list", "type", ".x", "{1: 2}", "x.value()",
)  # fmt: skip
FORMS = (
    *(f"$ {op} $" for op in (*"+-*/%<>", "<=", ">=", "==", "!=", "in", "&&", "||")),
    "($)", "!$", "-$", "$ ? $ : $", "(true ? $ : $)", "[$]", "[$, $]", "[$, $, $]", "[?$, $]",
    "{$: $}", "{'a': $, $: $}", "{?'a': $}", "$.a", "$.?a", "$[$]", "$[?$]", "$[0]", "has($.a)",
    "$.all(x, $)", "$.all(k, x, $)", "$.exists(x, $)", "$.exists(k, x, $)", "$.exists_one(x, $)",
    "$.existsOne(k, x, $)", "$.map(x, $)", "$.map(x, $, $)", "$.filter(x, $)", "$.sortBy(x, $)",
    *(f"$.transform{to}(k, x, {a})" for to in ("List", "Map", "MapEntry") for a in ("$", "$, $")),
    "$.optMap(x, $)", "$.optFlatMap(x, $)", "$.or($)", "$.orValue($)", "optional.of($)",
    "$.value()", "selfType1{s: $}", "selfType1{?z: $, a: $}",
)  # fmt: skip
"""Each `$` stands for a subexpression."""
FRAGMENTS = (
    *"()[]{}.,?:!-+*/<=&|'\"`\\ \n\r\t\f\0#_0189exurbRBé😀",
    "'''", '"""', "//", "&&", "==", " in ", "0x", "if", "true", r"\n", r"\x4", r"\u00e", r"\37",
)  # fmt: skip


@cache
def calls():
    """Return a form for each function that the evaluator implements."""
    forms = set()
    for name, parameters, *_ in (*standard.FUNCTIONS, *times.FUNCTIONS, *KUBERNETES, *PATCHES):
        if re.fullmatch(r"[a-zA-Z0-9.]+", name):
            target = "$" if name.startswith(".") else ""
            forms.add(f"{target}{name}({', '.join('$' * (len(parameters) - len(target)))})")
    return sorted(forms)


@cache
def corpus():
    """Return the edge cases of the grammar, and all strings of the CEL tests, valid or not."""
    found = set((HERE / "data/cel_expressions.txt").read_text("utf-8").splitlines())
    for name in ("cel", "cel_costs", "cel_evaluator", "cel_macros", "cel_unordered"):
        for node in ast.walk(ast.parse((HERE / f"test_{name}.py").read_bytes())):
            if isinstance(node, ast.Constant) and isinstance(node.value, str):
                found.add(node.value)
    return sorted(found)


def combined(rng, parts):
    """Fill a random form with atoms, variables and earlier expressions."""
    form = rng.choice(FORMS if rng.random() < 0.7 else calls())
    return re.sub(r"\$", lambda _: rng.choice(rng.choice((ATOMS, parts, parts, "xk"))), form)


def mutated(rng):
    """Damage an expression, or make a random literal."""
    if rng.random() < 0.2:
        quote = rng.choice(("'", '"', "'''", '"""'))
        body = "".join(rng.choices(FRAGMENTS, k=rng.randrange(5)))
        return rng.choice(("", "r", "b", "bR")) + quote + body + quote
    source = rng.choice(corpus()) if rng.random() < 0.5 else combined(rng, ATOMS)
    for _ in range(rng.choice((1, 1, 2, 4))):
        at = rng.randint(0, len(source))
        source = (
            source[:at] + rng.choice(("", rng.choice(FRAGMENTS))) + source[at + rng.randrange(3) :]
        )
    return source


NESTINGS = (
    "($)", "[$]", "{1: $}", "$ + x", "x + ($)", "$.a", "$.?a", "$[0]", "x[$]", "dyn($)", "!($)",
    "!!($)", "$.trim()", "x ? x : $", "($) ? x : x", "x ? ($) : x", "x.all(x, $)", "$.map(x, [x])",
    "($ || x || x && x)", "selfType1{z: $}", "x.sortBy(x, $)", "x || x && x == x + x * -x.f($)",
)  # fmt: skip


def nested(form, depth):
    before, after = form.split("$")
    return before * depth + "x" + after * depth
