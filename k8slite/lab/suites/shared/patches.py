"""Turns the changes of fixes into the files of a kustomize component. Pure.

A patch is a strategic merge patch, or a merge patch for a custom resource. What those cannot say
without repeating other fields, which may hold passwords, goes into a JSON patch.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import count
from typing import Any, Final

import attrs
import yaml

from k8slite.api.meta import Obj
from k8slite.lab.journal.fixes import (
    AddItems,
    AddObject,
    MakeSidecar,
    ObjectChange,
    SetField,
    Target,
)
from k8slite.lab.suites.shared.components import HEAD, KUSTOMIZATION, Component, Patch

POD_SPEC: Final = ("spec", "template", "spec")
HEADER: Final = """\
# To use these fixes, add this directory to `components` in a kustomization.
# Review them first: a test cannot tell, for example, whether a workload may safely run twice.
"""


def combined(changes: Iterable[ObjectChange]) -> list[ObjectChange]:
    """Reduce the changes of several tests to one for each field."""
    found: dict[Any, ObjectChange] = {}
    for change in changes:
        key: Any = repr(change)
        if isinstance(change, SetField):
            key = change.target, change.container, change.path
        elif isinstance(change, AddObject):
            key = change.target
        earlier = found.setdefault(key, change)
        if isinstance(earlier, SetField) and isinstance(change, SetField):
            found[key] = attrs.evolve(earlier, new=_covering(earlier.new, change.new))
    return list(found.values())


def _covering(first: Any, second: Any) -> Any:
    """Return a value that serves both fixes, such as the longer sleep, or else the first."""
    if isinstance(first, int) and isinstance(second, int):
        return max(first, second)
    if isinstance(first, list) and isinstance(second, list):
        return [*first, *(item for item in second if item not in first)]
    return first


def manifest_of(target: Target, manifests: Sequence[Obj]) -> Obj | None:
    """Find the last definition of an object."""
    patch = Patch("", _selector(target, ""), {})
    return next(filter(patch.applies_to, reversed(manifests)), None)


def extended(
    earlier: Component, changes: Sequence[ObjectChange], manifests: Sequence[Obj], namespace: str
) -> Component:
    """Add changes to the component that the tests ran with. `namespace` is that of `-n`."""
    files = dict(earlier.files)
    resources = list(earlier.resources)
    patches = list(earlier.patches)
    for target in dict.fromkeys(change.target for change in changes):
        own = [change for change in changes if change.target == target]
        for added in (change for change in own if isinstance(change, AddObject)):
            resources.append(_free_name(target, files))
            files[resources[-1]] = _yaml({**_head(target), **added.fields})
        for body in _bodies(own, manifest_of(target, manifests), _head(target)):
            patch = Patch(_free_name(target, files), _selector(target, namespace), body)
            # If something reverted a patch, applying it twice would not help.
            if all((other.target, other.body) != (patch.target, body) for other in patches):
                patches.append(patch)
                files[patch.path] = _yaml(body)
    return Component(resources, patches, files)


def files_of(component: Component) -> dict[str, str]:
    """Return the text of all files, by name. An empty component has none."""
    patches = [{"path": patch.path, "target": dict(patch.target)} for patch in component.patches]
    lists = {"resources": list(component.resources), "patches": patches}
    settings = {**HEAD, **{key: value for key, value in lists.items() if value}}
    kustomization = HEADER + _yaml(settings)
    return {**component.files, KUSTOMIZATION: kustomization} if component.files else {}


def _bodies(
    changes: Sequence[ObjectChange], manifest: Obj | None, head: Obj
) -> Iterator[Obj | list[Obj]]:
    """Yield the merge patch and the JSON patch of one object, if it needs them."""
    merged = [c for c in changes if isinstance(c, SetField) and _is_mergeable(c)]
    if merged:
        yield _merge_patch(merged, manifest, head)
    if others := [c for c in changes if c not in merged and not isinstance(c, AddObject)]:
        yield list(_operations(others))


def _is_mergeable(change: SetField) -> bool:
    """A merge can neither address an item by its index, nor drop the other keys of a mapping."""
    replaces_mapping = isinstance(change.present, Mapping) and change.new is not None
    has_index = any(isinstance(step, int) for step in change.path)
    return bool(change.container) or not (replaces_mapping or has_index)


def _merge_patch(changes: Sequence[SetField], manifest: Obj | None, head: Obj) -> Obj:
    body = dict(head)
    containers: dict[str, Obj] = {}
    if manifest and any(change.container for change in changes):
        # kustomize would move the patched containers to the front, unless all are listed.
        names = (container["name"] for container in _at(manifest, POD_SPEC)["containers"])
        containers = {name: {"name": name} for name in names}
    for change in changes:
        name = change.container
        root = containers.setdefault(name, {"name": name}) if name else body
        _at(root, change.path[:-1])[str(change.path[-1])] = change.new
    if containers:
        _at(body, POD_SPEC)["containers"] = list(containers.values())
    return body


def _at(root: Obj, path: Iterable[str | int]) -> Obj:
    for step in path:
        root = root.setdefault(str(step), {})
    return root


def _operations(changes: Sequence[ObjectChange]) -> Iterator[Obj]:
    for change in changes:
        if isinstance(change, AddItems):
            end = _pointer(*change.path, "-")
            yield from ({"op": "add", "path": end, "value": item} for item in change.items)
        elif isinstance(change, SetField) and change.new is None:
            yield {"op": "remove", "path": _pointer(*change.path)}
        elif isinstance(change, SetField):
            yield {"op": "add", "path": _pointer(*change.path), "value": change.new}
    sidecars = [change for change in changes if isinstance(change, MakeSidecar)]
    if sidecars and not sidecars[0].has_init_containers:
        yield {"op": "add", "path": _pointer(*POD_SPEC, "initContainers"), "value": []}
    for sidecar in sorted(sidecars, key=lambda sidecar: -sidecar.index):  # a move shifts the rest
        place = _pointer(*POD_SPEC, "containers", sidecar.index)
        yield {"op": "test", "path": f"{place}/name", "value": sidecar.container}
        yield {"op": "add", "path": f"{place}/restartPolicy", "value": "Always"}
        yield {"op": "move", "from": place, "path": _pointer(*POD_SPEC, "initContainers", "-")}


def _pointer(*path: str | int) -> str:
    return "".join("/" + str(step).replace("~", "~0").replace("/", "~1") for step in path)


def _selector(target: Target, namespace: str) -> dict[str, str]:
    """Leave out the namespace of `-n`, which kustomize would not find in the user's files."""
    fields = {
        "group": target.api_version.rpartition("/")[0],
        "kind": target.kind,
        "name": target.name,
        "namespace": "" if target.namespace == namespace else target.namespace,
    }
    return {key: value for key, value in fields.items() if value}


def _head(target: Target) -> Obj:
    """Leave out the default namespace, so that `kubectl -n` still works."""
    is_implied = target.namespace in ("", "default")
    metadata = {"name": target.name} | ({} if is_implied else {"namespace": target.namespace})
    return {"apiVersion": target.api_version, "kind": target.kind, "metadata": metadata}


def _free_name(target: Target, files: Mapping[str, str]) -> str:
    stem = f"{target.kind.lower()}-{target.name}"
    names = (f"{stem}-{number}.yaml" if number > 1 else f"{stem}.yaml" for number in count(1))
    return next(name for name in names if name not in files)


class _Dumper(yaml.SafeDumper):
    def ignore_aliases(self, data: Any) -> bool:
        return True


def _yaml(value: Any) -> str:
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False, width=100)
