"""CEL with Kubernetes' functions: values, error messages and limits."""

from __future__ import annotations

from typing import Any

import orjson
import pytest

from k8slite.api.cel import CompileError, EvaluationError, compile_expression
from k8slite.api.cel.patches import plain
from k8slite.api.cel.program import BOOL, Undecided
from k8slite.api.cel.values import Opaque
from k8slite.api.values.patterns import matches

SELF: dict[str, Any] = {
    "n": 3, "f": 1.5, "s": "hello", "l": [3, 1, 2], "words": ["a", "b"], "m": {"k": "v"},
    "big": list(range(3000)), "z": None,
}  # fmt: skip


def value(expression: str) -> Any:
    return compile_expression(expression, ("self",)).evaluate({"self": SELF})


@pytest.mark.parametrize(
    "expression",
    [
        "self.l.map(x, optional.of(x)).map(o, o.value()).sum() == 6",
        "!has(self.z.a) && self.?m.k.hasValue()",
        "self.n > 2 && self.f < 2 && self.s.size() == 5",
        "self.?missing.orValue(7) == 7 && !has(self.missing) && has(self.m.k)",
        "self.l.all(x, x > 0) && self.l.exists_one(x, x == 1)",
        "self.l.map(x, x * 2).sum() == 12 && self.l.min() == 1 && self.l.max() == 3",
        "[1.5, double('NaN'), 2.5].max() == 2.5",
        "!self.l.isSorted() && self.words.isSorted() && self.l.indexOf(2) == 2",
        "self.words.indexOf('b') == 1 && self.words.lastIndexOf('c') == -1",
        "sets.contains(self.l, [1, 2]) && !sets.intersects(self.l, [9])",
        "[self.m].indexOf({'k': 'v'}) == 0 && [[1], [1]].lastIndexOf([1]) == 1",
        "[self.?n, self.?none].unwrapOpt() == [3] && optional.unwrap([self.?none]) == []",
        "string(duration('1.5s')) == '1.5s' && string(duration('100s')) == '100s'",
        "string(timestamp('2020-01-10T00:00:00.01Z')) == '2020-01-10T00:00:00.01Z'",
        "[{'IP': 1}].all(net, net.IP == 1) && [1].all(type, string(type) == '1')",
        "sets.equivalent([1, 1, 2], [2, 1])",
        "1 < 1.5 && 2u >= 1 && size(self.l) > 2.5 && 'a' < 'b' && duration('1s') < duration('1m')",
        "timestamp('2020-01-01T00:00:00Z') <= timestamp('2021-01-01T00:00:00Z')",
        "self.l.sort() == [1, 2, 3] && self.l.sortBy(x, -x) == [3, 2, 1]",
        "[{'k': 2}, {'k': 1}].sortBy(x, x.k)[0].k == 1 && ['b', 'a'].sort() == ['a', 'b']",
        "[[1], [2, 1]].flatten().distinct() == [1, 2] && [[[1]]].flatten(2) == [1]",
        "lists.range(4).slice(1, 3).reverse() == [2, 1]",
        "'%s-%d %.2f %x'.format([self.s, self.n, self.f, 255]) == 'hello-3 1.50 ff'",
        "'%s %s %s'.format([duration('1000h'), 1234567.5, b'a']) == '3600000s 1.2345675e+06 a'",
        "'a,b'.split(',') == self.words && self.words.join('-') == 'a-b'",
        "'Hello'.lowerAscii() == self.s && self.s.substring(1, 3) == 'el'",
        "self.s.replace('l', 'L', 1) == 'heLlo' && self.s.charAt(1) == 'e'",
        "self.s.indexOf('l') == 2 && self.s.lastIndexOf('l') == 3 && ' x '.trim() == 'x'",
        "'abc 123 def 456'.find('[0-9]+') == '123'",
        f"'{'a' * 60}'.find('(a|aa)*b') == ''",  # takes days with backtracking
        "'123 abc 456'.findAll('[0-9]+') == ['123', '456']",
        "'123 abc 456'.findAll('[0-9]+', 1) == ['123']",
        "self.s.matches('^h.*o$')",
        "url('https://u@example.com:80/a%20b?k=1&k=2').getHost() == 'example.com:80'",
        "url('https://[::1]:80/').getHostname() == '::1'",
        "url('https://example.com/?k=1&k=2').getQuery()['k'] == ['1', '2']",
        "isURL('https://x') && !isURL('../x') && url('/p').getEscapedPath() == '/p'",
        "quantity('1Gi') == quantity('1024Mi') && quantity('1').isLessThan(quantity('1500m'))",
        "quantity('1k').add(quantity('1')).asInteger() == 1001 && !isQuantity('1X')",
        "quantity('100m').compareTo(quantity('0.1')) == 0 && sign(quantity('-1')) == -1",
        "ip('127.0.0.1').isLoopback() && ip('::1').family() == 6 && !isIP('1.2.3')",
        "cidr('10.0.0.0/8').containsIP('10.1.1.1') && cidr('10.1.0.0/8').prefixLength() == 8",
        "cidr('10.0.0.0/8').containsCIDR('10.2.0.0/16')",
        "cidr('10.9.0.0/8').ip() == ip('10.9.0.0')",
        "semver('1.2.3').isGreaterThan(semver('1.2.3-rc.1')) && semver('v1', true).major() == 1",
        "duration('1h') > duration('59m')",
        "timestamp('2020-01-01T00:00:00Z').getFullYear() == 2020",
        "{'a': optional.of(1)}.a.value() == 1 && [[optional.none()]].flatten().size() == 1",
        "string(timestamp('2020-01-10T00:00:00+02:00')) == '2020-01-10T00:00:00+02:00'",
        "-7 / 2 == -3 && -7 % 2 == -1 && type(1u + 1u) == uint && dyn(true) != dyn(1)",
        "[0, 1].all(x, 1 / x == 7) == false && [0, 1].exists(x, 1 / x == 1)",
        "self.big.filter(x, true).size() == 3000 && self.big.transformMap(i, x, x).size() == 3000",
        "self.z == null && type(self.n) == int",
        "self.m == {'k': 'v'} && 'k' in self.m && self.m.all(k, k == 'k')",
    ],
)
def test_true(expression: str) -> None:
    assert value(expression) is True


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("a", "ERROR: <input>:1:1: undeclared reference to 'a' (in container '')\n | a\n | ^"),
        (
            "1 > 0 && a.b.c == 1",
            "ERROR: <input>:1:10: undeclared reference to 'a' (in container '')\n"
            " | 1 > 0 && a.b.c == 1\n | .........^",
        ),
        (
            "Bad_Value!",
            "ERROR: <input>:1:10: Syntax error: extraneous input '!' expecting <EOF>\n"
            " | Bad_Value!\n | .........^",
        ),
        (
            "'a' > 1",
            "ERROR: <input>:1:5: found no matching overload for '_>_' applied to '(string, int)'\n"
            " | 'a' > 1\n | ....^",
        ),
        (
            "'a'.matches('(')",
            "ERROR: <input>:1:13: invalid matches argument\n | 'a'.matches('(')\n | ............^",
        ),
        (
            "duration('1d')",
            "ERROR: <input>:1:10: invalid duration argument\n | duration('1d')\n | .........^",
        ),
    ],
)
def test_what_is_no_expression(expression: str, message: str) -> None:
    with pytest.raises(CompileError) as caught:
        compile_expression(expression, ("self",))
    assert str(caught.value) == f"compilation failed: {message}"


