"""Adds a program of this machine to an image, with everything that it needs to run.

| program | what comes with it |
|---|---|
| ELF | its loader and shared libraries |
| script | its interpreter, as a program |
| in a conda environment | the files of its package, and of the packages that this depends on |
| Python | its standard library, and the packages and scripts of its environment |
| of a Node.js package, like npm | that package, with the packages that it requires |
| of a JDK or JRE | that installation, without what only builds other runtimes |
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.kubelet.images.elf import interpreter_of, is_elf
from k8slite.kubelet.images.host_files import CannotBuild, HostFiles
from k8slite.kubelet.images.node_packages import NODE, built_in_modules, is_npm, packages_of
from k8slite.kubelet.images.python_packages import Selection, select
from k8slite.kubelet.images.python_selection import Choice, choose
from k8slite.kubelet.images.python_uses import Uses

PYTHON: Final = re.compile(r"(python|pypy)[0-9.]*[dt]?")
INTERPRETERS_MAX: Final = 5
"""How many scripts may name each other as interpreter, as in Linux."""
LONG_SHEBANG: Final = b"'''exec' "
"""pip and uv start a script by /bin/sh with this line, if Python's path is unfit for a shebang."""
CONDA_UNNEEDED: Final = re.compile(r"(include|man|share/(man|doc|info))/.*|.*\.a")
STDLIB_UNNEEDED: Final = re.compile(r"test|idlelib|site-packages|dist-packages|config-\d.*")
JAVA_UNNEEDED: Final = re.compile(r"demo|docs|include|jmods|man|sample|src\.zip")
JAVA_LIBRARIES: Final = ("lib/libjava.so", "lib/*/libjava.so", "jre/lib/*/libjava.so")
WITH_OWN_FILES: Final = re.compile(r"(perl|ruby|php|erl|go|dotnet|R|lua|tclsh)[0-9.]*")
"""These read their standard libraries at run time, from places that no ELF header names."""
LEFT_OUT_SHOWN: Final = 8
ZONEINFO: Final = "/usr/share/zoneinfo"
PROBE: Final = """
import os, sys
sys.path[:] = filter(None, sys.path)
import json, site, sysconfig
editable = [
    path + suffix
    for name, module in list(sys.modules.items()) if name.startswith("__editable__")
    for path in getattr(module, "MAPPING", {}).values()
    for suffix in ("", ".py")
]
try:
    import ssl
    authorities = [ssl.get_default_verify_paths().openssl_cafile]
except ImportError:
    authorities = []
print("\\n" + json.dumps({
    "executable": sys.executable, "prefix": sys.prefix, "stdlib": sysconfig.get_path("stdlib"),
    "path": sys.path + editable, "authorities": authorities,
    "user_site": site.USER_SITE or "",
    "user_base": site.USER_BASE if site.USER_SITE in sys.path else "",
}))
"""
"""Run by a Python interpreter of any version: prints where its files are."""


def find_program(name: str, beside: str = "") -> str:
    """Return the absolute path of a program, by its path or on PATH. Raises CannotBuild."""
    found = (beside and shutil.which(name, path=beside)) or shutil.which(os.path.expanduser(name))
    if found:
        return os.path.abspath(found)
    if "/" in name and os.path.exists(name):
        raise CannotBuild(f"{name} is not an executable file")
    raise CannotBuild(f"program {name!r} does not exist on this machine")


def is_no_source(path: str) -> bool:
    """Return whether a path in a project's directory is hidden, bytecode, or an environment."""
    name = os.path.basename(path)
    marks = (os.path.join(path, mark) for mark in ("pyvenv.cfg", "conda-meta"))
    return name.startswith(".") or name == "__pycache__" or any(map(os.path.exists, marks))


