"""Validates the manifests of `-f`, and collects the mistakes of all files."""

from __future__ import annotations

import contextlib
import os
import re
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import attrs
import orjson
from humanize import naturalsize

from k8slite.api import meta, schema
from k8slite.api.defaults import apply_defaults
from k8slite.api.encoding import codec
from k8slite.api.kinds import KINDS, by_gvk
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.api.strategies import prepare_for_create
from k8slite.api.validation import validate_create
from k8slite.grammar.documents import BadFile, Document
from k8slite.grammar.fields import Invalid
from k8slite.kubelet.images import offline
from k8slite.lab.objects.manifests import (
    RECURSIVE,
    ManifestFile,
    UnrenderedChart,
    flatten,
    read_files,
    read_stream,
)
from k8slite.lab.scenario.files import chart_argument, resolve_shipped, why_unusable
from k8slite.lab.scenario.manifests import (
    checked_object,
    in_namespace,
    unknown_fields,
    written_title,
)
from k8slite.lab.suites.preflight.findings import Manifest, Obstacle
from k8slite.lab.suites.preflight.generators import copy_with_empty_inputs, mirrored
from k8slite.lab.suites.preflight.salvage import fragments_of

STDIN: Final = "-"
DOWNLOAD_SECONDS: Final = 30.0
PLACEHOLDER: Final = re.compile(r"\$\{?[A-Za-z_]|\{\{")
RENDER: Final = "fill in the placeholders, for example with envsubst, and pipe the result to -f -"
ANY_POD: Final = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "any"}}
ANY_UID: Final = "00000000-0000-0000-0000-000000000000"
SLOW_FILE_BYTES: Final = 1_000_000


