"""Type-checks expressions of ValidatingAdmissionPolicies against the kinds that they match. Pure.

When a policy is written, its expressions are compiled for objects of any type. Here they are
compiled again for each kind. Errors become warnings in the policy's status.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import Any

from k8slite.api.cel.library import new_environment
from k8slite.api.cel.type_table import TypeTable
from k8slite.api.custom_kinds import custom_kinds
from k8slite.api.kinds import Kind, by_path
from k8slite.api.meta import Obj, condition_is
from k8slite.api.schema import Field, Type, get_type, type_of

KINDS_MAX = 10
_DYNAMIC = ("request", "params", "variables", "authorizer", "authorizer.requestResource")
_SCALARS: dict[str, Obj] = {
    "s": {"type": "string"},
    "i": {"type": "integer"},
    "l": {"type": "integer"},
    "b": {"type": "boolean"},
    "n": {"type": "number"},
    "B": {"type": "string", "format": "byte"},
    "t": {"type": "string", "format": "date-time"},
    "u": {"type": "string", "format": "date-time"},
}
_ANYTHING: Obj = {"x-kubernetes-int-or-string": True}
"""The only schema whose CEL type is dyn."""
Resolve = Callable[[str, str, str], tuple[Kind, Obj] | None]
"""Maps (group, version, plural) to the kind and its schema."""


def built_in_schema(group: str, version: str, plural: str) -> tuple[Kind, Obj] | None:
    """Resolve a built-in kind."""
    kind = by_path(group, version, plural)
    type_ = None if kind is None else type_of(kind)
    return None if kind is None or type_ is None else (kind, _schema(type_, {}))


def with_custom(definitions: Collection[Obj]) -> Resolve:
    """Resolve built-in kinds and those of established definitions."""

    def resolve(group: str, version: str, plural: str) -> tuple[Kind, Obj] | None:
        for definition in definitions:
            spec = definition["spec"]
            is_it = (spec["group"], spec["names"]["plural"]) == (group, plural)
            if not is_it or not condition_is(definition, "Established"):
                continue
            for custom in custom_kinds(definition):
                if custom.kind.version == version:
                    return custom.kind, _whole(custom.schema)
        return built_in_schema(group, version, plural)

    return resolve


def _whole(schema: Obj) -> Obj:
    """Return a definition's schema with the fields that all objects have."""
    common = {
        "apiVersion": _SCALARS["s"],
        "kind": _SCALARS["s"],
        "metadata": _schema(get_type("meta.v1.ObjectMeta"), {}),
    }
    return {**schema, "properties": {**(schema.get("properties") or {}), **common}}


def _schema(type_: Type, made: dict[str, Obj]) -> Obj:
    """Return the type as a structural schema. Types can be recursive."""
    found = made.get(type_.name)
    if found is None:
        found = made[type_.name] = {"type": "object", "properties": {}}
        for name, field in type_.fields.items():
            found["properties"][name] = _field(field, field.shape, made)
    return found


def _field(field: Field, shape: str, made: dict[str, Obj]) -> Obj:
    if shape.startswith("["):
        return {"type": "array", "items": _field(field, shape[1:], made)}
    if shape.startswith("{"):
        return {"type": "object", "additionalProperties": _field(field, shape[1:], made)}
    return _schema(field.type, made) if field.code == "@" else _SCALARS.get(field.code, _ANYTHING)


def type_warnings(policy: Obj, resolve: Resolve = built_in_schema) -> list[Obj]:
    """Return the expressionWarnings for a policy's status."""
    spec = policy.get("spec") or {}
    kinds = list(_kinds(spec, resolve))[:KINDS_MAX]
    environments = [(kind, _environment(schema)) for kind, schema in kinds]
    found: list[Obj] = []
    for i, validation in enumerate(spec.get("validations") or ()):
        for part in ("expression", "messageExpression"):
            source = (validation.get(part) or "").strip()
            texts = [
                f"{kind.api_version}, Kind={kind.kind}: {problem}"
                for kind, env in environments
                if source and (problem := _problem(env, source))
            ]
            if texts:
                where = f"spec.validations[{i}].{part}"
                found.append({"fieldRef": where, "warning": "\n".join(texts)})
    return found


def _kinds(spec: Obj, resolve: Resolve) -> Iterator[tuple[Kind, Obj]]:
    """Yield the kinds that the rules name explicitly. Rules with wildcards are skipped."""
    seen: set[Kind] = set()
    for rule in (spec.get("matchConstraints") or {}).get("resourceRules") or ():
        axes = [rule.get(key) or () for key in ("apiGroups", "apiVersions", "resources")]
        if any("*" in value for axis in axes for value in axis):
            continue
        groups, versions, resources = axes
        for group in groups:
            for version in versions:
                for resource in resources:
                    found = None if "/" in resource else resolve(group, version, resource)
                    if found is not None and found[0] not in seen:
                        seen.add(found[0])
                        yield found


def _environment(schema: Obj) -> Any:
    namespace = built_in_schema("", "v1", "namespaces")
    assert namespace is not None
    table = TypeTable((schema, namespace[1]))
    type_ = table.type_of(schema)
    typed = {
        "object": type_,
        "oldObject": type_,
        "namespaceObject": table.type_of(namespace[1]),
    }
    return new_environment(_DYNAMIC, messages=table.file, typed=typed)


def _problem(env: Any, source: str) -> str:
    try:
        env.compile(source)
    except RuntimeError as error:
        return str(error)
    return ""
