"""Reads the kustomize component of `--fixes`, and applies it to a temporary cluster's objects.

It is applied without kustomize, which cannot reach what `--setup` has installed, and would need
the user's Secrets in a temporary file.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Any, Final

import attrs

from k8slite.api import meta
from k8slite.api.kinds import PODS, Kind, by_gvk
from k8slite.api.meta import Obj
from k8slite.api.patch import TestFailed, json_patch, merge_patch, strategic_merge_patch
from k8slite.api.selectors import from_object
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.documents import BadFile, parse_documents
from k8slite.grammar.fields import Invalid
from k8slite.lab.objects.client import kind_named
from k8slite.lab.objects.states import why_not_ready
from k8slite.lab.suites.shared.definitions import (
    BY_ANNOTATION,
    NOT_SPARED,
    SPARED,
    Definition,
    Selector,
    first_choice,
    rehashed,
)
from k8slite.lab.suites.shared.waiting import Waiter
from k8slite.lab.workloads import NotReady

KUSTOMIZATION: Final = "kustomization.yaml"
HEAD: Final = {"apiVersion": "kustomize.config.k8s.io/v1alpha1", "kind": "Component"}
TARGET_FIELDS: Final = {"group", "kind", "name", "namespace"}
NOWHERE: Final = [{"select": {"kind": "None"}}]
"""The targets of a replacement that only makes kustomize look for its source."""
SPARED_PATH: Final = f"/metadata/annotations/{SPARED.replace('/', '~1')}"
HIDE: Final = [{"op": "add", "path": SPARED_PATH, "value": "true"}]
UNHIDE: Final = [{"op": "remove", "path": SPARED_PATH}]
USE_OVERLAY: Final = "to test other changes, put them in a kustomization, and give that to -f"


@attrs.frozen
class Patch:
    """One entry of a component's `patches`."""

    path: str
    target: Selector
    body: Obj | list[Obj]
    """A strategic merge patch, a merge patch for a custom resource, or a JSON patch."""

    @property
    def title(self) -> str:
        target = first_choice(self.target)
        return f"{target['kind']} {meta.make_key(target.get('namespace', ''), target['name'])}"

    @property
    def is_bookkeeping(self) -> bool:
        """Whether it only hides namesakes from another patch, or shows them again."""
        return self.body in (HIDE, UNHIDE)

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
            # Under kustomize, a JSON patch always finds annotations, and leaves no empty ones.
            metadata = {**obj["metadata"], "annotations": meta.annotations(obj)}
            patched = json_patch({**obj, "metadata": metadata}, self.body)
            if not meta.annotations(patched):
                patched.get("metadata", {}).pop("annotations", None)
            return patched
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
    configurations: Sequence[str] = ()
    """Files that tell kustomize which fields refer to an added object, in case it renames that."""

    def applied(
        self, definitions: Sequence[Definition], namespace: str = ""
    ) -> tuple[list[Definition], list[Patch]]:
        """Return the patched objects, and the patches that matched none. Raises Invalid.

        A patch without a namespace applies in `namespace`, which is that of `-n`.
        """
        found = list(definitions)
        unused = []
        for patch in self.patches:
            selected = [n for n, each in enumerate(found) if each.is_selected_by(patch.target)]
            if namespace and "namespace" not in patch.target:
                selected = [n for n in selected if meta.namespace(found[n].obj) in ("", namespace)]
            if not selected and not patch.is_bookkeeping:
                unused.append(patch)
            if len({found[n].key for n in selected}) > 1 and not patch.is_bookkeeping:
                names = " and ".join(meta.key(found[n].obj) for n in selected)
                raise self.misfit(patch, f"is for one object, but matches {names}")
            try:
                for n in selected:
                    found[n] = attrs.evolve(found[n], obj=patch.apply(found[n].obj))
            except (ApiError, TestFailed) as error:
                raise self.misfit(patch, f"does not fit the {patch.title}: {error}") from None
        return rehashed(found), unused

    def misfit(self, patch: Patch, problem: str) -> Invalid:
        remedy = "run the tests without --fixes, to get patches for the present manifests"
        return Invalid(f"--fixes: {self.directory / patch.path} {problem}; {remedy}")

    async def send(
        self, patches: Sequence[Patch], namespace: str, waiter: Waiter, client: Client
    ) -> None:
        """Patch what `--setup` has installed in a temporary cluster. Raises Invalid and NotReady.

        Workloads come last and are rolled out, so that a restarted operator reads its new settings.
        """
        for patch in sorted(patches, key=lambda patch: patch.target.get("group") == "apps"):
            target = first_choice(patch.target)
            where = target.get("namespace") or namespace or "default"
            try:
                word = f"{target['kind']}.{target.get('group', '')}".rstrip(".")
                if (kind := await kind_named(client, word)) is None:
                    raise self.misfit(patch, f"is for the unknown kind {word}")
                way = "strategic" if by_gvk(kind.api_version, kind.kind) else "merge"
                way = "json" if isinstance(patch.body, list) else way
                before = await client.get(kind, target["name"], where)
                pods = await _pods_of(before, client) if kind.group == "apps" else []
                after = await client.patch(kind, target["name"], where, patch.content, type=way)
            except REQUEST_ERRORS as error:
                raise self.misfit(patch, f"cannot be applied: {error}") from None
            if pods and _replaces_pods(before["spec"], after["spec"]):
                attempt = partial(_require_rollout, kind, after, set(map(meta.uid, pods)), client)
                is_own = partial(_selects, after)
                await waiter.until(attempt, client, is_own, subject=f"the patched {patch.title}")


