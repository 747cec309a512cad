"""The schemas of an OpenAPI v3 document: of built-in types, and of custom resources. Pure.

Clients that merge objects themselves (kubectl apply, Argo CD, client-go's extractors) take list
types, atomic structs and the defaults of list keys from here.
"""

from __future__ import annotations

from typing import Any

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.openapi.descriptions import describe
from k8slite.api.openapi.values import DEFAULTS, ENUMS
from k8slite.api.schema import Field, Type, get_type, type_of

_META = "io.k8s.apimachinery.pkg.apis.meta.v1"
_GVK = "x-kubernetes-group-version-kind"
_SCALARS: dict[str, Obj] = {
    "s": {"type": "string"},
    "i": {"type": "integer", "format": "int32"},
    "l": {"type": "integer", "format": "int64"},
    "b": {"type": "boolean"},
    "n": {"type": "number", "format": "double"},
    "B": {"type": "string", "format": "byte"},
}
_INT_OR_STRING = [{"type": "integer"}, {"type": "string"}]
_NAMED: dict[str, tuple[str, Obj]] = {
    "t": (f"{_META}.Time", {"type": "string", "format": "date-time"}),
    "u": (f"{_META}.MicroTime", {"type": "string", "format": "date-time"}),
    "q": (
        "io.k8s.apimachinery.pkg.api.resource.Quantity",
        {"oneOf": [{"type": "string"}, {"type": "number"}]},
    ),
    "x": (
        "io.k8s.apimachinery.pkg.util.intstr.IntOrString",
        {"format": "int-or-string", "oneOf": _INT_OR_STRING},
    ),
}
"""Scalars that have a schema of their own, by their code."""
_UNTYPED = ".v1.JSON"
"""In the names of the types in a definition that may be any value, not only objects."""


def schema_name(kind: Kind) -> str:
    """Return a kind's schema name, such as "io.k8s.api.apps.v1.Deployment"."""
    type_ = type_of(kind)
    if type_ is not None:
        return type_.open_api_name
    reverse = ".".join(reversed(kind.group.split(".")))
    return f"{reverse}.{kind.version}.{kind.kind}"


def tag_of(group: str, version: str, kind: str) -> Obj:
    return {"group": group, "version": version, "kind": kind}


