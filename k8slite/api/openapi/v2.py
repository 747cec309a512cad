"""OpenAPI v2 (Swagger): combines the v3 documents, for clients without v3. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache, lru_cache
from typing import Any, NamedTuple

import orjson

from k8slite.api.caches import json_to_keep
from k8slite.api.meta import Obj
from k8slite.api.openapi.v3 import INFO, SECURITY, is_built_in

DOCUMENTS_MAX = 1024
"""How many converted groups and versions are cached."""
_V3 = "#/components/schemas/"
_V2 = "#/definitions/"
_OMITTED = frozenset(("oneOf", "anyOf", "not", "nullable", "default"))
"""Keywords that v2 does not have, and defaults, which kube-apiserver publishes only in v3."""
_PRESERVE = "x-kubernetes-preserve-unknown-fields"
_TYPES = ("apiVersion", "kind")
_GVK = "x-kubernetes-group-version-kind"
_TAGS = (_GVK, "x-kubernetes-selectable-fields")
_METHODS = ("get", "post", "put", "patch", "delete", "options", "head")


class Part(NamedTuple):
    """A converted v3 document: JSON by definition name, and by path."""

    definitions: dict[str, bytes]
    paths: dict[str, bytes]


class PerDocument:
    """Caches a conversion. Results for built-in documents stay; the others can be forgotten."""

    def __init__(self, convert: Callable[[bytes], Part]) -> None:
        self._built_in = cache(convert)
        self.others = lru_cache(maxsize=DOCUMENTS_MAX)(convert)

    def __call__(self, document: bytes) -> Part:
        return (self._built_in if is_built_in(document) else self.others)(document)


@PerDocument
def part(document: bytes) -> Part:
    """Convert the document of one group and version. Cached, since most never change."""
    given = orjson.loads(document)
    schemas = given["components"]["schemas"].items()
    return Part(
        {name: json_to_keep(_schema(schema)) for name, schema in schemas},
        {path: json_to_keep(_path(item)) for path, item in given["paths"].items()},
    )


HEAD = {
    "swagger": "2.0",
    "info": INFO,
    "securityDefinitions": SECURITY,
    "security": [{name: []} for name in SECURITY],
}


def swagger(documents: Iterable[bytes]) -> bytes:
    """Return one document for all groups and versions, as JSON."""
    definitions: dict[str, orjson.Fragment] = {}
    paths: dict[str, orjson.Fragment] = {}
    for each in map(part, documents):
        for name, schema in each.definitions.items():
            definitions.setdefault(name, orjson.Fragment(schema))
        paths |= {path: orjson.Fragment(item) for path, item in each.paths.items()}
    return json_to_keep({**HEAD, "paths": paths, "definitions": definitions})


def _schema(schema: Any) -> Any:
    if isinstance(schema, list):
        return [_schema(each) for each in schema]
    if not isinstance(schema, dict):
        return schema
    if schema.get(_PRESERVE) is True and _GVK in schema:
        return {"type": "object", **{key: schema[key] for key in _TAGS if key in schema}}
    found: Obj = {}
    for key, value in schema.items():
        if key == "$ref" and isinstance(value, str):
            found[key] = value.replace(_V3, _V2)
        elif key == "allOf" and isinstance(value, list) and len(value) == 1:
            found.update(_schema(value[0]))
        elif key in ("enum", *_TAGS):
            found[key] = value
        elif key == "properties":  # its keys are names, not keywords
            found[key] = {name: _schema(each) for name, each in value.items()}
        elif key not in _OMITTED:
            found[key] = _schema(value)
    if "oneOf" in schema and "type" not in found:
        found["type"] = "string"
    return _loosened(schema, found)


def _loosened(schema: Obj, found: Obj) -> Obj:
    """Drop types that v2 clients would enforce too strictly: they reject null, and unknown fields
    beside known ones. kube-apiserver does the same for custom resources.
    """
    nullable = schema.get("nullable") is True
    preserves = schema.get(_PRESERVE) is True
    dropped = {"items", "properties"} if nullable or preserves else set()
    untyped = nullable or (preserves and found.get("type") == "object")
    if untyped or (found.get("type") == "array" and ("items" in dropped or "items" not in found)):
        dropped.add("type")
    properties = schema.get("properties")
    if isinstance(properties, dict) and isinstance(found.get("required"), list):
        unsaid = _TYPES if dropped and schema.get("x-kubernetes-embedded-resource") else ()
        found["required"] = [
            name
            for name in found["required"]
            if name not in unsaid and not (properties.get(name) or {}).get("nullable")
        ]
        if not found["required"]:
            dropped.add("required")
    return {key: value for key, value in found.items() if key not in dropped}


def _path(item: Obj) -> Obj:
    found: Obj = {}
    for key, value in item.items():
        if key in _METHODS:
            found[key] = _operation(value)
        elif key == "parameters":
            found[key] = [_parameter(each) for each in value]
    return found


def _parameter(parameter: Obj) -> Obj:
    rest = {key: value for key, value in parameter.items() if key != "schema"}
    return {**parameter.get("schema", {}), **rest}


def _operation(operation: Obj) -> Obj:
    found = {k: v for k, v in operation.items() if k not in ("requestBody", "responses")}
    found |= {"schemes": ["https"], "consumes": ["*/*"], "responses": {}}
    parameters = [_parameter(each) for each in operation.get("parameters") or ()]
    if body := operation.get("requestBody"):
        found["consumes"] = list(body["content"])
        required = {"required": True} if body.get("required") else {}
        parameters.append({"name": "body", "in": "body", **required, **_first(body["content"])})
    for code, answer in operation["responses"].items():
        told = found["responses"][code] = {"description": answer.get("description", "OK")}
        if content := answer.get("content"):
            found["produces"] = list(content)
            told |= _first(content)
    return {**found, "parameters": parameters} if parameters else found


def _first(content: Obj) -> Obj:
    """Convert the first media type's schema, because v2 has one schema for all of them."""
    return {"schema": _schema(next(iter(content.values()))["schema"])}
