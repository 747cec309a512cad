"""The tables of faults, workloads and checkers, to which users can add their own."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cached_property
from typing import Any, ClassVar, Protocol, TypeVar

__all__ = ["Table", "extended"]


class Named(Protocol):
    kind: ClassVar[str]
    """The word for it in a scenario."""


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

    It has the built-in ones, those that installed packages list in the entry point `group`, and
    those of `extended`.
    """

    def __init__(self, base: type[Any], group: str, built_in: Iterable[type[T]]) -> None:
        self.base = base
        self.group = group
        self._built_in = tuple(built_in)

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
    def _installed(self) -> list[type[T]]:
        from importlib.metadata import entry_points

        return [point.load() for point in entry_points(group=self.group)]
