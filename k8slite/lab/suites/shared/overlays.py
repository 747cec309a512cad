"""Asks kustomize about the user's kustomization, through overlays in a temporary directory.

They only link to the user's files, which may hold Secrets.
"""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.api.meta import Obj
from k8slite.grammar.documents import BadFile, read_documents
from k8slite.lab.objects.manifests import KUSTOMIZATIONS, build
from k8slite.lab.suites.preflight.findings import Manifest
from k8slite.lab.suites.shared.components import KUSTOMIZATION
from k8slite.lab.suites.shared.definitions import Definition, Id

FORMER: Final = "k8slite-former-metadata"
PREVIOUS: Final = "internal.config.kubernetes.io/previous"
RENAMING: Final = ("namespace", "namePrefix", "nameSuffix")
"""Each of these keys adds one entry to an object's list of previous names."""
DIRECTORIES: Final = ("resources", "bases", "components")
FAILURES: Final = (OSError, ValueError, BadFile)


def definitions_of(manifests: Sequence[Manifest]) -> list[Definition]:
    """Look up what each object was called before its kustomization renamed it."""
    directories = dict.fromkeys(each.kustomization for each in manifests if each.kustomization)
    traced = {(path, each.key): each for path in directories for each in _traced(path)}
    found = []
    for manifest in manifests:
        written = Definition.of({**manifest.written, "metadata": manifest.own_metadata})
        known = manifest.kustomization and traced.get((manifest.kustomization, written.key))
        found.append(attrs.evolve(known or written, obj=manifest.written))
    return found


def _traced(kustomization: Path) -> list[Definition]:
    """Return nothing without kustomize, since only a plain list of files can be read then."""
    # kustomize removes its notes from the metadata at the end, but not from a copy.
    keep = json.dumps([{"op": "copy", "from": "/metadata", "path": f"/{FORMER}"}])
    patch = {"target": {"name": ".*"}, "patch": keep}
    try:
        built = _build({"resources": [kustomization.parent], "patches": [patch]})
        own = _settings(kustomization)
    except FAILURES:
        return []
    renamings = sum(bool(own.get(key)) for key in RENAMING)
    return [_definition(obj, renamings) for obj in built if FORMER in obj]


def _definition(obj: Obj, renamings: int) -> Definition:
    notes = obj.pop(FORMER).get("annotations", {})
    if f"{PREVIOUS}Names" not in notes:
        return Definition.of(obj)
    names = notes[f"{PREVIOUS}Names"].split(",")
    namespaces = notes[f"{PREVIOUS}Namespaces"].split(",")
    is_namespaced = bool(Id.of(obj).namespace)
    pairs = zip(namespaces, names, strict=True)
    ids = [Id(namespace if is_namespaced else "", name) for namespace, name in pairs]
    return Definition(obj, ids[0], ids[max(0, len(ids) - 1 - renamings)], ids[-1])


def needs_overlay(kustomization: Path, files: Mapping[str, str]) -> bool:
    """Whether a component works on top of a kustomization, but not if that lists it itself.

    A kustomization applies its own `patches` and `replicas` last, which can undo a fix.
    """
    directory = kustomization.parent
    try:
        on_top = _build({"resources": [directory]}, files)
        own = _settings(kustomization)
    except FAILURES:
        return False
    for key in own.keys() & DIRECTORIES:
        paths = ((name, directory / name) for name in own[key] or ())
        own[key] = [path if path.exists() else name for name, path in paths]  # or else a URL
    try:
        inside = {Definition.of(obj).key: obj for obj in _build(own, files, directory)}
    except FAILURES:
        return True
    # An added object gets the prefix once more, and so is not compared.
    return any(inside.get(Definition.of(obj).key, obj) != obj for obj in on_top)


def _settings(kustomization: Path) -> dict[str, Any]:
    documents = read_documents(kustomization)
    return dict(documents[0].data) if documents else {}


def _build(
    settings: Mapping[str, Any], component: Mapping[str, str] = {}, beside: Path | None = None
) -> list[Obj]:
    """Build these settings with a component, and with the files that are in `beside`."""
    with tempfile.TemporaryDirectory() as name:
        overlay = Path(name).resolve() / "overlay"
        overlay.mkdir()
        for path in beside.iterdir() if beside else ():
            if path.name not in KUSTOMIZATIONS:
                (overlay / path.name).symlink_to(path.absolute())
        if component:
            directory = overlay.with_name("component")
            directory.mkdir()
            for file, text in component.items():
                (directory / file).write_text(text, encoding="utf-8")
            settings = {**settings, "components": [*settings.get("components", ()), directory]}
        text = json.dumps(settings, default=lambda path: os.path.relpath(path.resolve(), overlay))
        (overlay / KUSTOMIZATION).write_text(text, encoding="utf-8")
        documents = build(overlay / KUSTOMIZATION, "--load-restrictor=LoadRestrictionsNone")
    return [document.data for document in documents]
