"""Import rules: the contracts of pyproject.toml hold, no cycles, and pure modules are pure."""

from __future__ import annotations

import ast
import json
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from pathlib import Path

import grimp
import pytest

ROOT = Path(__file__).parents[1]
PACKAGES = ("raftkv", "netsim", "k8slite", "bench", "tests")
LINES_MAX = 800
IMPURE = frozenset(
    {"asyncio", "logging", "os", "socket", "ssl", "subprocess", "threading", "time", "trio"}
)
SAYS_PURE = re.compile(r"\(pure\)|\bPure[.:;]")


def pure_modules() -> list[Path]:
    """Modules whose first paragraph says that they are pure."""
    found = []
    for package in ("raftkv", "netsim", "k8slite"):
        for path in sorted((ROOT / package).rglob("*.py")):
            if not SAYS_PURE.search(source := path.read_text()):
                continue  # parsing every file would take each worker seconds
            said = ast.get_docstring(ast.parse(source)) or ""
            if SAYS_PURE.search(said.split("\n\n")[0]):
                found.append(path)
    return found


def impurities(source: str) -> Iterator[str]:
    """The module's uses of clocks, disks, sockets, threads and global randomness."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Import(names=names):
                modules = [name.name for name in names]
            case ast.ImportFrom(module=str(module)):
                modules = [module]
            case ast.Attribute(value=ast.Name(id="random"), attr=name) if name != "Random":
                yield f"line {node.lineno}: random.{name}"
                continue
            case _:
                continue
        for module in modules:
            if module.split(".")[0] in IMPURE:
                yield f"line {node.lineno}: {module}"


@pytest.mark.long
@pytest.mark.slow
def test_files_import_only_from_floors_below() -> None:
    command = "from importlinter.cli import lint_imports_command as main; main()"
    ran = subprocess.run(
        [sys.executable, "-c", command, "--no-cache", "--no-logo"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr


@pytest.mark.parametrize("path", pure_modules(), ids=lambda path: str(path.relative_to(ROOT)))
def test_what_says_pure_is_pure(path: Path) -> None:
    assert list(impurities(path.read_text())) == []


def test_every_file_can_be_read_in_one_sitting() -> None:
    files = [path for top in PACKAGES for path in (ROOT / top).rglob("*.py")]
    lines = {str(path.relative_to(ROOT)): path.read_bytes().count(b"\n") for path in files}
    assert {path: count for path, count in lines.items() if count > LINES_MAX} == {}


def test_impurities_are_found() -> None:
    source = "import os.path\nfrom trio import sleep\nrandom.random()\nrandom.Random(1)"
    assert list(impurities(source)) == ["line 1: os.path", "line 2: trio", "line 3: random.random"]


def siblings(importer, imported):
    """The files or folders in one folder that an import leads from and to."""
    paths = [*importer.split("."), "__init__"], [*imported.split("."), "__init__"]
    depth = next((n for n, (a, b) in enumerate(zip(*paths, strict=False), 1) if a != b), None)
    return tuple(".".join(path[:depth]) for path in paths)


def cycles(imports):
    """Cycles among siblings. For each step of a cycle, the imports that make it."""
    steps, found = defaultdict(lambda: defaultdict(list)), []
    for importer, imported in sorted(imports):
        source, target = siblings(importer, imported)
        steps[source][target].append(f"{importer} imports {imported}")
    while True:
        try:
            TopologicalSorter(steps).prepare()
        except CycleError as error:
            cycle = sorted(pairwise(reversed(error.args[1])))
            found.append({f"{a} -> {b}": steps[a][b] for a, b in cycle})
            # The step with the fewest imports is the likely mistake. Other cycles may remain.
            source, target = min(cycle, key=lambda step: len(steps[step[0]][step[1]]))
            del steps[source][target]
        else:
            return found


def imports_of(*packages):
    """All imports in these packages, also those within functions and under TYPE_CHECKING."""
    graph = grimp.build_graph(*packages, cache_dir=None)
    return [(a, b) for a in graph.modules for b in graph.find_modules_directly_imported_by(a)]


def test_no_files_or_folders_import_each_other_in_a_cycle():
    found = cycles(imports_of("raftkv", "netsim", "k8slite"))
    assert not found, json.dumps(found, indent=2)


def test_a_cycle_of_folders_is_found_although_no_modules_form_one(tmp_path, monkeypatch):
    files = {
        "__init__.py": "",
        "shop/__init__.py": "",
        "shop/orders/__init__.py": "",
        "shop/orders/total.py": "def total():\n    import tangled.shop.stock.prices",
        "shop/orders/order.py": "",
        "shop/stock/__init__.py": "",
        "shop/stock/prices.py": "",
        "shop/stock/shelf.py": "if TYPE_CHECKING:\n    from ..orders import order",
    }
    for name, source in files.items():
        path = tmp_path / "tangled" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    assert cycles(imports_of("tangled")) == [
        {
            "tangled.shop.orders -> tangled.shop.stock": [
                "tangled.shop.orders.total imports tangled.shop.stock.prices"
            ],
            "tangled.shop.stock -> tangled.shop.orders": [
                "tangled.shop.stock.shelf imports tangled.shop.orders.order"
            ],
        }
    ]


def test_cycles_of_modules_and_through_a_package_are_found():
    imports = [("a", "b"), ("b", "c"), ("b", "d"), ("c", "a"), ("p", "p.x"), ("p.x", "p")]
    assert [list(cycle) for cycle in cycles(imports)] == [
        ["a -> b", "b -> c", "c -> a"],
        ["p.__init__ -> p.x", "p.x -> p.__init__"],
    ]
