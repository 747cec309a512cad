"""The registries of faults, workloads, observers and checkers, which plugins can extend."""

from __future__ import annotations

import inspect
import re
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cached_property
from typing import Any, ClassVar, Final, Protocol, TypeVar

import attrs

from k8slite.grammar.fields import Invalid, Type, key_of
from k8slite.lab.base.user_code import USER_MODULES, error_text, is_ours, place_of
from raftkv.base.python import collect_at_exit

_WORD: Final = r"[A-Za-z][A-Za-z0-9_-]{0,62}"
_UNPROCESSED_OPTION: Final = type(attrs.field())


class Named(Protocol):
    kind: ClassVar[str]
    """The name by which a scenario refers to the class."""


T = TypeVar("T", bound=Named)

_ADDED: ContextVar[tuple[type[Any], ...]] = ContextVar("added", default=())


@contextmanager
def extended(classes: Iterable[type]) -> Iterator[None]:
    """Add each class to the table of its base class, until the block ends."""
    token = _ADDED.set((*_ADDED.get(), *classes))
    try:
        yield
    finally:
        _ADDED.reset(token)


class Table(Mapping[str, type[T]]):
    """The subclasses of `base` by their `kind`.

    It has those that `built_in` returns at its first use, those that installed packages list in
    the entry point `group`, and those of `extended`. `reserved` has the words that mean something
    else where these stand, and as `.KEY` the keys that no option may have. A built-in class with
    the attribute `yields` gives its word up to a user's class.
    """

    def __init__(
        self,
        base: type[Any],
        group: str,
        built_in: Callable[[], Iterable[type[T]]],
        reserved: Collection[str] = (),
    ) -> None:
        self.base = base
        self.group = group
        self._load_built_in = built_in
        self._reserved = reserved
        self.left_out: list[str] = []
        """The entry points that are broken, once the table has been consulted."""

    def __getitem__(self, kind: str) -> type[T]:
        return self._classes()[kind]

    def __iter__(self) -> Iterator[str]:
        return iter(self._classes())

    def __len__(self) -> int:
        return len(self._classes())

    def _classes(self) -> dict[str, type[T]]:
        added: list[type[T]] = [cls for cls in _ADDED.get() if issubclass(cls, self.base)]
        return {cls.kind: cls for cls in (*self._built_in, *self._installed, *added)}

    @cached_property
    def _built_in(self) -> tuple[type[T], ...]:
        return tuple(self._load_built_in())

    @cached_property
    def _installed(self) -> list[type[T]]:
        """The classes of installed entry points. A broken one is left out with a warning."""
        from importlib.metadata import entry_points

        found: list[type[T]] = []
        for point in sorted(entry_points(group=self.group), key=lambda each: each.name):
            try:
                cls = point.load()
                self.check(cls, [*self._built_in, *found])
                found.append(cls)
            except (Exception, SystemExit) as error:
                module = point.value.partition(":")[0].strip()
                why = error if isinstance(error, Invalid) else error_text(error, module=module)
                where = f"{point.dist.name if point.dist else ''} ({self.group})"
                what = f"the entry point `{point.name} = {point.value}` of {where}"
                self.left_out.append(f"{point.value} (a broken entry point)")
                print(f"warning: {what} is left out: {why}", file=sys.stderr)
        return found

    def check(self, cls: Any, others: Iterable[type[T]] | None = None) -> None:
        """Raise Invalid if a user's class cannot join the others, by default the whole table."""
        if not isinstance(cls, type) or not issubclass(cls, self.base):
            raise Invalid(f"{cls!r} is not a subclass of {self.base.__name__}")
        flaws = self._flaws(cls, self.values() if others is None else others)
        if flaw := next(flaws, ""):
            raise Invalid(f"the class {cls.__name__} ({place_of(cls)}) {flaw}")
        USER_MODULES.add(cls.__module__)
        collect_at_exit()

    def _flaws(self, cls: type[Any], others: Iterable[type[T]]) -> Iterator[str]:
        kind = getattr(cls, "kind", None)
        if not isinstance(kind, str) or not re.fullmatch(_WORD, kind):
            yield 'needs a word of letters, digits and dashes for scenarios: kind = "my-word"'
        if inspect.isabstract(cls):
            yield f"lacks the method {', '.join(sorted(cls.__abstractmethods__))}"
        for base in inspect.getmro(cls):
            if any(isinstance(each, _UNPROCESSED_OPTION) for each in vars(base).values()):
                yield "has options, so it needs the decorator @attrs.frozen(kw_only=True)"
        for field in attrs.fields(cls) if attrs.has(self.base) else ():
            is_option = isinstance(field.metadata.get("type"), Type)
            if not is_option and field.name not in attrs.fields_dict(self.base):
                yield f"must declare {field.name} as an option, such as option(TEXT, 'its help')"
            if is_option and f".{key_of(field)}" in self._reserved:
                yield f"cannot have an option called {key_of(field)!r}"
            if getattr(cls, "always", False) and field.default is attrs.NOTHING:
                yield f"always applies, so its option {field.name} needs a default"
        if _words(cls) & set(self._reserved):
            yield f"cannot have the word {kind!r}, which k8slite uses: choose another `kind`"
        for other in (each for each in others if not is_ours(each) or not hasattr(each, "yields")):
            if _words(cls) & _words(other) and not _is_same(cls, other):
                taken = f"{other.__name__} ({place_of(other)})"
                yield f"has the word {kind!r}, which is taken by {taken}: choose another `kind`"


def _words(cls: type[Any]) -> set[str]:
    """The kind and aliases of a class, normalized so that `power-loss` equals `powerLoss`."""
    return {word.replace("-", "").lower() for word in (cls.kind, *getattr(cls, "aliases", ()))}


def _is_same(cls: type, other: type) -> bool:
    """Whether two classes share a definition, as when an installed file is also a plugin."""
    return cls is other or (":" in place_of(cls) and place_of(cls) == place_of(other))