@attrs.define
class Programs:
    """Adds host programs and their interpreters to an image.

    `provided` lists the interpreters that the base image already has. If `packages` is not empty,
    Python includes only those packages and their requirements. If `uses` is given, the first Python
    includes only the packages that its program uses, plus `packages`.
    """

    files: HostFiles
    provided: Collection[str] = ()
    packages: Sequence[str] = ()
    uses: Uses | None = attrs.field(default=None, kw_only=True)
    notes: list[str] = attrs.field(factory=list, kw_only=True)
    """Sentences for the user about what the image lacks."""
    interpreters: list[tuple[str, str, str]] = attrs.field(factory=list, kw_only=True)
    """The arguments and the result of each search for an interpreter by `find_program`."""
    _pythons: set[str] = attrs.field(factory=set)
    _loader: str = ""

    def add(self, path: str) -> None:
        """Add a program, and its directory to PATH. Raises CannotBuild or OSError."""
        self._add(path, 0)
        self._put_on_path(path)

    def include(self, path: str) -> None:
        """Add a file or directory, with the libraries of its plugins. Call it after `add`."""
        if not os.path.exists(path):
            raise CannotBuild(f"{path} does not exist on this machine")
        self.files.add_content(os.path.abspath(path), self._loader)
        # Interpreters name their directories after themselves, as in /usr/share/perl5.
        for name in filter(WITH_OWN_FILES.fullmatch, Path(path).resolve().parts):
            self.notes[:] = [note for note in self.notes if note != _lacks_modules(name)]

    @property
    def has_python(self) -> bool:
        return bool(self._pythons)

    def _put_on_path(self, program: str) -> None:
        if os.path.dirname(program) not in self.files.path:
            self.files.path.append(os.path.dirname(program))

    def _add(self, path: str, depth: int) -> None:
        if depth > INTERPRETERS_MAX:
            raise CannotBuild(f"{path}: too many levels of interpreters")
        if not is_elf(path):
            self._add_script(path, depth)
        else:
            self.files.add_program(path)
            self._loader = self._loader or interpreter_of(path)
            self._add_installation(path)
        if prefix := _conda_prefix(os.path.realpath(path)):
            self._add_conda(prefix, path)

    def _add_installation(self, program: str) -> None:
        """Add what an ELF program reads at run time, or say that it may be missing."""
        real = Path(program).resolve()
        if PYTHON.fullmatch(real.name):
            self._add_python(program)
        elif home := _java_home(real):

            def is_unneeded(path: str) -> bool:
                return bool(JAVA_UNNEEDED.fullmatch(os.path.basename(path)))

            self.files.add_tree(home, interpreter_of(program), is_unneeded)
            self.files.env["JAVA_HOME"] = home
        elif WITH_OWN_FILES.fullmatch(real.name) and not _conda_prefix(str(real)):
            if _lacks_modules(real.name) not in self.notes:  # scripts may share an interpreter
                self.notes.append(_lacks_modules(real.name))
        elif NODE.fullmatch(real.name):
            for path in built_in_modules(str(real)):
                self.files.add_content(path)

    def _add_script(self, path: str, depth: int) -> None:
        with open(path, "rb") as file:
            first = file.readline(4096)
            second = file.readline(4096)
        words = os.fsdecode(first[2:]).split()
        if not first.startswith(b"#!") or not words:
            raise CannotBuild(f"{path} is neither an ELF program nor a script that starts with #!")
        if first.endswith(b"\r\n"):
            raise CannotBuild(f"{path} has Windows line endings, so Linux cannot start it")
        if os.path.basename(os.path.dirname(path)) == "shims":
            raise CannotBuild(
                f"{path} is a shim of a version manager: give the program's own path "
                f"(as `pyenv which {os.path.basename(path)}` prints it)"
            )
        self.files.add_file(path)
        beside = os.path.dirname(os.path.realpath(path))
        needed = [] if words[0] in self.provided else [words[0]]
        by_name = _command_of_env(words[1:]) if os.path.basename(words[0]) == "env" else ""
        if by_name:
            needed.append(by_name)
        if second.startswith(LONG_SHEBANG):
            needed.append(_python_of_launcher(os.fsdecode(second)))
        for name in needed:
            try:
                interpreter = find_program(name, beside)
            except CannotBuild as error:
                raise CannotBuild(f"the interpreter of {path}: {error}") from None
            self.interpreters.append((name, beside, interpreter))
            self._add(interpreter, depth + 1)
            if name == by_name:
                self._put_on_path(interpreter)
            if NODE.fullmatch(os.path.basename(interpreter)):
                self._add_node_package(path)

    def _add_node_package(self, script: str) -> None:
        for directory in packages_of(script):
            self.files.add_tree(directory, self._loader)
        # Unlike dash, busybox's sh replaces itself with a script's command, and so would hide that
        # the command never gets SIGTERM.
        shell = os.path.realpath("/bin/sh")
        if is_npm(script) and self.provided and os.path.basename(shell) == "dash":
            self.files.add_program(shell)
            self.files.env["npm_config_script_shell"] = shell

    def _add_python(self, python: str) -> None:
        if python in self._pythons:
            return
        self._pythons.add(python)
        facts = _probe(python)
        loader = interpreter_of(python)
        stdlib = os.path.realpath(facts["stdlib"])

        def is_unneeded(path: str) -> bool:
            parent, name = os.path.split(path)
            is_optimized = name.endswith((".opt-1.pyc", ".opt-2.pyc"))
            return is_optimized or (parent == stdlib and bool(STDLIB_UNNEEDED.fullmatch(name)))

        self.files.add_tree(facts["stdlib"], loader, is_unneeded)
        self.files.consulted.update((facts["user_site"], f"{facts['prefix']}/pyvenv.cfg"))
        paths = list(filter(os.path.isabs, facts["path"]))
        choice = self._choose(paths, stdlib) if len(self._pythons) == 1 else None
        self._add_search_path(paths, loader, choice)
        for path in (*facts["authorities"], ZONEINFO):
            self.files.add_content(path)
        if facts["user_base"]:
            self.files.env["PYTHONUSERBASE"] = facts["user_base"]
        if os.path.exists(os.path.join(facts["prefix"], "pyvenv.cfg")):
            self._add_virtual_environment(facts["prefix"], loader, is_lean=bool(choice))
            self._put_on_path(python)
        elif prefix := _conda_prefix(os.path.realpath(python)):
            packages = _conda_packages(prefix)
            names = _used_conda_packages(prefix, packages, choice) if choice else packages
            self._add_packages(prefix, (packages[name] for name in names), loader)
            self._put_on_path(python)

    def _add_virtual_environment(self, prefix: str, loader: str, *, is_lean: bool) -> None:
        """Add what a virtual environment has beside its site-packages."""
        names = ["pyvenv.cfg"]
        if is_lean and self.uses:
            started = self.uses.words if self.uses.loads_by_name else ()
            names += (f"bin/{name}" for name in sorted({"python", "python3", *started}) if name)
        elif not self.packages:
            names += ("bin", "etc", "share", "lib64")
        for name in names:
            self.files.add_content(os.path.join(prefix, name), loader)

    def _choose(self, paths: list[str], stdlib: str) -> Choice | None:
        """Return the packages that the program uses, or None if its imports do not decide."""
        if self.uses is None:
            return None
        if self.uses.unseen and not self.packages:
            hint = "for a smaller image, name those that it needs with --package"
            self.notes.append(f"took all packages, because {self.uses.unseen}; {hint}")
            return None
        sites = [os.path.realpath(path) for path in paths if _is_site(path)]
        others = [
            p for p in paths if not _is_site(p) and not Path(p).resolve().is_relative_to(stdlib)
        ]
        choice = choose(self.uses, self.packages, list(dict.fromkeys(sites)), others)
        self.files.consulted.update(choice.consulted)
        if choice.left_out:
            self.notes.append(_left_out(choice.left_out))
        return choice

    def _add_search_path(self, paths: list[str], loader: str, choice: Choice | None) -> None:
        is_limited = self.packages and not choice
        selection = select(self.packages, paths) if is_limited else Selection()
        skipped = choice.skipped if choice else frozenset()
        for path in (*(p for p in paths if p not in skipped), *(choice.outside if choice else ())):
            if not os.path.isdir(path):
                self.files.add_content(path, loader)
            elif _is_site(path):
                real = os.path.realpath(path)
                unneeded = {*skipped, *(os.path.join(real, name) for name in selection.unneeded)}
                self.files.add_tree(path, loader, unneeded.__contains__)
            elif selection.has_editable:
                self.files.add_tree(path, loader, is_no_source)

    def _add_conda(self, prefix: str, program: str) -> None:
        packages = _conda_packages(prefix)
        own = os.path.relpath(os.path.realpath(program), prefix)
        names = [name for name, package in packages.items() if own in package.get("files", ())]
        needed = (packages[name] for name in _with_dependencies(names, packages))
        self._add_packages(prefix, needed, interpreter_of(program))

    def _add_packages(self, prefix: str, packages: Iterable[dict[str, Any]], loader: str) -> None:
        self.files.consulted.add(f"{prefix}/conda-meta")
        for package in packages:
            for name in package.get("files", ()):
                if not CONDA_UNNEEDED.fullmatch(name):
                    self.files.add_content(os.path.join(prefix, name), loader)


