"""Describes how server-side apply merges each value of a schema.

A `Shape` says whether a place in an object is atomic, a struct or map whose fields have their own
owners, or a list whose items do. It comes from the built-in schema, from that of a custom resource
or, without a schema, from the value itself.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache, lru_cache
from typing import Any

import orjson

from k8slite.api.custom.structure import (
    FREE_FORM,
    as_resource,
    field_schema,
    is_declared,
    is_property,
    is_type_field,
    item_schema,
)
from k8slite.api.equality import json_key
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.schema import Field, Type, get_type, type_of
from k8slite.api.status import go_json

LEAF, GRANULAR, KEYED_LIST, SET = "leaf", "granular", "keyed list", "set"

Keys = Mapping[str, Any]
"""The key fields of list items in sorted order, each with its default or None."""
NO_KEYS: Keys = {}


def keys_of_field(field: Field) -> Keys:
    return {name: _key_default(field.type.fields[name]) for name in sorted(field.map_keys)}


def _key_default(key: Field) -> Any:
    if key.name == "protocol":
        return "TCP"
    has_default = key.always_written or key.owner.go_name == "LocalObjectReference"
    return key.zero() if has_default else None


def keys_of_schema(schema: Obj) -> Keys:
    properties = (schema.get("items") or {}).get("properties") or {}
    names = sorted(schema.get("x-kubernetes-list-map-keys") or ())
    return {name: (properties.get(name) or {}).get("default") for name in names}


def key_values(keys: Keys, item: Obj) -> Obj:
    """Return the keys that identify an item. Those without a value and a default are left out."""
    return {
        name: item.get(name, default)
        for name, default in keys.items()
        if name in item or default is not None
    }


class Shape:
    """How one value is merged. `kind` is one of the constants above."""

    __slots__ = ("keys", "kind")

    def __init__(self, kind: str, keys: Keys = NO_KEYS) -> None:
        self.kind = kind
        self.keys = keys

    def child(self, name: str) -> Shape:
        """Return the shape of a field of a struct or map."""
        return DEDUCED

    def item(self) -> Shape:
        """Return the shape of a list item."""
        return DEDUCED

    def declares(self, name: str) -> bool:
        """Return whether the type has this field. False for keys of maps."""
        return False

    def is_leaf(self, value: Any) -> bool:
        if self.kind == GRANULAR:
            return not isinstance(value, dict)
        if self.kind in (KEYED_LIST, SET):
            return not isinstance(value, list)
        return True


class _Deduced(Shape):
    """The merge shape deduced from a value.

    For data without a schema: maps are granular, everything else is atomic.
    """

    __slots__ = ()


DEDUCED: Shape = _Deduced(GRANULAR)
ATOM = Shape(LEAF)


class _Struct(Shape):
    __slots__ = ("children", "type")

    def __init__(self, type_: Type) -> None:
        super().__init__(GRANULAR)
        self.type = type_
        self.children: dict[str, Shape] = {}

    def child(self, name: str) -> Shape:
        found = self.children.get(name)
        if found is None:
            field = self.type.fields.get(name)
            if field is None:
                return DEDUCED
            found = self.children[name] = _of_field(field, field.shape)
        return found

    def declares(self, name: str) -> bool:
        return name in self.type.fields


class _Container(Shape):
    """A map or list in a built-in type."""

    __slots__ = ("element",)

    def __init__(self, kind: str, keys: Keys, element: Shape) -> None:
        super().__init__(kind, keys)
        self.element = element

    def child(self, name: str) -> Shape:
        return self.element

    def item(self) -> Shape:
        return self.element


@cache
def _of_field(field: Field, remaining: str) -> Shape:
    if field.map_type == "atomic" and remaining == field.shape:
        return ATOM
    if not remaining:
        if field.code == "@":
            return _Struct(field.type) if field.map_type == "granular" else _of_type(field.type)
        return ATOM
    if remaining[0] == "{":
        return _Container(GRANULAR, NO_KEYS, _of_field(field, remaining[1:]))
    if field.list_type == "map":
        return _Container(KEYED_LIST, keys_of_field(field), _of_field(field, remaining[1:]))
    if field.list_type == "set":
        return _Container(SET, NO_KEYS, ATOM)
    return ATOM


@cache
def _of_type(type_: Type) -> Shape:
    return ATOM if type_.atomic else _Struct(type_)


class _Structural(Shape):
    """The merge shape of a custom resource, derived from its CRD's schema."""

    __slots__ = ("schema",)

    def __init__(self, schema: Obj) -> None:
        kind, keys = GRANULAR, NO_KEYS
        if schema.get("type") == "array":
            list_type = schema.get("x-kubernetes-list-type", "atomic")
            kind = {"map": KEYED_LIST, "set": SET}.get(list_type, LEAF)
            keys = keys_of_schema(schema)
        elif schema.get("x-kubernetes-map-type") == "atomic":
            kind = LEAF
        super().__init__(kind, keys)
        self.schema = schema

    def child(self, name: str) -> Shape:
        if name == "metadata" and is_type_field(self.schema, name):
            return _of_type(get_type("meta.v1.ObjectMeta"))
        return _of_schema(field_schema(self.schema, name))

    def item(self) -> Shape:
        return _of_schema(item_schema(self.schema))

    def declares(self, name: str) -> bool:
        return is_property(self.schema, name) or is_type_field(self.schema, name)


def _of_schema(schema: Obj | None) -> Shape:
    return _Structural(schema) if schema is not None and is_declared(schema) else DEDUCED


def shape_of(kind: Kind, schema: Obj | None = None) -> Shape:
    """Return the shape of a kind's objects; `schema` is a custom resource's openAPIV3Schema."""
    type_ = type_of(kind)
    return _of_type(type_) if type_ is not None else _Structural(as_resource(schema or FREE_FORM))


def element_key(shape: Shape, item: Any) -> str:
    """Return the path element of a list item in FieldsV1: `k:{"name":"c"}` or `v:"x"`."""
    if shape.kind == SET or not isinstance(item, dict):
        return "v:" + _element_text(item)
    return "k:" + _element_text(key_values(shape.keys, item))


def normal_element(element: str) -> str:
    """Return a path element as `element_key` spells it.

    Clients may spell the same item differently, and k8slite 1.8 did.
    """
    if element[:2] not in ("k:", "v:"):
        return element
    try:
        return element[:2] + _element_text(orjson.loads(element[2:]))
    except orjson.JSONDecodeError:
        return element


def _element_text(value: Any) -> str:
    return _as_go_writes(orjson.dumps(value))


@lru_cache(maxsize=1024)
def _as_go_writes(text: bytes) -> str:
    """Sort keys, write 1.0 as 1, and escape HTML. Cached, because the same few keys recur."""
    return go_json(orjson.loads(json_key(orjson.loads(text))))