def test_the_result_must_be_of_the_wanted_type() -> None:
    compile_expression("self.n", ("self",), BOOL)
    with pytest.raises(CompileError, match="must evaluate to bool"):
        compile_expression("1 + 1", ("self",), BOOL)


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("self.missing > 1", "no such key: missing"),
        ("1 / (self.n - 3)", "division by zero"),
        ("self.s + 1", "no such overload"),
        ("self.n.indexOf(1)", "no such overload: indexOf"),
        ("self.l[3]", "index out of bounds: 3"),
        ("self.big.all(x, self.big.all(y, x + y >= 0))", "actual cost limit exceeded"),
        ("self.l.sortBy(x, dyn(optional.of(x)))", "must be comparable"),
        ("optional.none().value()", "optional.none() dereference"),
        ("9223372036854775807 + self.n", "integer overflow"),
        ("'a'.find('(?=' + 'a)')", "invalid or unsupported Perl syntax"),
        ("quantity('nonsense')", "quantities must match"),
        ("self.s.substring(9)", "index out of range: 9"),
        ("url('no url')", "URL parse error"),
        # An admission warning with a control character would be dropped.
        (r"url('a\nb')", r'parse "a\nb"'),
        (r"url('/\"#%')", r'parse "/\"#%"'),
        (r"semver('a\nb')", r'from string: "a\nb"'),
    ],
)
def test_errors_of_evaluations(expression: str, message: str) -> None:
    with pytest.raises(EvaluationError) as caught:
        value(expression)
    assert message in str(caught.value)