def _lacks_modules(interpreter: str) -> str:
    return (
        f"{interpreter.rstrip('0123456789.')} comes without the modules that it reads at run time: "
        "add their directories with --include"
    )


def _is_site(path: str) -> bool:
    return path.rstrip("/").endswith("-packages") and os.path.isdir(path)


def _left_out(names: Sequence[str]) -> str:
    more = len(names) - LEFT_OUT_SHOWN
    shown = ", ".join(names[:LEFT_OUT_SHOWN]) + (f" and {more} more" if more > 0 else "")
    return (
        f"left out the packages that the program does not seem to use: {shown}; "
        "add one with --package NAME, or all with --all-packages"
    )


def _java_home(program: Path) -> str:
    """Return the JDK or JRE that has this program in its `bin`, or ""."""
    home = program.parent.parent
    is_java = program.parent.name == "bin" and (home / "bin/java").is_file()
    return str(home) if is_java and any(any(home.glob(each)) for each in JAVA_LIBRARIES) else ""


def _command_of_env(words: list[str]) -> str:
    """Return the program that `env` starts with these arguments."""
    words = [word.removeprefix("-S") for word in words]
    return next((word for word in words if word and word[0] != "-" and "=" not in word), "")


def _python_of_launcher(line: str) -> str:
    """Return the interpreter in a line `'''exec' PYTHON "$0" "$@"`; if it is computed, only its
    name.
    """
    with contextlib.suppress(ValueError, IndexError):
        if os.path.isabs(path := shlex.split(line)[1]):
            return path
    return "python"