@attrs.define
class Source:
    """What one `-f` names."""

    name: str
    namespace: str = ""
    is_recursive: bool = False
    manifests: list[Manifest] = attrs.Factory(list)
    obstacles: list[Obstacle] = attrs.Factory(list)
    rejected: list[Any] = attrs.Factory(list)
    """The documents with mistakes, whose objects must not be reported as missing too."""
    fragments: list[Manifest] = attrs.Factory(list)
    """The valid parts of rejected workloads. The `spec` of each is a pod spec."""
    warnings: list[str] = attrs.Factory(list)
    needs_copy: bool = False
    """Whether it is a pipe, a URL or patched, so that a scenario could not read it again."""
    report: Callable[[str], object] = attrs.field(default=lambda text: None, kw_only=True)
    """Shows the progress through files that take a while to read."""

    def read(self) -> Source:
        if self.name == STDIN and (sys.stdin is None or sys.stdin.isatty()):
            self._refuse("-f - reads standard input", "pipe the manifests into the command")
        elif self.name == STDIN:
            self.needs_copy = True
            self._add_file(read_stream(sys.stdin.buffer, "<stdin>"))
        elif re.match("https?://", self.name):
            self._download()
        else:
            self._read_path()
        if not (self.manifests or self.obstacles):
            self._report_empty()
        return self

    def _download(self) -> None:
        import http.client  # slow to import
        import urllib.error
        import urllib.request

        self.needs_copy = True
        remedy = "download the file, and pass its path"
        try:
            if offline.is_offline() and not offline.is_loopback(urlsplit(self.name).hostname or ""):
                self._refuse(f"{self.name} is not downloaded, as {offline.VARIABLE} is set", remedy)
                return
            with urllib.request.urlopen(self.name, timeout=DOWNLOAD_SECONDS) as response:
                self._add_file(read_stream(response, self.name))
        except (OSError, ValueError, http.client.HTTPException) as error:
            if isinstance(error, urllib.error.HTTPError):
                error.close()
            self._refuse(f"{self.name} cannot be downloaded: {error}", remedy)

    def change(self, objects: Iterable[Obj]) -> None:
        """Replace each object by its edited copy, and validate that."""
        manifests = self.manifests
        self.manifests = []
        for manifest, edited in zip(manifests, objects, strict=True):
            if edited == manifest.written:
                self.manifests.append(manifest)
            else:
                self.needs_copy = True
                self._add(edited, partial(_patched_place, manifest.place), manifest.kustomization)

    def _report_empty(self) -> None:
        if self.name == STDIN:
            self._refuse("standard input has no manifest", "check the command before the pipe")
        elif os.path.isfile(self.name) and not self.needs_copy:  # as for a disabled template
            self.warnings.append(f"there is no manifest in {self.name}")
        else:
            nested = () if self.needs_copy else read_files(Path(), self.name, recursive=True)
            is_nested = any(file.documents or file.error for file in nested)
            remedy = "add -R to read its subdirectories" if is_nested else ""
            self._refuse(f"there is no manifest in {self.name}", remedy)

    def _refuse(self, problem: str, remedy: str = "") -> None:
        self.obstacles.append(Obstacle("", problem, remedy))
        self.rejected.append(None)

    def _read_path(self) -> None:
        try:
            name = resolve_shipped(self.name)
        except Invalid as error:
            self._refuse(error.message)
            return
        for file in read_files(Path(), name, recursive=self.is_recursive):
            is_pipe = not (os.path.isfile(file.name) or os.path.isdir(file.name))
            self.needs_copy |= is_pipe or file.name.startswith("/dev/")
            self._add_file(file)

    def _add_file(self, file: ManifestFile) -> None:
        self.warnings += file.warnings
        if file.size >= SLOW_FILE_BYTES:
            self.report(f"read {file.name} ({naturalsize(file.size)})")
        problem = why_unusable(file, self.name)
        if isinstance(file.error, UnrenderedChart):
            command = f"helm template app {chart_argument(file, Path())}"
            self._refuse(problem, f"pipe `{command}` to -f -")
        elif problem and not (file.is_built and self._include_with_empty_inputs(file.name)):
            self._refuse(problem, RENDER if file.is_template else "")
        for document in file.documents:
            for path, data in flatten(document.data):
                self._add(data, partial(_place, file, document, *path), file.kustomization)

    def _include_with_empty_inputs(self, name: str) -> bool:
        """Report a kustomization's missing inputs, and return whether it builds with empty ones."""
        directory = Path(name) if os.path.isdir(name) else Path(name).parent
        with contextlib.suppress(OSError, BadFile, Invalid), tempfile.TemporaryDirectory() as root:
            if missing := list(copy_with_empty_inputs(directory, Path(root))):
                self.obstacles += missing
                (copy,) = read_files(mirrored(directory, Path(root)), ".")
                if copy.documents:
                    self._add_file(attrs.evolve(copy, name=name))
                    return True
        return False

    def rejected_keys(self, *kinds: str) -> Iterator[str]:
        """Yield NAMESPACE/NAME for each invalid object of these kinds."""
        for data in self.rejected:
            if written_title(data) and data["kind"] in kinds:
                yield f"{self.namespace or meta.namespace(data) or 'default'}/{meta.name(data)}"

    def _add(self, data: Any, place: Callable[..., str], kustomization: Path | None = None) -> None:
        try:
            written = in_namespace(checked_object(data), self.namespace)
        except Invalid as error:
            self.obstacles.append(_obstacle(data, error, place))
            self.rejected.append(data)
            self._add_as_meant(data, place, error)
        else:
            if manifest := self._validate(written, place):
                origin = {"own_metadata": data["metadata"], "kustomization": kustomization}
                self.manifests.append(attrs.evolve(manifest, **origin))

    def _validate(
        self, written: Obj, place: Callable[..., str], *, is_misspelt: bool = False
    ) -> Manifest | None:
        try:
            obj = _as_stored(written)
            mistakes = list(_mistakes_in(obj))
        except ApiError as error:
            mistakes = [("", error.message)]
        for field, text in mistakes:
            if is_misspelt and field:  # a misspelt field would be reported again as missing
                continue
            path = (int(key) if key.isdigit() else key for key in re.findall(r"\w+", field))
            problem = f"{written['kind']} {meta.shown_name(written)}: {text}"
            remedy = RENDER if PLACEHOLDER.search(text) else _remedy_for(written)
            self.obstacles.append(Obstacle(place(*path), problem, remedy))
        if mistakes:
            self.rejected.append(written)
            self._salvage(written, place())
            return None
        return Manifest(written, obj, place(), written["metadata"])

    def _add_as_meant(self, data: Any, place: Callable[..., str], reported: Invalid) -> None:
        """Look past an old apiVersion or a misspelt field, for further mistakes and needs."""
        if not written_title(data):
            return
        kind = by_gvk(str(data.get("apiVersion")), data["kind"])
        kind = kind or next((known for known in KINDS if known.kind == data["kind"]), None)
        if kind is None:
            return
        unknown = list(unknown_fields(schema.type_of(kind), data))
        further = [error for error in unknown if error.path != reported.path]
        self.obstacles += [_obstacle(data, error, place) for error in further]
        meant = {**data, "apiVersion": kind.api_version}
        written = in_namespace(meant, meta.namespace(meant) or self.namespace)
        if manifest := self._validate(written, place, is_misspelt=further != unknown):
            self.manifests.append(manifest)

    def _salvage(self, written: Obj, place: str) -> None:
        metadata = {
            "name": meta.shown_name(written),
            "namespace": meta.namespace(written) or "default",
        }
        for spec in fragments_of(written):
            with contextlib.suppress(ApiError):
                pod = _as_stored({**ANY_POD, "spec": spec})
                if not any(_mistakes_in(pod)):
                    obj = {**written, "metadata": metadata, "spec": pod["spec"]}
                    self.fragments.append(Manifest(written, obj, place))


