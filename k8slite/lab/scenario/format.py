"""The format of a scenario: from plain data to values and back, and its JSON Schema. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs
import yaml

from k8slite.api.encoding.yaml_dialect import Quoting
from k8slite.cluster.settings.cluster_kind import KIND_OPTIONS, without_kind
from k8slite.grammar.fields import (
    NAME,
    TEXT,
    Invalid,
    Type,
    allowing_empty,
    at,
    key_of,
    list_of,
    mapping,
    one_of,
    record,
    unknown,
)
from k8slite.lab.base.table import extended
from k8slite.lab.checkers.table import CONDITIONS, expect_entry
from k8slite.lab.faults import vocabulary
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.values import Fault
from k8slite.lab.scenario import steps as s
from k8slite.lab.scenario.manifests import Selection, is_chaos_mesh, objects_of
from k8slite.lab.scenario.parameters import allowing_references
from k8slite.lab.scenario.ranges import DURATION_OR_RANGE, with_ranges
from k8slite.lab.scenario.references import check_references
from k8slite.lab.scenario.steps import STEPS_MAX
from k8slite.lab.scenario.values import Scenario, WantedCluster, holds_under_any_faults
from k8slite.lab.targets.notation import TARGET
from k8slite.lab.targets.tasks import BUILT_IN_TASKS
from k8slite.lab.workloads.table import load_entry

API_VERSION: Final = "k8slite.io/v1"
KIND: Final = "Scenario"
ANCHORS: Final = "x-"
"""Keys with this prefix are ignored, as a place for YAML's anchors."""
OVERRIDABLE: Final = ("description", "seed", "steps", "expect", "recoveryTimeout", "crashBackOff")
"""The fields that a scenario can have besides `extends`, `parameters` and its kind of cluster."""
ONLY_FINAL: Final = "final"
"""As `expect` beside `extends`: the other file's entries, without its limits and windows."""

Include = Callable[[str, Callable[[Any], Any]], list[Any]]
"""Given a file's name and a reader, returns what the reader makes of each document of the file."""

_RUN: Final = record(s.Run, short="command")
_MANIFEST: Final = {"type": "object", "required": ["apiVersion", "kind"]}
_SELECTION: Final = record(Selection)
_FILES: Final = {
    "anyOf": [
        {"type": "string", "description": "a file or directory, relative to this file"},
        _MANIFEST,
        _SELECTION.schema,
        {"type": "array", "items": {"anyOf": [{"type": "string"}, _MANIFEST, _SELECTION.schema]}},
    ]
}


def _no_files(name: str, read: Callable[[Any], Any]) -> list[Any]:
    raise Invalid(f"cannot read {name!r}, since this scenario has no directory")


# Manifests


def _each_manifest(value: Any, include: Include, read: Callable[[Any], Any]) -> list[Any]:
    """Apply `read` to a manifest, to those of a file, or to a list of either."""
    if isinstance(value, str):
        return include(TEXT.read(value), read)
    if isinstance(value, Mapping) and "file" in value and "kind" not in value:
        selection = _SELECTION.read(value)
        return [read(obj) for some in include(selection.file, selection.objects_of) for obj in some]
    if not isinstance(value, list | tuple) or not value:
        return [read(value or None)]
    found = []
    for index, each in enumerate(value):
        with at(index):
            found += _each_manifest(each, include, read)
    return found


def _manifests(include: Include) -> Type:
    def read(value: Any) -> s.Manifests:
        lists = _each_manifest(value, include, objects_of)
        file = value if isinstance(value, str) else ""
        return s.Manifests(tuple(each for objects in lists for each in objects), file)

    def write(manifests: s.Manifests) -> Any:
        objects = list(manifests.objects)
        return objects[0] if len(objects) == 1 else objects

    return Type(read, _FILES, write)


def _applying(include: Include, *, only_faults: bool = False) -> Type:
    """The type of a step whose manifests can be objects, or faults of Chaos Mesh."""

    def read_one(manifest: Any) -> list[Any]:
        if only_faults or is_chaos_mesh(manifest):
            return [_fault(ChaosMesh).read(manifest)]
        return objects_of(manifest)

    def read(value: Any) -> s.Step:
        found = [each for some in _each_manifest(value, include, read_one) for each in some]
        steps: list[s.Step] = [each for each in found if isinstance(each, s.Inject)]
        if objects := tuple(each for each in found if not isinstance(each, s.Inject)):
            steps.insert(0, s.Apply(s.Manifests(objects, value if isinstance(value, str) else "")))
        return steps[0] if len(steps) == 1 else s.Sequence(tuple(steps))

    def write(step: s.Apply | s.Inject) -> Any:
        if isinstance(step, s.Inject):
            return _fault(type(step.fault)).write(step)
        return _manifests(include).write(step.manifests)

    schema = {"anyOf": [_FILES, _fault(ChaosMesh).schema]} if only_faults else _FILES
    return Type(read, schema, write)