class Schemas:
    """Collects the schemas that a document needs. Each method adds one and returns a reference."""

    def __init__(self) -> None:
        self.by_name: dict[str, Obj] = {}

    def of_type(self, type_: Type) -> Obj:
        """Add the schemas of a built-in type and its fields, and return a reference."""
        name = type_.open_api_name
        if name not in self.by_name:
            schema = self.by_name[name] = {}  # first, as a type may contain itself
            described = describe(name)
            fields = type_.fields.items()
            properties = {
                n: _described(self._property(f), described.fields.get(n)) for n, f in fields
            }
            parts = {
                "description": described.text,
                "type": "object",
                "required": list(type_.required),
                "properties": properties,
                _GVK: type_.kind and [tag_of(*type_.kind)],
                "x-kubernetes-map-type": type_.atomic and "atomic",
                "x-kubernetes-unions": type_.unions,
            }
            schema |= {key: value for key, value in parts.items() if value}
        return _reference(name)

    def of_meta(self, name: str) -> Obj:
        """Add the schema of a meta/v1 type such as Status, and return a reference."""
        return self.of_type(get_type(f"meta.v1.{name}"))

    def of_patch(self) -> Obj:
        return self._opaque(f"{_META}.Patch")

    def of_kind(self, kind: Kind, custom: Obj | None) -> Obj:
        """Add a kind's schema and return a reference. `custom` is a CRD's openAPIV3Schema."""
        if custom is None:
            type_ = type_of(kind)
            assert type_ is not None, kind
            return self.of_type(type_)
        schema = self._unfolded(custom)
        self.by_name[schema_name(kind)] = {
            **schema,
            "type": "object",
            "properties": (schema.get("properties") or {}) | self._head("ObjectMeta"),
            **_tags(kind, kind.kind),
        }
        return _reference(schema_name(kind))

    def of_list(self, kind: Kind) -> Obj:
        """Add the list schema of a kind that was already added, and return a reference."""
        item = schema_name(kind)
        name = item.removesuffix(kind.kind) + kind.list_kind
        described = describe(name)
        items = _described(
            {"type": "array", "items": _reference(item)}, described.fields.get("items")
        )
        properties = {**self._head("ListMeta"), "items": items}
        if type_of(kind) is not None:
            properties["metadata"]["default"] = {}
        schema = {"type": "object", "required": ["items"], "properties": properties}
        self.by_name[name] = _described(schema | _tags(kind, kind.list_kind), described.text)
        return _reference(name)

    def _property(self, field: Field) -> Obj:
        key = f"{field.owner.go_name}.{field.name}"
        schema = self._element(field)
        if key in ENUMS:
            schema["enum"] = ENUMS[key]
        for wrapper in reversed(field.shape):
            if wrapper == "[":
                schema = {"type": "array", "items": schema}
            else:
                schema = {"type": "object", "additionalProperties": schema}
        if "$ref" in schema:  # which allows nothing beside it
            schema = {"allOf": [schema]}
        if (default := DEFAULTS.get(key, _zero(field))) is not None:
            schema["default"] = default
        extensions = {
            "x-kubernetes-list-type": field.list_type,
            "x-kubernetes-list-map-keys": list(field.map_keys),
            "x-kubernetes-map-type": field.map_type,
            "x-kubernetes-patch-strategy": field.patch_strategy,
            "x-kubernetes-patch-merge-key": field.merge_key,
        }
        return schema | {name: value for name, value in extensions.items() if value}

    def _element(self, field: Field) -> Obj:
        if field.code == "@":
            return self.of_type(field.type)
        if field.code == "a":
            return self._opaque(field.type_name)
        if field.code in _NAMED:
            return self._named(*_NAMED[field.code])
        return dict(_SCALARS[field.code])

    def _opaque(self, name: str) -> Obj:
        return self._named(name, {} if _UNTYPED in name else {"type": "object"})

    def _named(self, name: str, schema: Obj) -> Obj:
        self.by_name[name] = _described(schema, describe(name).text)
        return _reference(name)

    def _head(self, metadata: str) -> dict[str, Obj]:
        """Return the fields that every object has, or every list."""
        described = describe("io.k8s.api.core.v1.Pod").fields  # the same for all kinds
        fields: dict[str, Obj] = {
            "apiVersion": {"type": "string"},
            "kind": {"type": "string"},
            "metadata": {"allOf": [self.of_meta(metadata)]},
        }
        return {name: _described(schema, described.get(name)) for name, schema in fields.items()}

    def _unfolded(self, schema: Any) -> Any:
        """Spell out what Kubernetes' extensions imply, for clients that know only OpenAPI.

        Returns the same schema if it has none of them: definitions can take megabytes.
        """
        if not isinstance(schema, dict):
            return schema
        known = schema.get("properties") or {}
        made: Obj = {name: self._unfolded(inner) for name, inner in known.items()}
        changes: Obj = {} if all(made[n] is known[n] for n in known) else {"properties": made}
        for key in ("items", "additionalProperties"):
            if (inner := self._unfolded(schema.get(key))) is not schema.get(key):
                changes[key] = inner
        if schema.get("x-kubernetes-embedded-resource"):
            changes["properties"] = made | self._head("ObjectMeta")
            changes["required"] = [
                *dict.fromkeys([*schema.get("required", ()), "kind", "apiVersion"])
            ]
        if schema.get("x-kubernetes-int-or-string") and not schema.keys() & {"anyOf", "allOf"}:
            changes["anyOf"] = _INT_OR_STRING
        return schema | changes if changes else schema


def _reference(name: str) -> Obj:
    return {"$ref": f"#/components/schemas/{name}"}


def _described(schema: Obj, text: str | None) -> Obj:
    return {"description": text, **schema} if text else schema


def _zero(field: Field) -> Any:
    """Return an omitted field's value, or None for lists, maps and types encoded as strings."""
    if field.shape:
        return None
    if field.code == "@":
        return {} if field.always_written or field.name == "metadata" else None
    return field.zero() if field.always_written and field.code in "silb" else None


def _tags(kind: Kind, name: str) -> Obj:
    tags: Obj = {_GVK: [tag_of(kind.group, kind.version, name)]}
    if kind.selectable:
        tags["x-kubernetes-selectable-fields"] = [{"fieldPath": path} for path in kind.selectable]
    return tags
