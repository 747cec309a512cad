"""Finds the modules, the names in their `__all__`, and the members and signatures of those."""

from __future__ import annotations

import dis
import inspect
from abc import ABCMeta
from collections.abc import Iterable, Iterator
from enum import Enum
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from itertools import pairwise
from pathlib import Path

from tests.release.record import Fact

ROOT = Path(__file__).parents[2]
PACKAGES = ("bench", "k8slite", "netsim", "raftkv")
PROTOCOLS = {
    f"__{name}__"
    for name in "aenter aexit aiter anext bool call contains enter exit getitem iter len".split()  # noqa: SIM905
}
ABSTRACT = "(abstract)"
"""Stands for the methods that a subclass must have."""


def offered(earlier: Iterable[Fact] = ()) -> Iterator[Fact]:
    """What this checkout exports, and what it has of the `earlier` names."""
    names = {(fact.group, fact.name) for fact in earlier if "." not in fact.name}
    for path in (path for package in PACKAGES for path in (ROOT / package).rglob("*.py")):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
        exported = import_module(module).__all__ if "\n__all__" in path.read_text() else ()
        names.update((module, name) for name in ("", *exported))
    for module, name in sorted(names):
        yield from facts_of(module, name)


def facts_of(module: str, name: str) -> Iterator[Fact]:
    """A name with its members, if it exists."""
    if (detail := detail_of(module, name)) is not None:
        yield Fact(module, name, detail)
        if detail.startswith("class"):
            for member in _members(getattr(import_module(module), name)):
                yield Fact(module, f"{name}.{member}", detail_of(module, f"{name}.{member}"))


def detail_of(module: str, name: str) -> str | None:
    """How `name` or `Class.member` is used today. None if it does not exist."""
    owner, _, member = name.partition(".")
    try:
        if not name:  # Importing a program may run it.
            return "" if find_spec(module) else None
        found = getattr(import_module(module), owner)
    except (ImportError, AttributeError):
        return None
    if not member:
        return _use(found)
    if member == ABSTRACT:
        return " ".join(["abstract", *sorted(getattr(found, "__abstractmethods__", ()))])
    if not inspect.isclass(found):
        return None
    if not hasattr(found, member):
        return "" if member in _members(found) else None
    is_method = inspect.isfunction(inspect.getattr_static(found, member, None))
    return _use(getattr(found, member), skip=int(is_method))


def _is_ours(value: object) -> bool:
    return (getattr(value, "__module__", None) or "").partition(".")[0] in (*PACKAGES, "tests")


def _use(value: object, skip: int = 0) -> str:
    """`class`, `def` or `async` with the parameters after the first `skip`; empty for a value."""
    is_function = inspect.isroutine(value) and callable(value)  # unlike a cached_property
    if not (inspect.isclass(value) or is_function) or not _is_ours(value):
        return ""
    kind = "async" if inspect.iscoroutinefunction(value) else "def"
    if inspect.isclass(value):
        kind = "class"
        if issubclass(value, Enum) or getattr(value, "_is_protocol", False):
            return kind
    try:
        parameters = list(inspect.signature(value).parameters.values())[skip:]
    except ValueError:  # the constructor of a built-in class, such as Exception
        return f"{kind} *..."
    words = []
    for each in parameters:
        if each.kind is each.KEYWORD_ONLY and not any(word[0] == "*" for word in words):
            words.append("*")
        named = each.name + ("" if each.default is each.empty else "=")
        words.append({each.VAR_POSITIONAL: "*...", each.VAR_KEYWORD: "**"}.get(each.kind, named))
    if unnamed := sum(each.kind is each.POSITIONAL_ONLY for each in parameters):
        words.insert(unnamed, "/")
    return " ".join([kind, *words])


@cache
def _members(kind: type) -> frozenset[str]:
    """The public methods and attributes that our own classes give to this class and its objects."""
    found = set(getattr(kind, "__members__", ()))
    for base in filter(_is_ours, kind.__mro__):
        found.update(vars(base), inspect.get_annotations(base))
        for name in ("__init__", "__attrs_post_init__"):
            if inspect.isfunction(function := vars(base).get(name)) and _is_ours(function):
                found.update(
                    store.argval
                    for load, store in pairwise(dis.get_instructions(inspect.unwrap(function)))
                    if store.opname == "STORE_ATTR" and _loads_self(load)
                )
    public = {name for name in found if not name.startswith("_") or name in PROTOCOLS}
    return frozenset(public | ({ABSTRACT} if isinstance(kind, ABCMeta) else set()))


def _loads_self(instruction: dis.Instruction) -> bool:
    """From Python 3.13 on, one instruction can load two variables."""
    loaded = instruction.argval
    return (loaded[-1] if isinstance(loaded, tuple) and loaded else loaded) == "self"
