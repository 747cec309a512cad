"""Derives types for CEL's checker from structural schemas. Pure.

An int-or-string is dynamic. A value whose schema has no type cannot be named in an expression, and
neither can a list or map of such values.
"""

from __future__ import annotations

from collections.abc import Iterable

from k8slite.api.cel import static_types as t
from k8slite.api.cel.names import spellings
from k8slite.api.meta import Obj

_SCALARS = {"string": t.STRING, "integer": t.INT, "number": t.DOUBLE, "boolean": t.BOOL}
_FORMATS = {"byte": t.BYTES, "duration": t.DURATION, "date": t.TIMESTAMP, "date-time": t.TIMESTAMP}
ROOT: Obj = {
    "apiVersion": {"type": "string"},
    "kind": {"type": "string"},
    "metadata": {
        "type": "object",
        "properties": {"name": {"type": "string"}, "generateName": {"type": "string"}},
    },
}


def properties_of(schema: Obj, *, root: bool = False) -> Obj:
    """Return the properties that rules can use, including those that every resource has.

    As upstream, the declared `metadata` is used only if the schema declares all of `ROOT`.
    """
    declared: Obj = schema.get("properties") or {}
    is_resource = root or schema.get("x-kubernetes-embedded-resource")
    return declared | ROOT if is_resource and not _declares(declared, ROOT) else declared


def _declares(declared: Obj, wanted: Obj) -> bool:
    return all(
        (own := declared.get(name) or {}).get("type") == schema["type"]
        and _declares(own.get("properties") or {}, schema.get("properties", {}))
        for name, schema in wanted.items()
    )


def has_type(schema: Obj) -> bool:
    """Return whether expressions can use a value with this schema."""
    if schema.get("x-kubernetes-int-or-string"):
        return True
    inner = schema.get("items" if schema.get("type") == "array" else "additionalProperties")
    return bool(schema.get("type")) and (not isinstance(inner, dict) or has_type(inner))


class TypeTable:
    """The types of variables with these schemas."""

    def __init__(self, schemas: Iterable[Obj]) -> None:
        self.file: dict[str, t.Message] = {}
        """The object types by name, for `new_environment`."""
        self._objects: dict[int, t.Type] = {}
        for schema in schemas:
            self.type_of(schema)

    def type_of(self, schema: Obj) -> t.Type:
        """Return the checker's type for a schema."""
        if schema.get("x-kubernetes-int-or-string") or not has_type(schema):
            return t.DYN
        match schema["type"]:
            case "array":
                return t.list_of(self.type_of(schema.get("items") or {}))
            case "object" if isinstance(schema.get("additionalProperties"), dict):
                return t.map_of(t.STRING, self.type_of(schema["additionalProperties"]))
            case "object":
                return self._objects.get(id(schema)) or self._declare(schema)
            case "string":
                return _FORMATS.get(schema.get("format", ""), t.STRING)
        return _SCALARS.get(schema["type"], t.DYN)

    def _declare(self, schema: Obj) -> t.Type:
        type_ = self._objects[id(schema)] = t.object_type(f"selfType{len(self._objects) + 1}")
        fields = {
            spelt: self.type_of(inner)
            for name, inner in properties_of(schema).items()
            if has_type(inner)
            for spelt in spellings(name)
        }
        self.file[type_.label] = t.Message(type_, fields)
        return type_