def _replaces_pods(before: Obj, after: Obj) -> bool:
    is_automatic = after.get("updateStrategy", {}).get("type") != "OnDelete"
    return is_automatic and before.get("template") != after.get("template")


def _selects(workload: Obj, pod: Obj) -> bool:
    is_near = meta.namespace(pod) == meta.namespace(workload)
    return is_near and from_object(workload["spec"]["selector"]).matches(meta.labels(pod))


async def _pods_of(workload: Obj, client: Client) -> list[Obj]:
    pods = (await client.list(PODS, meta.namespace(workload))).items
    own = (pod for pod in pods if meta.controller_of(pod) and _selects(workload, pod))
    return [pod for pod in own if pod["status"].get("phase") not in ("Succeeded", "Failed")]


async def _require_rollout(kind: Kind, workload: Obj, old: set[str], client: Client) -> None:
    """Raise NotReady until the new pods are ready, and those with the UIDs `old` have ended."""
    present = await client.get(kind, meta.name(workload), meta.namespace(workload))
    if problem := why_not_ready({"apiVersion": kind.api_version, "kind": kind.kind, **present}):
        raise NotReady(problem)
    for pod in await _pods_of(workload, client):
        if meta.uid(pod) in old:
            raise NotReady(f"its old pod {meta.name(pod)} is still running")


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
    configurations = settings.get("configurations", [])
    for name in (*resources, *configurations):
        load(name)
    patches = [Patch(p["path"], p["target"], load(p["path"])) for p in settings.get("patches", [])]
    del texts[KUSTOMIZATION]
    return Component(resources, patches, texts, directory, configurations)


def _is_supported(settings: Any) -> bool:
    lists: Obj = {"resources": [], "configurations": [], "patches": [], "replacements": []}
    match {**lists, **settings} if isinstance(settings, dict) else None:
        case {
            "kind": "Component",
            "resources": [*resources],
            "configurations": [*configurations],
            "patches": [*patches],
            "replacements": [*guards],
            **rest,
        } if rest.keys() <= HEAD.keys():
            are_names = all(isinstance(name, str) for name in (*resources, *configurations))
            return are_names and all(map(_is_patch, patches)) and all(map(_is_guard, guards))
    return False


def _is_patch(entry: Any) -> bool:
    match entry:
        case {"path": str(), "target": {"kind": str(kind), "name": str()} as target, **rest}:
            is_ours = target.get(BY_ANNOTATION) in (SPARED, NOT_SPARED)
            fields = target.keys() - ({BY_ANNOTATION} if is_ours else set())
            are_patterns = all(map(_is_pattern, target.values()))
            return not rest and kind != "Secret" and are_patterns and fields <= TARGET_FIELDS
    return False


def _is_pattern(value: Any) -> bool:
    try:
        return bool(re.compile(value))
    except (TypeError, re.error):
        return False


def _is_guard(entry: Any) -> bool:
    return isinstance(entry, dict) and entry.get("targets") == NOWHERE
