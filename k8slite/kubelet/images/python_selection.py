"""Chooses the packages of a Python environment that a program uses.

| A package is taken if | Example |
|---|---|
| the program or a taken package imports it, also optionally | `try: import uvloop` |
| a taken package requires it | |
| the program names it, its module or its script in a string or a setting | `"db+pg8000://"` |
| it has entry points in a group that the program or a taken package names | plugins |
| a taken package loads modules by name, and names it or has it as an extra | drivers |
| it runs code at each start of Python | a `.pth` file with an import |

Files that are no modules and belong to no package always stay. If the user names packages, so do
such modules.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

import attrs

from k8slite.kubelet.images.host_files import CannotBuild, walk
from k8slite.kubelet.images.python_packages import DISTUTILS_HOOK, EXTRA, needs_of, normal_name
from k8slite.kubelet.images.python_uses import LOADERS, Uses, imports_in, strings_in

METADATA_FILES: Final = ("RECORD", "METADATA", "entry_points.txt", "top_level.txt", "requires.txt")
MODULE: Final = re.compile(r"(\w+)(?:\.py|\.pyc|(?:\.[-\w]+)?\.so)")
NOT_RUN: Final = re.compile(r"\..*|__pycache__|_?tests?|test_.*\.py|conftest\.py|node_modules")
DEVELOPMENT_EXTRA: Final = re.compile(r"test|dev|doc|lint|typing|types|mypy|check|cover|bench")
DEVELOPMENT_TOOLS: Final = (
    "hypothesis", "ipython", "mypy", "pip", "pytest", "ruff", "setuptools", "sphinx",
)  # fmt: skip
"""Libraries import these only to be built and tested, or to offer them plugins."""
PROJECT_DIRECTORIES: Final = frozenset(["bench", "build", "docs", "examples", "scripts", "tests"])
"""A library that names one of these means its own, and not that of an editable project."""
ALWAYS_IMPORTED: Final = ("sitecustomize", "usercustomize")
PASSIVE_PTH: Final = re.compile(r".*(editable|-nspkg|distutils-precedence).*")
"""These `.pth` files only make their own package importable."""


@attrs.frozen
class Choice:
    """The result of `choose`, in absolute paths."""

    skipped: frozenset[str]
    """Entries of the search path and of its site-packages that are not copied into the image."""
    taken: frozenset[str]
    """The other entries that belong to packages."""
    outside: tuple[str, ...]
    """Files that taken packages have installed elsewhere, such as their scripts."""
    left_out: tuple[str, ...]
    """The names of the packages that are not taken."""
    consulted: tuple[str, ...]
    """Files that decide the choice, although the image may lack them."""


@attrs.define(eq=False)
class _Package:
    """An installed distribution, or a module or directory that belongs to none."""

    name: str
    info: str = ""
    """The directory of its metadata."""
    paths: set[str] = attrs.field(factory=set)
    modules: set[str] = attrs.field(factory=set)
    outside: list[str] = attrs.field(factory=list)
    groups: set[str] = attrs.field(factory=set)

    def read(self, name: str) -> str:
        return _text_of(f"{self.info}/{name}") if self.info else ""

    def requirements(self) -> list[str]:
        from importlib.metadata import PathDistribution

        return (PathDistribution(Path(self.info)).requires if self.info else None) or []

    def sources(self) -> Iterator[str]:
        def is_skipped(path: str) -> bool:
            is_environment = os.path.exists(f"{path}/pyvenv.cfg")
            return is_environment or bool(NOT_RUN.fullmatch(os.path.basename(path)))

        for top in sorted(self.paths):
            paths = walk(top, is_skipped) if os.path.isdir(top) else [top]
            yield from (_text_of(path) for path in paths if path.endswith((".py", ".pth")))

    @property
    def runs_at_start(self) -> bool:
        hooks = (path for path in self.paths if path.endswith(".pth"))
        active = (path for path in hooks if not PASSIVE_PTH.fullmatch(os.path.basename(path)))
        return any(re.search(r"^import[ \t]", _text_of(path), re.MULTILINE) for path in active)

    def is_named(self, words: frozenset[str] | set[str]) -> bool:
        programs = (os.path.basename(path) for path in self.outside if "/bin/" in path)
        return not words.isdisjoint([self.name, *self.modules, *self.groups, *programs])


def choose(uses: Uses, wanted: Sequence[str], sites: list[str], others: list[str]) -> Choice:
    """Return what a program needs of the site-packages `sites`, and of the `others` on its search
    path.

    `wanted` holds more packages, perhaps with extras as for pip. Raises CannotBuild or OSError.
    """
    packages = [package for site in sites for package in _packages_in(site)]
    loose = [each for each in packages if not each.info]
    packages += _attach_editable(others, packages)
    chooser = _Chooser(packages)
    if wanted:  # `--package` cannot name these, and has always kept them
        chooser.take(loose)
    for name, extra in (need for text in wanted for need in needs_of(text)):
        if not chooser.take_named(name, extra):
            raise CannotBuild(f"the package {name!r} is not installed in the Python environment")
    chooser.take([each for each in packages if each.modules & uses.modules])
    if chooser.taken or uses.loads_by_name:  # otherwise nothing could act on a name
        chooser.take([each for each in packages if each.is_named(uses.words)])
    chooser.take([p for p in packages if p.runs_at_start or p.modules & {*ALWAYS_IMPORTED}])
    chooser.follow()
    rest = [each for each in packages if each not in chooser.taken]
    taken = frozenset(path for each in chooser.taken for path in each.paths)
    hooks = (path for each in rest for path in each.paths if path.endswith(".pth"))
    metadata = (f"{each.info}/{name}" for each in packages if each.info for name in METADATA_FILES)
    return Choice(
        skipped=frozenset(path for each in rest for path in each.paths) - taken,
        taken=taken,
        outside=tuple(path for each in chooser.taken for path in each.outside),
        left_out=tuple(sorted({each.name for each in rest})),
        consulted=(*others, *hooks, *metadata),
    )


class _Chooser:
    """Computes the transitive dependencies of a set of packages."""

    def __init__(self, packages: list[_Package]) -> None:
        self.taken: dict[_Package, set[str]] = {}
        """Each package with its extras, among which "" stands for the package itself."""
        self._packages = packages
        self._unread: list[tuple[_Package, str]] = []
        self._groups = {group for each in packages for group in each.groups}

    def take(self, packages: list[_Package], extra: str = "") -> None:
        for package in packages:
            if extra not in (extras := self.taken.setdefault(package, set())):
                extras.add(extra)
                self._unread.append((package, extra))

    def take_named(self, name: str, extra: str) -> bool:
        """Include a package by name. If it is not installed, it may be for another platform."""
        found = [each for each in self._packages if each.name == name]
        self.take(found, extra)
        return bool(found)

    def follow(self) -> None:
        while self._unread:
            package, extra = self._unread.pop()
            loads_by_name = not extra and self._follow_source(package)
            for text in package.requirements():
                extras = [normal_name(each) for each in EXTRA.findall(text)] or [""]
                is_optional = loads_by_name and not all(map(DEVELOPMENT_EXTRA.search, extras))
                for name, inner in needs_of(text):
                    if extra in extras or (is_optional and name not in DEVELOPMENT_TOOLS):
                        self.take_named(name, inner)

    def _follow_source(self, package: _Package) -> bool:
        """Include what a package's source uses. Returns whether it imports modules dynamically."""
        names: set[str] = set()
        loads_by_name = False
        sources = list(package.sources())
        for source in sources:
            names |= imports_in(source)
            if any(each in source for each in LOADERS):
                loads_by_name = True
                names |= strings_in(source)
        groups = {each for each in self._groups if re.split(r"[.\d]", each)[0] in package.modules}
        if loads_by_name:
            groups |= {g for g in self._groups if any(g in source for source in sources)}
        names -= PROJECT_DIRECTORIES
        needed_tools = names & {"pkg_resources", "distutils"}
        for other in self._packages:
            is_plugin = loads_by_name and other.name.startswith(f"{package.name}-")
            is_used = is_plugin or other.modules & names or other.groups & groups
            if (is_used and other.name not in DEVELOPMENT_TOOLS) or other.modules & needed_tools:
                self.take([other])
        return loads_by_name


