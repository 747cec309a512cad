"""Reads manifests in all forms in which a test may have them."""

from __future__ import annotations

import os
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias

from k8slite.api.encoding import yaml_codec
from k8slite.api.meta import Obj
from k8slite.text_files import read_config

__all__ = ["Manifests", "read_manifests"]

Manifests: TypeAlias = "str | os.PathLike[str] | Mapping[str, Any] | Iterable[Manifests]"
"""A file, a directory of files, YAML text, an object, or a list of any of these."""

SUFFIXES: Final = (".yaml", ".yml", ".json")


def read_manifests(source: Manifests) -> list[Obj]:
    """The objects in their order. Raises OSError, and ValueError with the place of a mistake."""
    if isinstance(source, Mapping):
        return list(_objects(dict(source), "the object"))
    if isinstance(source, str) and ("\n" in source or source.lstrip().startswith("{")):
        return _parse(source, "the manifest")
    if not isinstance(source, (str, os.PathLike)):
        return [obj for each in source for obj in read_manifests(each)]
    path = Path(source)
    if path.is_dir():
        files = [each for each in sorted(path.iterdir()) if each.suffix in SUFFIXES]
        if not files:
            raise ValueError(f"{path}: the directory has no {', '.join(SUFFIXES)} files")
        return read_manifests([each for each in files if each.stem != "kustomization"])
    try:
        text = read_config(path)
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
    return _parse(text, str(path))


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
    yield document