def _probe(python: str) -> dict[str, Any]:
    command = [python, "-E", "-B", "-c", PROBE]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    try:
        return dict(json.loads(done.stdout.splitlines()[-1]))
    except (IndexError, ValueError, TypeError):
        last = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise CannotBuild(f"{python} does not run as Python 3: {last}") from None


def _conda_prefix(path: str) -> str:
    """Return the conda environment that contains a file, or ""."""
    return next((str(each) for each in Path(path).parents if (each / "conda-meta").is_dir()), "")


def _dependencies(package: dict[str, Any]) -> set[str]:
    return {re.split(r"[\s<>=!~\[]", each)[0] for each in package.get("depends", ())}


def _with_dependencies(names: Iterable[str], packages: dict[str, dict[str, Any]]) -> list[str]:
    found = list(names)
    for name in found:  # the list grows to all dependencies
        found += sorted(_dependencies(packages[name]) & packages.keys() - {*found})
    return found


def _used_conda_packages(
    prefix: str, packages: dict[str, dict[str, Any]], choice: Choice
) -> list[str]:
    """Return the packages with chosen modules, and the programs and libraries that the user
    installed.
    """
    required = {name for package in packages.values() for name in _dependencies(package)}
    names = []
    for name, package in packages.items():
        found = (re.match(r".*?/site-packages/[^/]+", each) for each in package.get("files", ()))
        tops = {os.path.join(prefix, each[0]) for each in found if each}
        if tops & choice.taken if tops else name not in required:
            names.append(name)
    return _with_dependencies(names, packages)


def _conda_packages(prefix: str) -> dict[str, dict[str, Any]]:
    packages = {}
    for path in sorted(Path(prefix, "conda-meta").glob("*.json")):
        try:
            package = json.loads(path.read_bytes())
            packages[package["name"]] = package
        except (ValueError, KeyError, TypeError) as error:
            raise CannotBuild(f"{path} does not describe a conda package: {error!r}") from None
    return packages