# Faults


def _fault(cls: type[Fault]) -> Type:
    """The type of a step with this fault, which may also have a name."""
    plain = with_ranges(vocabulary.type_of(cls), cls)

    def read(body: Any) -> s.Inject:
        if not isinstance(body, Mapping) or "name" not in body or "apiVersion" in body:
            return s.Inject(plain.read(body))
        with at("name"):
            name = "" if body["name"] is None else NAME.read(body["name"])
        return s.Inject(plain.read({k: v for k, v in body.items() if k != "name"}), name)

    def write(step: s.Inject) -> Any:
        body = plain.write(step.fault)
        return {**body, "name": step.name} if step.name else body

    return Type(read, _with_name(plain.schema), write)


def _with_name(schema: Mapping[str, Any]) -> Mapping[str, Any]:
    if "anyOf" in schema:
        return {**schema, "anyOf": [_with_name(each) for each in schema["anyOf"]]}
    if "properties" not in schema or "apiVersion" in schema["properties"]:
        return schema
    name = {**NAME.schema, "description": "for `heal`, `hit:NAME` and windows"}
    return {**schema, "properties": {**schema["properties"], "name": name}}


# Steps


def _wait() -> Type:
    states = (s.FailedOver, s.Serving, s.Working, s.Followed, s.Fenced, s.Rejoined, s.Ended)
    named = {cls.kind: _holding(cls, NAME) for cls in states}
    kinds = {**CONDITIONS, **named}
    condition = one_of("condition", kinds, lambda value: value.kind)

    def read_until(value: Any) -> Any:
        if isinstance(value, str) and value not in (*s.CLUSTER_STATES, *kinds):
            raise Invalid(unknown("condition", value, [*s.CLUSTER_STATES, *kinds]))
        return value if value in s.CLUSTER_STATES else condition.read(value)

    until = Type(
        read_until,
        {"anyOf": [*({"const": word} for word in s.CLUSTER_STATES), condition.schema]},
        lambda value: value if value in s.CLUSTER_STATES else condition.write(value),
    )
    time = DURATION_OR_RANGE
    long = record(s.WaitUntil, until=until)

    def read(value: Any) -> s.Step:
        if value == s.HEALTHY:
            return s.WaitUntil(s.HEALTHY)
        is_long = isinstance(value, Mapping) and "max" not in value
        step: s.Step = long.read(value) if is_long else s.Wait(time.read(value))
        return step

    def write(step: s.Wait | s.WaitUntil) -> Any:
        return time.write(step.seconds) if isinstance(step, s.Wait) else long.write(step)

    return Type(read, {"anyOf": [*time.schema["anyOf"], {"const": s.HEALTHY}, long.schema]}, write)


def _holding(cls: type, inner: Type) -> Type:
    """The type of a step that has a single field."""
    schema = {**inner.schema, "description": (cls.__doc__ or "").partition("\n")[0]}
    field = attrs.fields(cls)[0].name
    return Type(
        lambda value: cls(inner.read(value)), schema, lambda step: inner.write(getattr(step, field))
    )


def _key_of(step: s.Step) -> str:
    if isinstance(step, s.Inject):
        return step.fault.kind
    return "wait" if isinstance(step, s.WaitUntil) else type(step).__name__.lower()


def _step(include: Include) -> tuple[Type, Mapping[str, Any]]:
    """The type of a step, and the schema to which it refers."""

    def read(value: Any) -> s.Step:
        if isinstance(value, list | tuple):
            return s.Sequence(steps.read(value))
        if isinstance(value, Mapping) and "apiVersion" in value:
            applied: s.Step = kinds["apply"].read(value)
            return applied
        for word in value if isinstance(value, Mapping) else [value]:
            if word in BUILT_IN_TASKS and word not in kinds:
                raise Invalid(f"{word} is a maintenance task: write `maintenance: {word}`", word)
        return s.Heal() if value == "heal" else keyed.read(value)

    def write(value: s.Step) -> Any:
        return {"action": value.text} if isinstance(value, s.Action) else keyed.write(value)

    step = Type(read, {"$ref": "#/definitions/step"}, write)
    steps = list_of(step, at_least=1, at_most=STEPS_MAX)
    which = Type(lambda value: TEXT.read("all" if value in (None, {}) else value), TEXT.schema)
    kinds = {
        "wait": _wait(),
        "maintenance": s.MAINTENANCE_STEP,
        **{
            word: _applying(include, only_faults=True) if cls is ChaosMesh else _fault(cls)
            for cls in vocabulary.FAULTS.values()
            for word in vocabulary.spellings_of(cls)
        },
        "heal": _holding(s.Heal, which),
        "resume": _holding(s.Resume, TARGET),
        "apply": _applying(include),
        "delete": _holding(s.Delete, _manifests(include)),
        "run": _RUN,
        "sequence": _holding(s.Sequence, steps),
        "parallel": _holding(s.Parallel, steps),
        "repeat": record(s.Repeat, steps=steps),
        "random": record(s.Random, steps=steps),
    }
    keyed = one_of("step", kinds, _key_of)
    return step, {"anyOf": [keyed.schema, steps.schema, _MANIFEST, {"const": "heal"}]}


