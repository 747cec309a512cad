"""Finds what Python source uses: by its imports, and by the names in its strings. Pure.

The source is read with patterns, because it may be for a newer Python than ours. The patterns err
towards finding too much, which only makes an image larger.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

import attrs

IMPORT: Final = re.compile(
    r"""(?:^|[;:"'])[ \t]*(?:from[ \t]+([\w.]+)[ \t]+import\b|import[ \t]+([\w., \t]+))""",
    re.MULTILINE,
)
IMPORT_CALL: Final = re.compile(
    r"""(?:import_module|__import__|run_module|resolve_name|pydoc\.locate)
        (?: \s+as\b | \( \s* (?: [rf]?["'] (\w*) (?: \. | ["']\s*[,)] ) )? )""",
    re.VERBOSE,
)
"""The group is the top-level name, "" for a relative import, and None if the name is computed."""
LOADERS: Final = ("import_module", "__import__", "entry_points", "find_spec", "pkgutil", "runpy")
"""Source with one of these may load modules that it has no import statement for."""
RUNNERS: Final = re.compile(
    r"subprocess|os\.(system|exec|spawn|popen)|importlib|pkg_resources|(dict|file)Config|pickle"
)
"""With these, the standard library acts on the name of a program, a package or a module."""
STRING: Final = re.compile(r"""["']([A-Za-z_][-\w.+]*)(?=["': ])(?: +-m +(\w+))?|-m +(\w+)""")
WORD: Final = re.compile(r"[A-Za-z_][-\w.]*")


@attrs.frozen
class Uses:
    """What a program or a part of it needs of its environment."""

    modules: frozenset[str] = frozenset()
    """The top-level modules that it imports."""
    words: frozenset[str] = frozenset()
    """What may name a module, a package, a program or a group of entry points."""
    loads_by_name: bool = False
    """Whether it can load or start what its words name, without the help of a package."""
    unseen: str = ""
    """If it may use anything at all, the reason."""

    def __or__(self, other: Uses) -> Uses:
        return Uses(
            self.modules | other.modules,
            self.words | other.words,
            self.loads_by_name or other.loads_by_name,
            self.unseen or other.unseen,
        )


def imports_in(source: str) -> set[str]:
    """Return the top-level modules that source imports, by statements or by calls with a literal
    name.
    """
    lines = [line for line in source.replace("\\\n", " ").split("\n") if "import" in line]
    names = {found[1] for found in IMPORT_CALL.finditer(source) if found[1]}
    for found in IMPORT.finditer("\n".join(lines)):
        names.update(re.findall(r"(?:^|,)\s*(\w+)", found[1] or found[2]))
    return names


def strings_in(source: str) -> frozenset[str]:
    """Return the names of modules or commands at the start of strings, as in "pkg.mod:Class" or
    "tool -v".
    """
    return _with_parts(name for found in STRING.findall(source) for name in found if name)


def uses_of_source(source: str, place: str) -> Uses:
    """Return what a Python file uses. `place` is its name for messages."""
    computed = next((each for each in IMPORT_CALL.finditer(source) if each[1] is None), None)
    line = source.count("\n", 0, computed.start()) + 1 if computed else 0
    return Uses(
        frozenset(imports_in(source)),
        strings_in(source),
        any(each in source for each in LOADERS) or bool(RUNNERS.search(source)),
        f"{place}:{line} imports a module whose name is computed" if computed else "",
    )


def uses_of_settings(text: str, *, is_command: bool = False) -> Uses:
    """Return what a configuration, a variable or a command may use: any of its words."""
    return Uses(frozenset(imports_in(text)), _with_parts(WORD.findall(text)), is_command)


def _with_parts(names: Iterable[str]) -> frozenset[str]:
    whole = {part for name in names for part in name.split("+")}
    return frozenset(whole | {name.partition(".")[0] for name in whole})