def test_strings_do_not_grow_without_bound() -> None:
    grow = "self" + ".replace('', 'xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx')" * 8
    with pytest.raises(EvaluationError, match="cost limit"):
        compile_expression(grow, ("self",)).evaluate({"self": "x"})


def test_the_authorizer_is_asked_twice_at_most() -> None:
    source = "self.all(v, authorizer.group('a').resource('b').check(v).allowed() || v == 'list')"
    program = compile_expression(source, ("self", "authorizer"))
    decisions: dict[str, str] = {}

    def run(*verbs: str) -> Any:
        return program.evaluate({"self": list(verbs), "authorizer": Opaque("A", "")}, decisions)

    for verb in ("list", "get"):
        with pytest.raises(Undecided) as asked:
            run("list", "get")
        assert orjson.loads(str(asked.value)) == {"group": "a", "resource": "b", "verb": verb}
        decisions[str(asked.value)] = '{"allowed": true}'
    assert run("list", "get") is True
    with pytest.raises(EvaluationError, match="cost limit"):
        run("list", "get", "watch")


def test_patterns_match_in_linear_time() -> None:
    assert matches("^(a+)+$", "a" * 5000)
    assert not matches("^(a+)+$", "a" * 5000 + "!")


@pytest.mark.mostly_long(2)
@pytest.mark.parametrize(
    "source",
    [
        "[self.text]" + ".map(x, x + x)" * 8,
        "[self.text]" + ".map(x, [x, x])" * 8,
        "lists.range(200).map(x, self)",
        "[[1]]" + ".map(x, x + x)" * 28,
        "[1]" + ".map(x, [x, x])" * 28,
        "lists.range(100).all(x, self.text.lowerAscii() != '' || true)",
        "lists.range(100).map(x, '').join(self.text)",
        "lists.range(3000000)",
        "self.text.matches('(a?){100}b')",
    ],
)
def test_an_evaluation_has_a_budget(source: str) -> None:
    with pytest.raises(EvaluationError, match="cost limit"):
        compile_expression(source, ("self",)).evaluate({"self": {"text": "a" * 1_000_000}})


def test_looking_up_keys_is_not_charged_by_the_size_of_the_map() -> None:
    program = compile_expression("self.all(key, key in self)", ("self",))
    assert program.evaluate({"self": {str(number): "" for number in range(5_000)}})


def test_a_sum_does_not_mix_integers_and_doubles():
    with pytest.raises(EvaluationError, match="no such overload"):
        value("[self.n, self.f].sum()")


def test_an_address_is_quoted_in_errors_because_warnings_cannot_hold_control_characters():
    with pytest.raises(EvaluationError, match=r'"a\\tb"'):
        value(r"cidr('10.0.0.0/8').containsCIDR('a\tb')")


def test_a_patch_can_contain_an_optional_that_has_a_value():
    assert plain(value("{'a': optional.of('b')}")) == {"a": "b"}