# The document


def _setup(include: Include) -> Type:
    """The type of an entry of `setup`: manifests, a command, or a condition to wait for."""
    manifests = _manifests(include)
    wait = record(s.WaitUntil, until=one_of("condition", CONDITIONS, lambda value: value.kind))
    keyed = one_of("entry", {"run": _RUN, "wait": wait, "apply": manifests}, _key_of)

    def read(value: Any) -> Any:
        is_keyed = isinstance(value, Mapping) and len(value) == 1 and "file" not in value
        entry = (keyed if is_keyed else manifests).read(value)
        if isinstance(entry, s.Run) and entry.background:
            raise Invalid("a command in the background must be a step", "run", "background")
        return entry

    def write(entry: s.Manifests | s.Run | s.WaitUntil) -> Any:
        return (manifests if isinstance(entry, s.Manifests) else keyed).write(entry)

    return Type(read, {"anyOf": [manifests.schema, keyed.schema]}, write)


def _spec(include: Include) -> Type:
    setup = list_of(_setup(include), at_most=STEPS_MAX)
    return record(Scenario, setup=setup, steps=list_of(_step(include)[0], at_most=STEPS_MAX))


def _without_anchors(value: Any) -> dict[str, Any]:
    return {k: v for k, v in mapping(value).items() if not str(k).startswith(ANCHORS)}


def _check_keys(value: Mapping[str, Any], *valid: str) -> None:
    for key in value:
        if key not in valid:
            raise Invalid(unknown("field", key, valid), key)


def _check_header(document: Mapping[str, Any]) -> None:
    kind = document.get("kind")
    if is_chaos_mesh(document):
        raise Invalid(
            f"this is a fault, not a {KIND}: make it a step of one, `apply: FILE`", "kind"
        )
    if "kind" in document and kind != KIND:
        raise Invalid(unknown("kind", kind, [KIND]), "kind")
    below = [key_of(field) for field in attrs.fields(Scenario) if field.metadata]
    for key in document:
        if key in below:
            raise Invalid("belongs below 'spec'", key)
    _check_keys(document, "apiVersion", "kind", "metadata", "spec")
    for key, example in (("apiVersion", API_VERSION), ("kind", KIND), ("spec", "{steps: [...]}")):
        if key not in document:
            raise Invalid(f"{key!r} is missing: write `{key}: {example}`")
    if document["apiVersion"] != API_VERSION:
        raise Invalid(unknown("version", document["apiVersion"], [API_VERSION]), "apiVersion")


def scenario_from(
    data: Any, *, name: str = "scenario", include: Include = _no_files, base: Scenario | None = None
) -> Scenario:
    """The scenario of a document, or `base` with its fields. Raises Invalid.

    `name` is used if the document has none.
    """
    if not isinstance(data, Mapping):
        raise Invalid(f"a scenario is a mapping that starts with `apiVersion: {API_VERSION}`")
    document = _without_anchors(data)
    _check_header(document)
    with at("metadata"):
        metadata = mapping(document.get("metadata"))
        _check_keys(metadata, "name", "labels", "annotations")
        with at("name"):
            name = TEXT.read(metadata.get("name") or name)
    with at("spec"):
        spec = _without_anchors(document["spec"])
        scenario: Scenario = (
            _spec(include).read(spec) if base is None else _over(base, spec, include)
        )
        check_references(scenario)
    return attrs.evolve(scenario, name=name)


