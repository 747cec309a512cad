"""Reads manifests from any of the forms that the test API accepts."""

from __future__ import annotations

import os
import subprocess
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias

from k8slite.api.encoding import yaml_codec
from k8slite.api.meta import Obj
from k8slite.lab.clusters.base.programs import find_program
from k8slite.text_files import read_config

__all__ = ["Manifests", "read_manifests"]

Manifests: TypeAlias = "str | os.PathLike[str] | Mapping[str, Any] | Iterable[Manifests]"
"""A file, a directory (of files, or with a kustomization), YAML text, an object, or a list."""

SUFFIXES: Final = (".yaml", ".yml", ".json")
KUSTOMIZATIONS: Final = ("kustomization.yaml", "kustomization.yml", "Kustomization")
PLAIN_KEYS: Final = {"apiVersion", "kind", "resources", "configurations"}
"""A kustomization with only these keys changes no object."""
BUILD_SECONDS: Final = 120.0


def read_manifests(source: Manifests) -> list[Obj]:
    """The objects in their order. Raises OSError, and ValueError with the place of a mistake."""
    if isinstance(source, Mapping):
        return list(_objects(dict(source), "the object"))
    if isinstance(source, str) and ("\n" in source or source.lstrip().startswith("{")):
        return _parse(source, "the manifest")
    if not isinstance(source, (str, os.PathLike)):
        return [obj for each in source for obj in read_manifests(each)]
    path = Path(source)
    if path.name in KUSTOMIZATIONS and path.is_file():
        return _build(path)
    if path.is_dir():
        for name in KUSTOMIZATIONS:
            if (path / name).is_file():
                return _build(path / name)
        files = [each for each in sorted(path.iterdir()) if each.suffix in SUFFIXES]
        if not files:
            raise ValueError(f"{path}: the directory has no {', '.join(SUFFIXES)} files")
        return read_manifests(files)
    try:
        text = read_config(path)
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
    return _parse(text, str(path))


def _build(kustomization: Path) -> list[Obj]:
    """The objects that kustomize or kubectl makes of a kustomization."""
    directory = kustomization.parent
    for name, verb in (("kustomize", "build"), ("kubectl", "kustomize")):
        if program := find_program(name):
            command = [program, verb, os.path.abspath(directory)]
            try:
                done = subprocess.run(command, capture_output=True, timeout=BUILD_SECONDS)
            except subprocess.TimeoutExpired:
                raise ValueError(f"{directory}: `{name} {verb}` does not end") from None
            if done.returncode:
                words = done.stderr.decode(errors="replace").splitlines()
                reason = " ".join(line for line in words if not line.startswith("# Warning"))
                raise ValueError(f"{directory}: `{name} {verb}` fails: {reason}")
            return _parse(done.stdout.decode(errors="replace"), f"{directory}, as built")
    return _listed(kustomization)


def _listed(kustomization: Path) -> list[Obj]:
    """The objects of a kustomization that only lists files. Raises ValueError for any other."""
    try:
        settings = yaml_codec.load(read_config(kustomization))
        files = [kustomization.parent / each for each in settings["resources"]]
        is_plain = settings.keys() <= PLAIN_KEYS
    except (ValueError, TypeError, KeyError):
        is_plain, files = False, []
    if is_plain and all(each.is_file() and each.name not in KUSTOMIZATIONS for each in files):
        return read_manifests(files)
    raise ValueError(f"{kustomization} needs kustomize or kubectl: pip install 'k8slite[kubectl]'")


def _parse(text: str, where: str) -> list[Obj]:
    try:
        documents = yaml_codec.load_all(textwrap.dedent(text))
    except ValueError as error:
        words = " ".join(str(error).replace('in "<unicode string>",', "in").split())
        raise ValueError(f"{where}: {words}") from None
    return [
        obj
        for number, document in enumerate(documents, 1)
        for obj in _objects(document, f"{where}, document {number}")
    ]


def _objects(document: Any, where: str) -> Iterator[Obj]:
    """The object, or the items of a List."""
    if not isinstance(document, dict):
        raise ValueError(f"{where}: expected a mapping with apiVersion, kind and metadata")
    if str(document.get("kind")).endswith("List") and isinstance(document.get("items"), list):
        for number, item in enumerate(document["items"], 1):
            yield from _objects(item, f"{where}, item {number}")
        return
    for field in ("apiVersion", "kind"):
        if not document.get(field) or not isinstance(document[field], str):
            raise ValueError(f"{where}: {field} is missing")
    metadata = document.get("metadata")
    if not isinstance(metadata, dict) or not (metadata.get("name") or metadata.get("generateName")):
        raise ValueError(f"{where}: metadata.name is missing")
    # Kubebuilder's samples have a spec with only a comment, which server-side apply would refuse.
    yield {key: value for key, value in document.items() if (key, value) != ("spec", None)}
