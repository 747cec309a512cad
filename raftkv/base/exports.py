"""Lazy package exports, which import a module only when one of its names is used."""

from __future__ import annotations

import ast
import functools
import importlib
import inspect
import sys
from collections.abc import Callable, Mapping
from typing import Any


def lazily(package: str, names: Mapping[str, str] | None = None) -> Callable[[str], Any]:
    """The `__getattr__` of a package, for the names that it imports under `if TYPE_CHECKING`.

    So type checkers and programs see the same names. `names` maps modules to further names,
    separated by spaces.
    """

    @functools.cache
    def homes() -> dict[str, str]:
        found = {name: home for home, offered in (names or {}).items() for name in offered.split()}
        for node in ast.walk(ast.parse(inspect.getsource(sys.modules[package]))):
            if isinstance(node, ast.ImportFrom) and node.module:
                found.update((each.name, node.module) for each in node.names)
        return found

    def find(name: str) -> Any:
        if name.startswith("_") or name not in homes():
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return getattr(importlib.import_module(homes()[name]), name)

    return find