def _over(base: Scenario, spec: Mapping[str, Any], include: Include) -> Scenario:
    """The scenario that a document `extends`, with the fields that the document has itself."""
    for key in spec:
        if key not in ("extends", "parameters", "cluster", *OVERRIDABLE):
            others = ", ".join(["parameters", *OVERRIDABLE, "the kind of cluster"])
            raise Invalid(
                f"belongs into the file that this one extends; this file can set {others}", key
            )
    with at("cluster"):
        base = _with_kind(base, mapping(spec.get("cluster")))
    if spec.get("expect") == ONLY_FINAL:
        base = attrs.evolve(base, expect=tuple(filter(holds_under_any_faults, base.expect)))
        spec = {key: value for key, value in spec.items() if key != "expect"}
    own = _spec(include).read({key: spec[key] for key in OVERRIDABLE if key in spec})
    fields = {key_of(each): each.name for each in attrs.fields(Scenario) if each.metadata}
    names = [fields[key] for key in OVERRIDABLE if key in spec]
    return attrs.evolve(base, **{name: getattr(own, name) for name in names})


def _with_kind(base: Scenario, cluster: Mapping[str, Any]) -> Scenario:
    """Apply the `cluster` beside `extends`, unless --fast or --realistic has chosen the kind."""
    for key in without_kind(cluster):
        raise Invalid("belongs into the file that this one extends, or into `parameters`", key)
    own = record(WantedCluster).read(cluster)
    if not (own.fast or own.realistic) or dict(base.parameters).keys() & {*KIND_OPTIONS}:
        return base
    return attrs.evolve(base, cluster=base.cluster.of_kind(fast=bool(own.fast)))


def kind_of(scenario: Scenario) -> dict[str, bool]:
    """The field of `cluster` that names the scenario's kind of cluster."""
    return {"fast" if scenario.cluster.fast else "realistic": True}


def mapping_of(scenario: Scenario) -> dict[str, Any]:
    """The document of a scenario. It includes the manifests, and names the kind of cluster."""
    with extended(scenario.extensions):
        spec = _spec(_no_files).write(attrs.evolve(scenario, parameters=()))
    spec["cluster"] = {**spec.get("cluster", {}), **kind_of(scenario)}
    metadata = {"name": scenario.name}
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": spec}


class _Dumper(Quoting, yaml.SafeDumper):
    def ignore_aliases(self, data: Any) -> bool:
        return True

    def represent_text(self, text: str) -> yaml.Node:
        return self.represent_scalar("tag:yaml.org,2002:str", text, "|" if "\n" in text else None)

    def represent_block(self, value: dict[str, Any]) -> yaml.Node:
        """Write short, flat mappings of several fields inline, and all others in block style."""
        texts = [each for each in value.values() if isinstance(each, str)]
        is_flat = not any(isinstance(each, dict | list) for each in value.values())
        flow = (
            is_flat and len(value) > 1 and len("".join(texts)) < 60 and "\n" not in "".join(texts)
        )
        return self.represent_mapping("tag:yaml.org,2002:map", value, flow_style=flow)


_Dumper.add_representer(str, _Dumper.represent_text)
_Dumper.add_representer(dict, _Dumper.represent_block)


def yaml_of(scenario: Scenario) -> str:
    """The text of a file with this scenario."""
    return dump(mapping_of(scenario))


def dump(document: Mapping[str, Any]) -> str:
    """The text of a scenario's document."""
    return yaml.dump(document, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=100)


def json_schema() -> dict[str, Any]:
    """The JSON Schema of scenario files, for editors."""
    anchors = {"patternProperties": {f"^{ANCHORS}": {}}, "additionalProperties": False}
    metadata = {
        "name": TEXT.schema,
        "labels": {"type": "object"},
        "annotations": {"type": "object"},
    }
    spec = allowing_references(allowing_empty(_spec(_no_files).schema))
    extends = {
        "anyOf": [TEXT.schema, list_of(TEXT, at_least=1).schema],
        "description": "a base scenario that supplies every field that is not set here",
    }
    expect = spec["properties"]["expect"]
    spec["properties"]["expect"] = {**expect, "pattern": f"{expect['pattern']}|^{ONLY_FINAL}$"}
    schema = {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "k8slite scenario",
        "type": "object",
        "required": ["apiVersion", "kind", "spec"],
        "properties": {
            "apiVersion": {"const": API_VERSION},
            "kind": {"const": KIND},
            "metadata": {"type": "object", "properties": metadata, "additionalProperties": False},
            "spec": {**spec, "properties": {**spec["properties"], "extends": extends}, **anchors},
        },
        **anchors,
    }
    definitions = {
        "expectation": expect_entry().schema,
        "load": load_entry().schema,
        "step": _step(_no_files)[1],
    }
    return {
        **schema,
        "definitions": {
            name: allowing_references(allowing_empty(each)) for name, each in definitions.items()
        },
    }
