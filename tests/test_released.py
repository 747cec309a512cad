"""What releases offered still works: see tests/release, and the promise in CHANGELOG.md."""

import argparse
import re
import sys
from abc import ABC, abstractmethod
from pkgutil import resolve_name
from types import ModuleType

import attrs
import pytest

from k8slite.moved import GONE
from raftkv.base.version import VERSION
from tests.release import commands, defaults, names, probes, record
from tests.release.check import RECORD, broken, entry_of, promised
from tests.release.record import Fact


def assert_kept(kind, seen=()):
    facts = [fact for fact in promised() if fact.kind == kind]
    assert facts
    found = broken(facts, seen)
    assert not found, "\n".join(found)


@pytest.mark.slow
def test_released_names_take_their_arguments():
    """If one has moved or has a new name, add it to k8slite/moved.py or raftkv/moved.py."""
    assert_kept("module")


@pytest.mark.slow
def test_released_names_have_their_defaults():
    assert_kept("defaults")


@pytest.mark.slow
def test_released_commands_take_their_flags():
    assert_kept("command", commands.offered())


@pytest.mark.long
@pytest.mark.machine
def test_released_commands_have_their_exit_codes_and_json_fields():
    assert_kept("probe", probes.offered())


def test_the_record_was_renewed_for_this_version():
    assert VERSION in record.read(RECORD.read_text()), "run `python -m tests.release --renew`"


def test_the_list_of_what_is_gone_takes_no_new_entries():
    earliest, *later = record.read(RECORD.read_text()).values()
    assert GONE.keys() <= {*map(entry_of, earliest)} - {*map(entry_of, set().union(*later))}
    assert len(GONE) <= 43


@pytest.mark.parametrize("entry", GONE)
def test_the_import_of_what_is_gone_names_a_replacement_that_exists(entry):
    module, _, name = entry.partition(":")
    statements = [f"from {module} import {name or 'anything'}"]
    if not name:
        statements += [f"import {module}", "from {} import {}".format(*module.rsplit(".", 1))]
    for statement in statements:
        with pytest.raises(ImportError, match=f"was removed; use {re.escape(GONE[entry])}"):
            exec(statement, {})
    assert resolve_name(re.search(r"k8slite[\w.]+", GONE[entry])[0]) is not None


@pytest.fixture
def breaks(monkeypatch):
    """The breaks between two sources of a module, found through the record's text."""

    def load(source):
        module = ModuleType("tests.sample")
        vars(module).update(attrs=attrs, ABC=ABC, abstractmethod=abstractmethod)
        monkeypatch.setitem(sys.modules, module.__name__, module)
        exec(source, vars(module))

    def compare(before, now):
        load(before)
        facts = list(names.facts_of("tests.sample", "x"))
        text = record.section("1", [*facts, *defaults.offered(facts)])
        load(now)
        return broken(fact for fact in record.read(text)["1"] if fact.name)

    return compare


def function(parameters):
    return f"def x({parameters}): ..."


def fields(*lines):
    return "\n    ".join(["@attrs.define\nclass x:", *lines])


def members(*lines):
    return "\n    ".join(["class x(ABC):", *lines])


TUPLE = "from typing import NamedTuple\nclass x(NamedTuple): a: int"
ABSTRACT = "@abstractmethod\n    def {}(self): ..."


