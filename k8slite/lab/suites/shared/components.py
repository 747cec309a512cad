"""Reads the kustomize component of `--fixes`, and applies it to a temporary cluster's objects.

It is applied without kustomize, which cannot reach what `--setup` has installed, and would need
the user's Secrets in a temporary file.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Any, Final

import attrs

from k8slite.api import meta
from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.api.patch import TestFailed, json_patch, merge_patch, strategic_merge_patch
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.documents import BadFile, parse_documents
from k8slite.grammar.fields import Invalid
from k8slite.lab.objects.client import kind_named

KUSTOMIZATION: Final = "kustomization.yaml"
HEAD: Final = {"apiVersion": "kustomize.config.k8s.io/v1alpha1", "kind": "Component"}
TARGET_FIELDS: Final = {"group", "kind", "name", "namespace"}
USE_OVERLAY: Final = "to test other changes, put them in a kustomization, and give that to -f"


@attrs.frozen
class Patch:
    """One entry of a component's `patches`."""

    path: str
    target: Mapping[str, str]
    """Without a `namespace`, it applies in that of `-n`."""
    body: Obj | list[Obj]
    """A strategic merge patch, a merge patch for a custom resource, or a JSON patch."""

    @property
    def title(self) -> str:
        name = meta.make_key(self.target.get("namespace", ""), self.target["name"])
        return f"{self.target['kind']} {name}"

    def applies_to(self, obj: Obj) -> bool:
        names = {"name": meta.name(obj), "namespace": meta.namespace(obj) or "default"}
        own = {"group": obj["apiVersion"].rpartition("/")[0], "kind": obj["kind"], **names}
        return self.target.items() <= own.items()

    @property
    def content(self) -> Obj | list[Obj]:
        """The body without the fields that only name its target."""
        if isinstance(self.body, list):
            return self.body
        content = {key: value for key, value in self.body.items() if key not in HEAD}
        fields = content.pop("metadata", {}).items()
        if metadata := {key: value for key, value in fields if key not in TARGET_FIELDS}:
            content["metadata"] = metadata
        return content

    def apply(self, obj: Obj) -> Obj:
        """Return the patched object. Raises ApiError and TestFailed."""
        if isinstance(self.body, list):
            return json_patch(obj, self.body)
        if kind := by_gvk(obj["apiVersion"], obj["kind"]):
            return strategic_merge_patch(kind, obj, self.content)
        return dict(merge_patch(obj, self.content))


@attrs.frozen
class Component:
    """A kustomize component that only adds objects and patches others, in this order."""

    resources: Sequence[str] = ()
    patches: Sequence[Patch] = ()
    files: Mapping[str, str] = attrs.field(factory=dict)
    """The text of each resource and patch, by its path."""
    directory: Path = Path()

    def patched(self, obj: Obj) -> Obj:
        """Apply the patches that target an object. Raises Invalid."""
        for patch in self.patches:
            try:
                obj = patch.apply(obj) if patch.applies_to(obj) else obj
            except (ApiError, TestFailed) as error:
                raise self.misfit(patch, f"does not fit the {patch.title}: {error}") from None
        return obj

    def unused_by(self, objects: Sequence[Obj]) -> list[Patch]:
        return [patch for patch in self.patches if not any(map(patch.applies_to, objects))]

    def misfit(self, patch: Patch, problem: str) -> Invalid:
        remedy = "run the tests without --fixes, to get patches for the present manifests"
        return Invalid(f"--fixes: {self.directory / patch.path} {problem}; {remedy}")

    async def send(self, patches: Sequence[Patch], namespace: str, client: Client) -> None:
        """Patch what `--setup` has installed in a temporary cluster. Raises Invalid."""
        for patch in patches:
            target = patch.target
            try:
                word = f"{target['kind']}.{target.get('group', '')}".rstrip(".")
                if (kind := await kind_named(client, word)) is None:
                    raise self.misfit(patch, f"is for the unknown kind {word}")
                way = "strategic" if by_gvk(kind.api_version, kind.kind) else "merge"
                way = "json" if isinstance(patch.body, list) else way
                where = target.get("namespace") or namespace or "default"
                await client.patch(kind, target["name"], where, patch.content, type=way)
            except REQUEST_ERRORS as error:
                raise self.misfit(patch, f"cannot be applied: {error}") from None


def read_component(directory: Path) -> Component:
    """Read a component that a suite wrote, and that the user may have edited. Raises Invalid."""
    texts: dict[str, str] = {}

    def load(name: Any) -> Any:
        parts = PurePosixPath(str(name)).parts
        if len(parts) != 1 or parts[0] in ("..", "/"):
            raise Invalid(f"--fixes: {name} is not a file in {directory}; {USE_OVERLAY}")
        path = directory / parts[0]
        try:
            texts[name] = path.read_text(encoding="utf-8")
            documents = parse_documents(texts[name], str(path), [], is_manifest=True)
        except OSError as error:
            hint = "give the `fixes` directory of an earlier --report"
            raise Invalid(f"--fixes: cannot read {path} ({error.strerror}): {hint}") from None
        except (BadFile, UnicodeDecodeError) as error:
            raise Invalid(f"--fixes: {path} is not valid YAML: {error}") from None
        if len(documents) != 1 or not isinstance(documents[0].data, dict | list):
            raise Invalid(f"--fixes: {path} must hold one object or one patch")
        if isinstance(documents[0].data, dict) and documents[0].data.get("kind") == "Secret":
            raise Invalid(f"--fixes: {path} is a Secret, which a report must not copy: use -f")
        return documents[0].data

    settings = load(KUSTOMIZATION)
    if not _is_supported(settings):
        form = "a Component with only `resources`, and `patches` that have a `path` and a `target`"
        raise Invalid(f"--fixes: {directory / KUSTOMIZATION} is not {form}; {USE_OVERLAY}")
    resources = settings.get("resources", [])
    for name in resources:
        load(name)
    patches = [Patch(p["path"], p["target"], load(p["path"])) for p in settings.get("patches", [])]
    del texts[KUSTOMIZATION]
    return Component(resources, patches, texts, directory)


def _is_supported(settings: Any) -> bool:
    match {"resources": [], "patches": [], **settings} if isinstance(settings, dict) else None:
        case {"kind": "Component", "resources": [*resources], "patches": [*patches], **rest}:
            are_names = all(isinstance(name, str) for name in resources)
            return rest.keys() <= HEAD.keys() and are_names and all(map(_is_patch, patches))
    return False


def _is_patch(entry: Any) -> bool:
    match entry:
        case {"path": str(), "target": {"kind": str(kind), "name": str()} as target, **rest}:
            are_texts = all(isinstance(value, str) for value in target.values())
            return not rest and kind != "Secret" and are_texts and target.keys() <= TARGET_FIELDS
    return False
