"""The recipe for an image of a Python program: its source in /app, and its environment."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path
from typing import Final

import attrs

from k8slite.kubelet.images.build import Recipe
from k8slite.kubelet.images.host_files import CannotBuild, walk
from k8slite.kubelet.images.programs import find_program, is_no_source
from k8slite.kubelet.images.python_uses import Uses, imports_in, uses_of_settings, uses_of_source

APP: Final = "/app"
MAIN_FILES: Final = ("__main__.py", "main.py", "app.py")
SOURCES: Final = (".py", ".pyw", ".ipynb", ".wsgi")
COMPILED: Final = (".pyc", ".pyz", ".so")
SETTINGS: Final = ("", ".cfg", ".conf", ".ini", ".json", ".sh", ".toml", ".yaml", ".yml")
SETTINGS_BYTES_MAX: Final = 1 << 20


def find_python(given: str, source: Path | None) -> str:
    """Return the interpreter to use. Raises CannotBuild.

    `given` is an interpreter or an environment's directory. Without it: the active environment, or
    one beside the source, or `python3` on PATH.
    """
    if not given:
        home = Path() if source is None else source if source.is_dir() else source.parent
        local = [str(home / name) for name in (".venv", "venv")]
        # conda activates its base environment in every shell, so a project's own comes first.
        places = (os.environ.get("VIRTUAL_ENV"), *local, os.environ.get("CONDA_PREFIX"))
        given = next(
            (each for each in places if each and os.path.lexists(f"{each}/bin/python")), ""
        )
    if os.path.isdir(given):
        given = os.path.join(given, "bin/python")
    python = find_program(given or "python3")
    # The shims of pyenv and the like only start the real interpreter.
    command = [python, "-I", "-c", "import os, sys; os.write(1, os.fsencode(sys.executable))"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    real = os.fsdecode(done.stdout)
    if not os.path.isabs(real) or shutil.which(real) is None:
        raise CannotBuild(f"{python} is not a working Python interpreter")
    return real


def python_recipe(
    settings: Recipe,
    python: str,
    source: Path | None,
    module: str = "",
    *,
    all_packages: bool = False,
) -> Recipe:
    """Complete `settings` with a program: a script, or a directory, or an installed module.

    The image gets the packages that the program uses, or `all_packages`. Raises CannotBuild or
    OSError.
    """
    script = None
    if source is None:
        files = {}
    elif source.is_dir():
        files = _files_below(source, source)
    else:
        files = _script_with_imports(script := source.resolve())
    if settings.entrypoint:
        entrypoint = settings.entrypoint
    elif module or source is None:
        entrypoint = (python, "-m", module)
    elif source.is_dir():
        main = next((name for name in MAIN_FILES if name in files), "")
        if not main:
            raise CannotBuild(
                f"{source} has none of {', '.join(MAIN_FILES)}: "
                "say what to run with --module or --entrypoint"
            )
        entrypoint = (python, f"{APP}/{main}")
    else:
        entrypoint = (python, f"{APP}/{source.resolve().name}")
    return attrs.evolve(
        settings,
        programs=(python, *settings.programs),
        files=tuple((path, f"{APP}/{name}") for name, path in sorted(files.items())),
        entrypoint=entrypoint,
        uses=None if all_packages else _uses(settings, python, files, script, module),
        # Without a terminal, Python would hold back its output from `kubectl logs`.
        env=("PYTHONUNBUFFERED=1", *([f"PYTHONPATH={APP}"] if files else []), *settings.env),
        workdir=settings.workdir or (APP if files else ""),
    )


def _uses(
    settings: Recipe, python: str, files: dict[str, Path], script: Path | None, module: str
) -> Uses:
    """Return what the source, the included files, the commands and the variables of an
    image use.
    """
    command = [*settings.entrypoint, *settings.command, *settings.programs]
    uses = Uses(frozenset([module.partition(".")[0]]) - {""})
    uses |= uses_of_settings(" ".join(command), is_command=bool(command))
    uses |= uses_of_settings(" ".join(each.partition("=")[2] for each in settings.env))
    if not files and not module and not _starts_a_package(settings.entrypoint, python):
        uses |= Uses(unseen="the image has no source that shows what will run")
    included: dict[str, Path] = {}
    for top in map(Path, settings.includes):
        included |= _files_below(top, top.parent) if top.is_dir() else {top.name: top}
    for name, path in (*files.items(), *included.items()):
        if name in files and name.endswith(COMPILED):
            uses |= Uses(unseen=f"the imports of {name} cannot be read")
        elif not path.is_file():
            continue
        elif name.endswith(SOURCES) or path == script or _has_python_shebang(path):
            uses |= uses_of_source(_text_of(path), name)
        elif path.suffix in SETTINGS and path.stat().st_size < SETTINGS_BYTES_MAX:
            text = _text_of(path)
            uses |= uses_of_settings(text, is_command=text.startswith("#!"))
    return uses


def _starts_a_package(entrypoint: tuple[str, ...], python: str) -> bool:
    """Return whether a command runs a module, or a script that the environment has installed."""
    name = os.path.basename(entrypoint[0]) if entrypoint else "python"
    is_script = os.path.isfile(os.path.join(os.path.dirname(python), name))
    is_general = name.startswith(("python", "pypy", "ipython", "jupyter")) or name.endswith("sh")
    return "-m" in entrypoint or (is_script and not is_general)


def _has_python_shebang(path: Path) -> bool:
    with path.open("rb") as file:
        first = file.readline(256)
    return first.startswith(b"#!") and b"python" in first


def _text_of(path: Path) -> str:
    return path.read_text(encoding="utf-8-sig", errors="replace")


def _files_below(directory: Path, top: Path, above: tuple[Path, ...] = ()) -> dict[str, Path]:
    """Return the source files in a directory, by their paths relative to `top`.

    Links are followed.
    """
    files, above = {}, (*above, directory.resolve())
    for path in map(Path, walk(str(directory), is_no_source)):
        if path.is_file():
            files[str(path.relative_to(top))] = path
        elif path.is_symlink() and path.is_dir():
            target = path.resolve()
            if not any(each.is_relative_to(target) for each in (*above, path.parent.resolve())):
                files |= _files_below(path, top, above)
    return files


def _script_with_imports(script: Path) -> dict[str, Path]:
    """Return a script, and the modules and packages beside it that it imports, directly or not."""
    home = script.parent
    files, unread = {script.name: script}, [script]
    while unread:
        for name in sorted(imports_in(_text_of(unread.pop()))):
            found = _files_below(home / name, home) if (home / name).is_dir() else {}
            if (home / f"{name}.py").is_file():
                found = {f"{name}.py": home / f"{name}.py"}
            modules = [key for key in found if key.endswith(".py")]
            if modules:
                unread += [found[key] for key in modules if key not in files]
                files |= found
    return files