def split_names(values: Iterable[str]) -> list[str]:
    """Split the comma-separated values of `-f`, except for paths that contain a comma."""
    names: list[str] = []
    for value in values:
        is_path = os.path.exists(os.path.expanduser(value).removesuffix(RECURSIVE))
        names += [value] if is_path else filter(None, value.split(","))
    return list(dict.fromkeys(names))


def _place(file: ManifestFile, document: Document, *path: str | int) -> str:
    return file.name if file.is_built else f"{file.name}:{document.line_of(path)}"


def _patched_place(place: str, *_: str | int) -> str:
    return f"{place}, with --fixes"


def _obstacle(data: Any, error: Invalid, place: Callable[..., str]) -> Obstacle:
    problem = ": ".join(filter(None, [written_title(data), str(error)]))
    return Obstacle(place(*error.path), problem, _remedy_for(data))


def _remedy_for(data: Any) -> str:
    if isinstance(data, dict) and data.get("kind") == "Ingress":
        return "leave out the Ingress, which the test does not use, or correct this field"
    return "correct this field"


def _as_stored(written: Obj) -> Obj:
    """Decode an object and fill in its defaults, as the API server does. Raises ApiError."""
    kind = by_gvk(written["apiVersion"], written["kind"])
    if kind is None:
        obj = {**written, "metadata": dict(written["metadata"])}
    else:
        obj = codec.decode(orjson.dumps(written, str), codec.JSON, kind).obj
    metadata = obj["metadata"]
    metadata["name"] = metadata.get("name") or f"{metadata['generateName']}xxxxx"
    metadata["uid"] = ANY_UID
    namespace = metadata.pop("namespace", "") or "default"
    if kind is None or kind.namespaced:
        metadata["namespace"] = namespace
    if kind is not None:
        apply_defaults(kind, obj)
        if kind.kind == "Pod":  # admission does this before validation
            obj["spec"].setdefault("serviceAccountName", "default")
        prepare_for_create(kind, obj)
    return obj


def _mistakes_in(obj: Obj) -> Iterator[tuple[str, str]]:
    """Yield each invalid field with its message. Compiling a CRD's rules would take too long."""
    kind = by_gvk(obj["apiVersion"], obj["kind"])
    if kind is not None and kind.kind != "CustomResourceDefinition":
        yield from ((error.field, error.message()) for error in validate_create(kind, obj))