@pytest.mark.parametrize(
    ("before", "now", "problem"),
    [
        ("x = 1", "y = 1", "x is gone"),
        (function("a=1"), function("a=2"), "had `a=1`, and has 2"),
        (fields("a: str = 'b c'"), fields("a: str = None"), "has another default"),
        (TUPLE, f"{TUPLE}; b: int = 0", "had `(length)=1`, and has 2"),
        (function("a, b=1"), function("a"), "no longer takes the argument `b`"),
        (function("a"), function("b"), "no longer takes the argument `a`"),
        (function("a"), function("b, **more"), "newly requires the argument `b`"),
        (function("a=1"), function("b=1, **more"), "takes `b` at position 1, instead of `a`"),
        (function("a=1"), function("**more"), "no longer takes `a` at position 1"),
        (function("a, b"), function("b, a"), "takes `b` at position 1, instead of `a`"),
        (function("a, b=1"), function("a, c=1, b=1"), "takes `c` at position 2"),
        (function("a"), function("a, *, b"), "newly requires the argument `b`"),
        (function("a=1"), function("a"), "newly requires the argument `a`"),
        (function("a"), function("*, a"), "no longer takes `a` at position 1"),
        (function("a"), function("a, /"), "no longer takes the argument `a`"),
        (function("a, b, /"), function("a, /"), "no longer takes `b` at position 2"),
        (function("*a"), function(""), "further arguments"),
        (function("*a"), function("b=1, *a"), "further arguments"),
        (function("**a"), function(""), "further keywords"),
        (function(""), "async " + function(""), "was `def`, and is `async`"),
        (function(""), "x = 1", "is `a plain value`"),
        (fields("a: int = 0"), fields("b: int = 0", "a: int = 0"), "takes `b` at position 1"),
        (fields("a: int"), fields("_a: int"), "x.a is gone"),
        (members("def f(self, a): ..."), members("def f(self): ..."), "x.f no longer takes"),
        (members("def __init__(self): self.a = 1"), members("..."), "x.a is gone"),
        (members("def __len__(self): ..."), members("..."), "x.__len__ is gone"),
        (members("a = property(id)"), members("def a(self): ..."), "x.a was a plain value"),
        (members(ABSTRACT.format("f")), members(*map(ABSTRACT.format, "fg")), "newly requires g"),
    ],
)
def test_a_break_of_a_name_is_found(breaks, before, now, problem):
    assert problem in "\n".join(breaks(before, now))


@pytest.mark.parametrize(
    ("before", "now"),
    [
        (function("a"), function("a=1, b=2, *, c=3")),
        (function("*, a, b"), function("b, a")),
        (function("a, /"), function("b")),
        (function("*, a=None"), function("**more")),
        (function("a=1"), function("a=1.0")),
        (fields("a: int"), fields("b: int = attrs.field(default=0, kw_only=True)", "a: int")),
        (members("def __init__(self): self.a = 1"), members("a = property(id)")),
    ],
)
def test_an_addition_is_no_break(breaks, before, now):
    assert breaks(before, now) == []


def command(arguments):
    parser = argparse.ArgumentParser()
    inner = parser.add_subparsers().add_parser("get")
    for flags, options in arguments.items():
        inner.add_argument(*flags.split(), **options)
    return set(commands.facts_of("> kv", parser))


@pytest.mark.parametrize(
    ("before", "now", "problem"),
    [
        ({"-o --output": {}}, {"--output": {}}, "> kv get: -o is gone"),
        ({"-n": {"default": 3}}, {"-n": {"default": 5}}, "had `-n=3`, and has 5"),
        ({}, {"--in": {"required": True}}, "newly requires --in"),
        ({"key": {"nargs": "?"}}, {"key": {}}, "newly requires 1"),
        ({"key": {"nargs": "+"}}, {"key": {}}, "took 1..inf values, and takes 1..1"),
        ({"--all": {"action": "store_true"}}, {"--all": {}}, "took 0..0 values"),
        ({"-o": {"choices": "ab"}}, {"-o": {"choices": "ac"}}, "no longer takes `b`"),
        ({"-o": {}}, {"-o": {"choices": "a"}}, "now takes only a"),
    ],
)
def test_a_break_of_a_command_is_found(before, now, problem):
    assert problem in "\n".join(broken(command(before), command(now)))
    assert broken(command(before), command({**before, "--new": {}})) == []


def test_another_exit_code_and_a_missing_field_are_found():
    def facts(code, printed):
        found = [Fact("$ kv", field) for field in probes.fields_of(printed)]
        return [Fact("$ kv", "(exit)", f"code {code}"), *found]

    assert broken(facts(0, {"a": [{"b": 1}]}), facts(1, {"a": [{"c": 1}]})) == [
        "$ kv: (exit) was `code 0`, and is `code 1`",
        "$ kv: .a[].b is gone",
    ]


def test_a_missing_route_and_a_missing_verb_are_found():
    before = [Fact("$ api", path, "serves get list") for path in ("/a", "/b")]
    assert broken(before, [Fact("$ api", "/a", "serves get watch")]) == [
        "$ api: /a no longer serves list",
        "$ api: /b is gone",
    ]