def _packages_in(site: str) -> list[_Package]:
    modules = {name: _module_of(f"{site}/{name}") for name in sorted(os.listdir(site))}
    infos = [name for name in modules if name.endswith((".dist-info", ".egg-info"))]
    packages = [_distribution(site, name, modules) for name in infos]
    owned = {path for each in packages for path in each.paths}
    for name, module in modules.items():
        path = f"{site}/{name}"
        is_code = not os.path.isdir(path) or os.path.exists(f"{path}/__init__.py")
        if path not in owned and ((module and is_code) or _runs_code(path)):
            packages.append(_Package(normal_name(module or name), paths={path}, modules={module}))
    return packages


def _runs_code(path: str) -> bool:
    return _Package("", paths={path}).runs_at_start


def _distribution(site: str, info: str, modules: dict[str, str]) -> _Package:
    """Return the package with this directory of metadata.

    `modules` has the module of each entry.
    """
    package = _Package(normal_name(info.rpartition(".")[0].partition("-")[0]), f"{site}/{info}")
    files = [line.rsplit(",", 2)[0].strip('"') for line in package.read("RECORD").splitlines()]
    declared = package.read("top_level.txt").split()  # Debian's packages have no RECORD
    tops = {each.partition("/")[0] for each in files} & modules.keys() - {"__pycache__"}
    tops = tops or {name for name, module in modules.items() if module in declared}
    package.paths = {f"{site}/{name}" for name in (info, *tops)}
    package.modules = {modules[name] for name in tops} - {""}
    if "_distutils_hack" in package.modules:
        package.modules.add("distutils")
        package.paths |= {f"{site}/{name}" for name in modules if name == DISTUTILS_HOOK}
    package.outside = [os.path.normpath(f"{site}/{f}") for f in files if f.startswith("../")]
    groups = re.findall(r"^\[(.+)\]", package.read("entry_points.txt"), re.MULTILINE)
    package.groups = set(groups) - {"console_scripts", "gui_scripts"}
    return package


