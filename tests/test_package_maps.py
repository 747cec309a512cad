"""Each package with more than ten modules has a map of them in its docstring."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
MODULES_MAX = 10
"""The most modules and subpackages that need no map."""
ENTRY = re.compile(r"^ *((?:\w+(?:\.py|/)(?:,? |$))+)", re.M)
"""The names with which a line of a map begins, such as `node.py core.py` or `store/`."""
FILE = re.compile(r"(?<![\w/.`])\w+\.py\b")
"""A module that is named anywhere, without a path or backticks."""


def flaws_of(package: Path) -> list[str]:
    source = (package / "__init__.py").read_text()
    docstring = ast.get_docstring(ast.parse(source)) or ""
    present = {path.name for path in package.glob("*.py") if not path.name.startswith("__")}
    present |= {f"{path.parent.name}/" for path in package.glob("*/__init__.py")}
    named = {name for names in ENTRY.findall(docstring) for name in names.replace(",", "").split()}
    if named:
        named |= set(FILE.findall(docstring))
    missing = (name for name in sorted(named) if not (package / name).exists())
    flaws = [f"its map names {name}, which does not exist" for name in missing]
    # A map may leave out helpers, so that not every new module has to change it.
    if len(present) > MODULES_MAX and len(named & present) < len(present) / 2:
        flaws.append(f"its docstring needs a map of at least half of its {len(present)} modules")
    return flaws


def test_large_packages_have_a_map_and_maps_name_only_existing_modules():
    tops = (ROOT / top for top in ("raftkv", "netsim", "k8slite", "bench"))
    packages = [path.parent for top in tops for path in top.rglob("__init__.py")]
    assert ROOT / "raftkv/raft" in packages
    flaws = [f"{each.relative_to(ROOT)}: {flaw}" for each in packages for flaw in flaws_of(each)]
    assert not flaws, "\n".join(flaws)


MAP = "m0.py m1.py  the first\nm2.py, m3.py  the second, with m4.py\nm5.py\n    the third\n"


@pytest.mark.parametrize(
    ("modules", "docstring", "expected"),
    [
        (10, "", []),
        (11, MAP, []),
        (11, "", ["its docstring needs a map of at least half of its 11 modules"]),
        (13, MAP, ["its docstring needs a map of at least half of its 13 modules"]),
        (11, MAP + "old.py  moved", ["its map names old.py, which does not exist"]),
        (6, MAP + "old/  moved", ["its map names old/, which does not exist"]),
        (6, MAP.replace("m4", "old"), ["its map names old.py, which does not exist"]),
        (6, MAP + "See `other.py` and lab/other.py.", []),
    ],
)
def test_a_missing_or_outdated_map_is_found(tmp_path, modules, docstring, expected):
    (tmp_path / "__init__.py").write_text(f'"""A package.\n\n{docstring}\n"""')
    for number in range(modules):
        (tmp_path / f"m{number}.py").touch()
    assert flaws_of(tmp_path) == expected
