"""Looks past the missing inputs of kustomize generators, such as a .env file that Git ignores."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from k8slite.grammar.documents import read_documents
from k8slite.lab.objects.manifests import KUSTOMIZATIONS
from k8slite.lab.suites.preflight.findings import Obstacle

GENERATORS: Final = {"secretGenerator": "Secret", "configMapGenerator": "ConfigMap"}
ENV_REMEDY: Final = "create it with a line KEY=VALUE for each key that the pods need"
REMEDIES: Final = {"envs": ENV_REMEDY, "env": ENV_REMEDY, "files": "create it"}


def mirrored(path: Path, root: Path) -> Path:
    """Return the place of a copy. Keeping the whole path keeps references like ../base valid."""
    return root / os.path.abspath(path).lstrip("/")


def copy_with_empty_inputs(directory: Path, root: Path) -> Iterator[Obstacle]:
    """Copy a kustomization and what it names to `root`, and yield each input that was missing.

    Raises OSError and BadFile.
    """
    file = next(filter(os.path.isfile, (directory / name for name in KUSTOMIZATIONS)), None)
    if file is None or mirrored(file, root).exists():
        return
    shutil.copyfile(file, _empty_copy(file, root))
    for document in read_documents(file):
        for path in _paths(document.data, directory):
            if not os.path.isfile(path):
                yield from copy_with_empty_inputs(path, root)
            # Kustomize reads no file outside the directory, so such a path is only a value.
            elif mirrored(path, root).is_relative_to(mirrored(directory, root)):
                shutil.copyfile(path, _empty_copy(path, root))
        for path, title, remedy in _inputs(document.data, directory):
            if not os.path.exists(path):
                _empty_copy(path, root)
                problem = f"{path} is missing, and is needed to generate {title}"
                yield Obstacle(str(file), problem, remedy)


def _empty_copy(path: Path, root: Path) -> Path:
    copy = mirrored(path, root)
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.touch()
    return copy


def _inputs(kustomization: Any, directory: Path) -> Iterator[tuple[Path, str, str]]:
    """Yield each file that a generator reads, the generated object, and how to provide the file."""
    for section, kind in GENERATORS.items():
        generators = kustomization.get(section) if isinstance(kustomization, dict) else None
        for generator in generators if isinstance(generators, list) else ():
            for field, remedy in REMEDIES.items() if isinstance(generator, dict) else ():
                for path in _paths(generator.get(field), directory):
                    yield path, f"{kind} {generator.get('name')}", remedy


def _paths(value: Any, directory: Path) -> Iterator[Path]:
    """Read every string as [KEY=]PATH, because many fields of a kustomization can name a file."""
    if isinstance(value, str) and value.isprintable():
        yield Path(os.path.normpath(directory / value.rpartition("=")[2]))
    elif isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from _paths(inner, directory)
