"""Keeps the former names of modules, classes and functions importable.

Each package lists its former names in its module `moved`, and bench in its `__init__.py`. A table
and an import hook cost nothing until a former name is used.
"""

from __future__ import annotations

import importlib
import importlib.util
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from operator import attrgetter
from types import CodeType, ModuleType


def install(
    modules: Mapping[str, str],
    names: Mapping[str, Mapping[str, str]],
    gone: Mapping[str, str] | None = None,
) -> None:
    """Make former names importable.

    `modules` maps a former module to the present one, or to "" for a package that only held other
    modules. An entry for a package covers everything in it. A module that has left a moved package
    is listed under that package's present name, where `from package import module` looks for it.
    `names` maps a present module to its former names, and each of those to the present
    name: `name`, or `module:name` if it has moved away.
    A former method or attribute is written `Class.name`. It maps to another attribute, or to a
    `module:function` that takes the instance as its first argument.
    `gone` says what replaces a former `module` or `module:name`, for the error of its import.
    """
    sys.meta_path.insert(0, _Finder(modules, names, gone or {}))


def forward(name: str, module: str) -> None:
    """Make the calling module, named `name`, an alias of `module`, even under `python -m`."""
    if name == "__main__":
        import runpy

        runpy.run_module(module, run_name=name, alter_sys=True)
    else:
        sys.modules[name] = importlib.import_module(module)


def present_name(modules: Mapping[str, str], name: str) -> str:
    """Return the name that a module has now, after it or any of its packages has moved."""
    if name in modules:
        return modules[name] or name
    package, _, last = name.rpartition(".")
    present = package and present_name(modules, package)
    return name if present == package else present_name(modules, f"{present}.{last}")


def _former_member(present: str) -> property:
    home, _, name = present.rpartition(":")
    if not home:
        return property(attrgetter(name))
    return property(lambda owner: partial(getattr(importlib.import_module(home), name), owner))


class _Finder:
    def __init__(
        self,
        modules: Mapping[str, str],
        names: Mapping[str, Mapping[str, str]],
        gone: Mapping[str, str],
    ) -> None:
        self._modules = modules
        self._names = names
        self._errors: dict[str, dict[str, str]] = {}
        """By present module, the message for each name that is gone, or for "" if all is."""
        for entry, replacement in gone.items():
            module, _, name = entry.partition(":")
            message = f"{entry.replace(':', '.')} was removed; use {replacement}"
            self._errors.setdefault(present_name(modules, module), {})[name] = message

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        present_module = present_name(self._modules, name)
        errors = self._errors.get(present_module, {})
        if "" in errors:
            # With a `name`, `from package import module` would replace the message by its own.
            raise ModuleNotFoundError(errors[""])
        if self._modules.get(name) == "":
            return ModuleSpec(name, None, is_package=True)
        if present_module != name:
            present = importlib.util.find_spec(present_module)
            if present is None or present.origin is None:
                return None
            return ModuleSpec(name, _Moved(present.name, present.origin), origin=present.origin)
        if errors or name in self._names:
            spec = PathFinder.find_spec(name, path)
            if spec is not None and isinstance(spec.loader, SourceFileLoader):
                spec.loader = _Renamed(name, spec.loader.path, self._names.get(name, {}), errors)
            return spec
        return None


class _Moved(SourceFileLoader):
    """Loads the present module in place of the former one, so that both are the same object."""

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = importlib.import_module(self.name)

    def get_code(self, fullname: str) -> CodeType | None:
        """The code for `python -m`."""
        return super().get_code(self.name)


class _Renamed(SourceFileLoader):
    """Loads a module and adds its former names."""

    def __init__(
        self, name: str, path: str, names: Mapping[str, str], errors: Mapping[str, str]
    ) -> None:
        super().__init__(name, path)
        self._errors = errors
        self._names = names

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        for former, present in self._names.items():
            owner, _, member = former.rpartition(".")
            if owner:
                setattr(getattr(module, owner), member, _former_member(present))
        vars(module)["__getattr__"] = partial(self._resolve, module)

    def _resolve(self, module: ModuleType, former: str) -> object:
        if former in self._errors:
            # `from module import name` would replace the message of an AttributeError.
            raise ImportError(self._errors[former], name=self.name)
        if former not in self._names:
            raise AttributeError(f"module {self.name!r} has no attribute {former!r}")
        home, _, present = self._names[former].rpartition(":")
        return getattr(importlib.import_module(home) if home else module, present)