def _attach_editable(others: list[str], packages: list[_Package]) -> list[_Package]:
    """Give each path to the package that was installed from it. Returns packages for the rest."""
    projects = {each: project for each in packages if (project := _editable_project(each))}
    added = []
    for path in filter(os.path.exists, others):
        if os.path.isdir(path) and not os.path.exists(f"{path}/__init__.py"):
            inner = _packages_in(path)
            modules = {_module_of(f"{path}/{name}") for name in os.listdir(path)}
        else:
            inner = []
            modules = set()
        real = Path(path).resolve()
        owners = [each for each, project in projects.items() if real.is_relative_to(project)]
        if not owners:  # `setup.py develop` leaves the metadata in the project
            found = [
                _Package(each.name, each.info, groups=each.groups) for each in inner if each.info
            ]
            owners = found or [_Package(normal_name(os.path.basename(path)))]
            added += owners
        for owner in owners:
            owner.paths.add(path)
            owner.modules |= {*modules, _module_of(path)} - {""}
            if real.is_file() and not _module_of(path):  # what an archive has cannot be seen
                owner.modules.add(ALWAYS_IMPORTED[0])
    return added


def _editable_project(package: _Package) -> Path | None:
    try:
        origin = json.loads(package.read("direct_url.json"))
        is_editable = origin["dir_info"]["editable"]
        return Path(unquote(urlsplit(origin["url"]).path)).resolve() if is_editable else None
    except (ValueError, KeyError, TypeError):
        return None


def _module_of(path: str) -> str:
    """Return the name by which an entry of the search path is imported, or ""."""
    name = os.path.basename(path)
    if found := MODULE.fullmatch(name):
        return found[1]
    return name if name.isidentifier() and name != "__pycache__" and os.path.isdir(path) else ""


def _text_of(path: str) -> str:
    try:
        with open(path, encoding="utf-8-sig", errors="replace") as file:
            return file.read()
    except OSError:
        return ""
