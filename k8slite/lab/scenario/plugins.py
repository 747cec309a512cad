"""Adds a user's faults, workloads, observers and checkers to the tables, from files or classes."""

from __future__ import annotations

import hashlib
import inspect
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from k8slite.grammar.documents import FILE_BYTES_MAX
from k8slite.grammar.fields import Invalid, at
from k8slite.lab.base.table import Table, extended
from k8slite.lab.base.user_code import error_text, is_ours
from k8slite.lab.checkers.table import CHECKERS
from k8slite.lab.faults.vocabulary import FAULTS
from k8slite.lab.scenario.observer import OBSERVERS
from k8slite.lab.workloads.table import WORKLOADS

_TABLES: Final[tuple[Table[Any], ...]] = (FAULTS, WORKLOADS, OBSERVERS, CHECKERS)


def admit(classes: Iterable[type], *tables: Table[Any]) -> list[type]:
    """Check that each plugin class fits a table and has a unique name, and return the classes.

    Raises Invalid.
    """
    admitted: list[type] = []
    for cls in classes:
        fitting = (each for each in tables if isinstance(cls, type) and issubclass(cls, each.base))
        with extended(admitted):
            next(fitting, tables[0]).check(cls)
        admitted.append(cls)
    return admitted


def load_plugins(files: Iterable[str | Path]) -> list[type]:
    """Run Python files, and return the faults, workloads, observers and checkers in them.

    Raises Invalid, whose path is the index of the file.
    """
    classes: list[type] = []
    for index, file in enumerate(files):
        with at(index), extended(classes):
            classes += _classes_in(Path(file).resolve())
    return classes


def _classes_in(path: Path) -> Sequence[type]:
    ours = tuple(table.base for table in _TABLES)
    named = (each for each in vars(_module_of(path)).values() if isinstance(each, type))
    found = [cls for cls in named if issubclass(cls, ours) and not is_ours(cls)]
    # A class without a word of its own may only be the base of others.
    bases = {base for cls in found for base in inspect.getmro(cls)[1:] if "kind" not in vars(base)}
    classes = [cls for cls in found if cls not in bases]
    if not classes:
        raise Invalid(f"{path} has no subclass of ScriptedFault, Workload, Observer or Checker")
    return admit(classes, *_TABLES)


def _module_of(path: Path) -> ModuleType:
    """Run a file, unless it has already run with this content. It may import its neighbours."""
    try:
        if path.exists() and not path.is_file():
            raise Invalid(f"{path} is not a file")
        if path.stat().st_size > FILE_BYTES_MAX:
            raise Invalid(f"{path} is larger than {FILE_BYTES_MAX >> 20} MiB, so it is no plugin")
        source = path.read_bytes()
    except OSError as error:
        raise Invalid(f"{path} cannot be read: {error.strerror}") from None
    name = f"k8slite_plugin_{hashlib.sha256(bytes(path) + source).hexdigest()[:16]}"
    if name in sys.modules:
        return sys.modules[name]
    module = sys.modules[name] = ModuleType(name)  # pickle finds the classes by this name
    module.__file__ = str(path)
    sys.path.append(directory := str(path.parent))
    try:
        exec(compile(source, path, "exec", dont_inherit=True), vars(module))
    except (Exception, SystemExit) as error:
        del sys.modules[name]
        raise Invalid(f"the plugin fails: {error_text(error, str(path))}") from None
    finally:
        sys.path.remove(directory)
    return module
