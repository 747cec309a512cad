"""Normalises nested schemas in CustomResourceDefinitions.

In Go, `items` and `additionalProperties` have their own decoders, because they can have several
types. The schemas inside are ordinary ones, so their unknown fields are dropped too.
"""

from __future__ import annotations

from typing import Any

from k8slite.api.encoding.normalise import BadValue, normalise
from k8slite.api.meta import Obj
from k8slite.api.schema import get_type

_ONE = ("items", "additionalProperties", "additionalItems", "not")
_OR_BOOLEAN = ("additionalProperties", "additionalItems")
_LISTS = ("allOf", "anyOf", "oneOf")
_MAPS = ("properties", "definitions", "patternProperties", "dependencies")


def normalise_schemas(definition: Obj) -> None:
    """Normalize the nested schemas of a CRD in place. Raises WrongType or BadValue."""
    for version in (definition.get("spec") or {}).get("versions") or ():
        schema = (version.get("schema") or {}).get("openAPIV3Schema")
        if schema is not None:
            _inside(schema)


def _whole(value: Any) -> Any:
    if isinstance(value, list):
        return list(map(_whole, value))
    if not isinstance(value, dict):
        return value
    schema = normalise(get_type("apiextensions.v1.JSONSchemaProps"), value)
    _inside(schema)
    return schema


def _inside(schema: Obj) -> None:
    for key in _ONE:
        value = schema.get(key)
        if isinstance(value, dict) or (isinstance(value, list) and key == "items"):
            schema[key] = _whole(value)
        elif key in _OR_BOOLEAN and value is not None and not isinstance(value, bool):
            raise BadValue("boolean or JSON schema expected")
        elif key == "items":
            schema.pop(key, None)
    for key in _LISTS:
        for inner in schema.get(key) or ():
            _inside(inner)
    for key in _MAPS:
        for name, inner in list((schema.get(key) or {}).items()):
            if key != "dependencies":
                _inside(inner)
            elif isinstance(inner, (dict, list)):
                schema[key][name] = _whole(inner)
            else:
                del schema[key][name]
