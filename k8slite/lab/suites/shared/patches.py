"""Turns the changes of fixes into the files of a kustomize component. Pure.

A patch is a strategic merge patch, or a merge patch for a custom resource. What those cannot say
without repeating other fields, which may hold passwords, goes into a JSON patch. So does every
change of an object in which kustomize's merge would drop a repeated port or variable.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import count
from typing import Any, Final

import attrs
import orjson

from k8slite.api import schema
from k8slite.api.encoding import yaml_codec
from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.lab.journal.fixes import (
    AddItems,
    AddObject,
    MakeSidecar,
    ObjectChange,
    SetField,
    Target,
)
from k8slite.lab.suites.shared.components import (
    HEAD,
    HIDE,
    KUSTOMIZATION,
    NOWHERE,
    UNHIDE,
    Component,
    Patch,
)
from k8slite.lab.suites.shared.definitions import (
    BY_ANNOTATION,
    NOT_SPARED,
    SPARED,
    Definition,
    Selector,
    definition_of,
    first_choice,
    latest_selector,
    namesakes,
    selector_of,
)

Body = Obj | list[Obj]
POD_SPEC: Final = ("spec", "template", "spec")
HEADER: Final = """\
# To use these fixes, add this directory to `components` in a kustomization.
# Review them first: a test cannot tell, for example, whether a workload may safely run twice.
"""
GUARDS: Final = """\
# These replace nothing. They stop the build if a patch finds no object, or several.
# In that case, list the component closer to the manifests that were tested.
"""


def combined(changes: Iterable[ObjectChange]) -> list[ObjectChange]:
    """Reduce the changes of several tests to one for each field."""
    found: dict[Any, ObjectChange] = {}
    for change in changes:
        key: Any = repr(change)
        if isinstance(change, SetField):
            key = change.target, change.container, change.path
        elif isinstance(change, AddItems):
            key = change.target, change.path
        elif isinstance(change, AddObject):
            key = change.target
        match found.setdefault(key, change), change:
            case SetField() as first, SetField() as second:
                found[key] = attrs.evolve(first, new=_both(first.present, first.new, second.new))
            case AddItems() as first, AddItems() as second:
                items = _both(None, list(first.items), list(second.items))
                found[key] = attrs.evolve(first, items=items)
            case AddObject() as first, AddObject() as second:
                found[key] = attrs.evolve(first, fields=_both(None, first.fields, second.fields))
    return list(found.values())


def _both(present: Any, first: Any, second: Any) -> Any:
    """Return a value that serves two fixes, such as the longer sleep, or else the first."""
    match first, second:
        case int(), int():
            return max(first, second)
        case list(), list():
            old = present or ()
            kept = [item for item in first if item in second or item not in old]
            return [*kept, *(item for item in second if item not in first and item not in old)]
        case str(), str() if first.endswith("\n"):  # a file
            lines = ((text or "").splitlines() for text in (present, first, second))
            return "".join(f"{line}\n" for line in _both(*lines))
        case Mapping(), Mapping() if present is None:
            return {key: _both(None, value, second.get(key)) for key, value in first.items()}
    return first


def extended(
    earlier: Component, changes: Sequence[ObjectChange], definitions: Sequence[Definition]
) -> Component:
    """Add changes to the component that the tests ran with."""
    files = dict(earlier.files)
    resources = list(earlier.resources)
    configurations = list(earlier.configurations)
    patches = list(earlier.patches)

    def write(stem: str, value: Any) -> str:
        names = (f"{stem}-{number}.yaml" if number > 1 else f"{stem}.yaml" for number in count(1))
        name = next(name for name in names if name not in files)
        files[name] = _yaml(value)
        return name

    for target in dict.fromkeys(change.target for change in changes):
        own = [change for change in changes if change.target == target]
        known = definition_of(target, definitions)
        definition = known or Definition.of(_head(target))
        stem = f"{target.kind.lower()}-{definition.outer.name}"
        for added in (change for change in own if isinstance(change, AddObject)):
            resources.append(write(stem, {**_head(target), **added.fields}))
            if fields := list(_references(target, changes)):
                references = [{"kind": target.kind, "fieldSpecs": fields}]
                configurations.append(write(f"{stem}-references", {"nameReference": references}))
        for body in _bodies(own, known.obj if known else None, _head(target)):
            # If something reverted a patch, applying it twice would not help.
            if not any(p.body == body and _reaches(p, definition, definitions) for p in patches):
                for suffix, selector, each in _aimed(body, definition, definitions):
                    patches.append(Patch(write(stem + suffix, each), selector, each))
    return Component(resources, patches, files, configurations=configurations)


def _reaches(patch: Patch, own: Definition, definitions: Sequence[Definition]) -> bool:
    """Whether a patch changes this object.

    A selector can match several copies of one base. `_aimed` then hides all but one of them.
    """
    if BY_ANNOTATION in patch.target:
        return patch.target == {**selector_of(own, definitions), BY_ANNOTATION: NOT_SPARED}
    return own.is_selected_by(patch.target)


def _references(added: Target, changes: Sequence[ObjectChange]) -> Iterator[Obj]:
    """Yield the fields of other objects that a fix points to the object that it adds."""
    for change in changes:
        if isinstance(change, SetField) and change.new == added.name:
            yield {"kind": change.target.kind, "path": "/".join(map(str, change.path))}


def _aimed(
    body: Body, own: Definition, definitions: Sequence[Definition]
) -> Iterator[tuple[str, Selector, Body]]:
    """Yield the patches that apply a body to one object, each with a suffix for its file."""
    selector = selector_of(own, definitions)
    others = namesakes(own, selector, definitions)
    if not others:
        yield "", selector, body
        return
    # They were made from the same base, so kustomize still knows them by this object's name.
    yield from (("-hide", {**latest_selector(o), BY_ANNOTATION: NOT_SPARED}, HIDE) for o in others)
    yield "", {**selector, BY_ANNOTATION: NOT_SPARED}, body
    yield "-unhide", {**selector, BY_ANNOTATION: SPARED}, UNHIDE


def files_of(component: Component) -> dict[str, str]:
    """Return the text of all files, by name. An empty component has none."""
    lists = {
        "resources": component.resources,
        "configurations": component.configurations,
        "patches": [{"path": patch.path, "target": patch.target} for patch in component.patches],
    }
    text = HEADER + _yaml({**HEAD, **{key: value for key, value in lists.items() if value}})
    # kustomize skips a patch that matches nothing, but demands one source for a replacement.
    targets = (p.target for p in component.patches if BY_ANNOTATION not in p.target)
    if sources := {str(target): first_choice(target) for target in targets}:
        guards = [{"source": source, "targets": NOWHERE} for source in sources.values()]
        text += GUARDS + _yaml({"replacements": guards})
    return {**component.files, KUSTOMIZATION: text} if component.files else {}


def _bodies(changes: Sequence[ObjectChange], manifest: Obj | None, head: Obj) -> Iterator[Body]:
    """Yield the merge patch and the JSON patch of one object, if it needs them."""
    merged = [c for c in changes if isinstance(c, SetField) and _is_mergeable(c)]
    others = [c for c in changes if c not in merged and not isinstance(c, AddObject)]
    operations = list(_operations(others))
    kind = by_gvk(head["apiVersion"], head["kind"])
    if merged and manifest and kind and _has_repeated_keys(schema.type_of(kind), manifest):
        patched = Patch("", {}, _merge_patch(merged, manifest, head)).apply(manifest)
        operations[:0] = _differences(manifest, patched)
    elif merged:
        yield _merge_patch(merged, manifest, head)
    if operations:
        yield operations


def _has_repeated_keys(struct: schema.Type | None, value: Any) -> bool:
    """Whether a list that kustomize merges has two items with one key, or an item without."""
    if struct is None or not isinstance(value, Mapping):
        return False
    for name, inner in value.items():
        if (field := struct.fields.get(name)) is None:
            continue
        items = inner if isinstance(inner, list) else [inner]
        if isinstance(inner, list) and "merge" in field.patch_strategy:
            keys = [each.get(field.merge_key) if isinstance(each, dict) else each for each in items]
            if None in keys or len(set(map(str, keys))) < len(keys):
                return True
        if field.code == "@" and any(_has_repeated_keys(field.type, each) for each in items):
            return True
    return False


def _differences(old: Any, new: Any, *path: str | int) -> Iterator[Obj]:
    """Yield the operations of a JSON patch that turns one value into another."""
    if isinstance(old, dict) and isinstance(new, dict):
        yield from ({"op": "remove", "path": _pointer(*path, key)} for key in old if key not in new)
        for key, value in new.items():
            yield from _differences(old.get(key), value, *path, key)
    elif path == (*POD_SPEC, "containers"):
        for index, pair in enumerate(zip(old, new, strict=True)):
            if operations := list(_differences(*pair, *path, index)):
                name = _pointer(*path, index, "name")
                yield {"op": "test", "path": name, "value": old[index]["name"]}
                yield from operations
    elif old != new:
        yield {"op": "add", "path": _pointer(*path), "value": new}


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


def _head(target: Target) -> Obj:
    """Leave out the default namespace, so that `kubectl -n` still works."""
    is_implied = target.namespace in ("", "default")
    metadata = {"name": target.name} | ({} if is_implied else {"namespace": target.namespace})
    return {"apiVersion": target.api_version, "kind": target.kind, "metadata": metadata}


def _yaml(value: Any) -> str:
    """Write YAML without anchors, which PyYAML would give to a value that occurs twice."""
    return yaml_codec.dump(orjson.loads(orjson.dumps(value)))
