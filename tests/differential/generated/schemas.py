"""Random structural schemas, values that mostly fit them, and updates of those values."""

from __future__ import annotations

from itertools import count
from random import Random
from typing import Any

from k8slite.api.meta import Obj, copy
from tests.differential.generated.grammar import pick
from tests.differential.generated.texts import text

RULES, LIST_TYPE = "x-kubernetes-validations", "x-kubernetes-list-type"
PRESERVE, EMBEDDED = "x-kubernetes-preserve-unknown-fields", "x-kubernetes-embedded-resource"
EITHER, KEYS = "x-kubernetes-int-or-string", "x-kubernetes-list-map-keys"
MAP_TYPE = "x-kubernetes-map-type"
_NAMES = ("a", "b", "c", "a-b", "5xx", "namespace", "x.y")
_FORMATS = ("date", "date-time", "duration", "byte", "ipv4", "uuid", "int32", "unknown")
_JUNK = (None, None, 1, 1.5, 2.0, "a", "", True, [], {}, [1], {"z": {"y": None}}, 2**31)
_FREE_SCALARS = (None, 0, False, 1, True, 1.5, "", "a", "<&>")
_METADATA = (
    {"name": "a"}, {"name": "b", "labels": {"l": "a"}}, {"labels": {"m": "b"}},
    {"finalizers": ["a/b"]}, {"finalizers": ["c/d"]},
)  # fmt: skip
_ODD_METADATA = ({"lables": {}}, {"creationTimestamp": None}, {"labels": {}}, None)
_LIMITS: dict[str, Obj] = {
    "string": {"maxLength": 3, "minLength": 2, "pattern": "^a", "enum": ["a", "abc"]},
    "integer": {"maximum": 2, "minimum": 1, "multipleOf": 2, "enum": [1, 2], "format": "int32"},
    "number": {"maximum": 1.5, "minimum": 1, "multipleOf": 0.5, "exclusiveMaximum": True},
    "boolean": {"enum": [True]},
    "array": {"maxItems": 2, "minItems": 1},
    "object": {"maxProperties": 2, "minProperties": 1, "required": ["a"]},
    "": {"maxLength": 2, "pattern": "%$", "minimum": 1},
}
_ANY_RULE = """self == oldSelf ; self == oldSelf ; self != oldSelf ; false ; self == self
    !oldSelf.hasValue() || oldSelf.value() == self ; oldSelf.hasValue() ; self != null"""
_RULES = {
    "string": "self.size() < 3 ; self.startsWith('a') ; self >= oldSelf ; string(self) != 'a'",
    "integer": "self > 1 ; self >= oldSelf ; 2 / self == 1",
    "number": "self > 1.0 ; type(self) == double",
    "boolean": "self",
    "array": "size(self) < 2 ; oldSelf.all(x, x in self) ; size(self + oldSelf) == size(self)"
    " ; self[0] == self[1] ; self + oldSelf == oldSelf + self",
    "object": "has(self.a) ; has(self.a__dash__b) ; self.a == oldSelf.a ; size(self) < 2"
    " ; self.?b == oldSelf.?b ; has(self.__namespace__) ; self.metadata.name == 'a' ; 'a' in self"
    " ; has(self.metadata.labels) ; self.kind == 'A' ; self.a == null ; has(self.a.a)",
    "": "type(self) == int ; self > 1 ; self.matches('%$')",
}


def random_schema(rng: Random, depth: int = 3) -> Obj:
    """Return a schema with types, enums and defaults, but without other limits and rules."""
    kinds = ["string", "string", "integer", "number", "boolean", "either", "anything"]
    kind = rng.choice(kinds + ["object", "object", "map", "array", "set", "keyed"] * depth)
    schema = _typed(rng, kind, depth - 1)
    if schema.get("type") in ("object", "array") and rng.random() < 0.15:
        schema[PRESERVE] = True
    if schema.get("type") == "object" and rng.random() < 0.15:
        schema[MAP_TYPE] = rng.choice(("atomic", "atomic", "granular"))
    if rng.random() < 0.12:
        schema["nullable"] = True
    if rng.random() < 0.1:
        schema["default"] = value(rng, schema, 0)
    return schema


def _typed(rng: Random, kind: str, depth: int) -> Obj:
    match kind:
        case "either":
            return {EITHER: True}
        case "anything":
            return {PRESERVE: True, **rng.choice(({}, {}, {"type": "object"}))}
        case "map":
            extra = rng.random() < 0.7 if rng.random() < 0.2 else random_schema(rng, depth)
            return {"type": "object", "additionalProperties": extra}
        case "array":
            return {"type": "array", "items": random_schema(rng, depth)}
        case "set":
            items = _typed(rng, rng.choice(("string", "integer", "number", "boolean", "either")), 0)
            if rng.random() < 0.05:
                items = {"type": "object", MAP_TYPE: "atomic", "properties": {"a": items}}
            return {"type": "array", LIST_TYPE: "set", "items": items}
        case "keyed":
            keys = {"a": {"type": rng.choice(("integer", "string"))}}
            if rng.random() < 0.3:
                keys["c"] = {"type": "string", "default": "a"}
            properties = {**keys, "b": random_schema(rng, depth)}
            items = {"type": "object", "properties": properties, "required": ["a"]}
            return {"type": "array", LIST_TYPE: "map", KEYS: [*keys], "items": items}
        case "object":
            return _struct(rng, depth)
        case "string" if rng.random() < 0.3:
            return {"type": kind, "format": rng.choice(_FORMATS)}
        case "string" | "integer" | "boolean" if rng.random() < 0.15:
            return {"type": kind, "enum": _LIMITS[kind]["enum"]}
    return {"type": kind}


def _struct(rng: Random, depth: int) -> Obj:
    names = ["a", *rng.sample(_NAMES, rng.randrange(3))][rng.random() < 0.2 :]
    schema = {"type": "object", "properties": {n: random_schema(rng, depth) for n in names}}
    if names and rng.random() < 0.1:
        schema["required"] = names[:1]
    if names and rng.random() < 0.1:
        alternatives = [{"required": [name]} for name in schema["properties"]]
        schema[rng.choice(("oneOf", "anyOf"))] = alternatives
    if rng.random() < 0.2:
        schema |= {EMBEDDED: True} if names else {EMBEDDED: True, PRESERVE: True}
    return schema


def other_version(rng: Random, schema: Obj) -> Obj:
    """Return a copy of a schema with a few more or fewer fields, and other defaults."""
    other = copy(schema)

    def vary(place: Obj) -> None:
        place.pop("default", None)  # it may not fit the new fields
        properties = place.get("properties", {})
        for inner in (place.get("items"), place.get("additionalProperties"), *properties.values()):
            if isinstance(inner, dict) and LIST_TYPE not in inner:
                vary(inner)
        is_named_elsewhere = not place.keys().isdisjoint(("required", "oneOf", "anyOf"))
        if len(properties) > 1 and not is_named_elsewhere and rng.random() < 0.3:
            del properties[rng.choice([*properties])]
        if properties and rng.random() < 0.4:
            properties["new"] = {"type": "string", **rng.choice(({}, {"default": "n"}))}
        if place.get("type") in ("string", "integer", "boolean") and rng.random() < 0.2:
            place["default"] = value(rng, place, 0)

    vary(other)
    return other


def tightened(rng: Random, loose: Obj) -> Obj:
    """Return a copy of a schema with limits and numbered rules."""
    strict, numbers = copy(loose), count()

    def tighten(schema: Obj) -> None:
        type_ = schema.get("type", "")
        limits = [{key: limit} for key, limit in _LIMITS[type_].items()]
        if rng.random() < 0.25:
            schema |= rng.choice(limits)
        if rng.random() < 0.08:
            key = rng.choice(("anyOf", "oneOf", "allOf", "not"))
            schema[key] = rng.choice(limits) if key == "not" else rng.choices(limits, k=2)
        if rng.random() < 0.35:
            rule = pick(rng, rng.choice((_ANY_RULE, _RULES[type_])))
            optional = {"optionalOldSelf": True} if "hasValue" in rule else {}
            schema[RULES] = [{"rule": rule, "message": f"r{next(numbers)}", **optional}]
        inner = [schema.get("items"), schema.get("additionalProperties")]
        for each in (*inner, *schema.get("properties", {}).values()):
            if isinstance(each, dict):
                tighten(each)

    tighten(strict)
    return strict


def value(rng: Random, schema: Any, junk: float) -> Any:
    """Return a value for a schema. `junk` is the chance that each part ignores its schema."""
    if rng.random() < junk:
        return copy(rng.choice(_JUNK))
    if isinstance(schema, bool) or not (schema.get("type") or schema.get(EITHER)):
        return free_value(rng)
    if "enum" in schema:
        return rng.choice(schema["enum"])
    if schema.get("nullable") and rng.random() < 0.3:
        return None
    match schema.get("type"):
        case "array":
            return [value(rng, schema["items"], junk) for _ in range(rng.randrange(4))]
        case "object":
            return _object(rng, schema, junk)
        case "string" if schema.get("format") in _FORMATS[:6]:
            return text(rng, schema["format"], junk)
        case "string":
            return text(rng, "text", 0) if rng.random() < 0.9 else "<&>"
        case "integer":
            return rng.choice((0, 1, 2, 3, 4, -1))
        case "number":
            return rng.choice((0, 1, 1.5, 0.3, 2, -2.25, 3.0))
        case "boolean":
            return rng.random() < 0.5
    return rng.choice((1, 2, "5%", "abc"))


def free_value(rng: Random, depth: int = 3) -> Any:
    """Return any JSON value, such as a list of maps. Some scalars are equal only in Python."""
    kind = rng.randrange(3) if depth else 0
    if kind == 0:
        return rng.choice(_FREE_SCALARS)
    items = [free_value(rng, depth - 1) for _ in range(rng.randrange(3))]
    return items if kind == 1 else dict(zip("xy", items, strict=False))


def _object(rng: Random, schema: Obj, junk: float) -> Obj:
    found = {
        name: value(rng, inner, junk)
        for name, inner in schema.get("properties", {}).items()
        if name in schema.get("required", ()) or rng.random() < 0.85
    }
    if (extra := schema.get("additionalProperties")) is not None:
        names = rng.sample("abc", rng.randrange(4 if extra else 2))
        found |= {name: value(rng, extra, junk) for name in names}
    elif rng.random() < (0.7 if schema.get(PRESERVE) else junk * 4):
        found["unknown"] = value(rng, True, 0)
    if schema.get(EMBEDDED):
        metadata = copy(rng.choice(_ODD_METADATA if rng.random() < junk * 4 else _METADATA))
        found |= {"apiVersion": "v1", "kind": "A", "metadata": metadata}
    return found


def changed(rng: Random, schema: Any, old: Any) -> Any:
    """Return a value in which one part is replaced, removed or reordered."""
    is_free = schema is True or not (schema.get("type") or schema.get(EITHER))
    if is_free and old in (0, 1):
        return int(old) if isinstance(old, bool) else bool(old)
    if not (old and isinstance(old, dict | list)) or rng.random() < 0.15:
        return value(rng, schema, 0.03)
    schema = {} if schema is True else schema
    new, chance = old.copy(), rng.random()
    key = rng.choice([*old] if isinstance(old, dict) else range(len(old)))
    if chance < 0.15:
        del new[key]
    elif chance < 0.22:
        new[key] = None
    elif isinstance(new, list) and chance < 0.4:
        new.reverse()
    elif key == "metadata":
        new[key] = copy(rng.choice(_METADATA))
    else:
        other = schema.get("items") or schema.get("additionalProperties") or True
        new[key] = changed(rng, schema.get("properties", {}).get(key, other), old[key])
    return new


def sample_schema(rng: Random) -> Obj:
    """Return a schema with the fields in `SAMPLE_FIELDS`, and with random bounds."""

    def bounded(key: str, **schema: Any) -> Obj:
        bound = rng.choice((None, 30, 30, 50, 64, 100, 1000))
        return schema | ({key: bound} if bound else {})

    def array(items: Obj, **more: Any) -> Obj:
        return bounded("maxItems", type="array", items=items, **more)

    def string(**more: Any) -> Obj:
        return bounded("maxLength", type="string", **more)

    integer = {"type": "integer"}
    item = {"type": "object", "properties": {"name": string(), "size": integer}}
    item["required"] = ["name"]
    properties = {
        "flag": {"type": "boolean"},
        "count": integer,
        "ratio": {"type": "number"},
        "text": string(),
        "some-name": string(),
        "namespace": string(),
        "choice": {"type": "string", "enum": ["a", "abc"]},
        "data": string(format="byte"),
        "when": {"type": "string", "format": "date-time"},
        "day": {"type": "string", "format": "date"},
        "span": {"type": "string", "format": "duration"},
        "either": bounded("maxLength", **{EITHER: True}),
        "maybe": {**integer, "nullable": True},
        "numbers": array(integer),
        "words": array(string()),
        "set": array(string(), **{LIST_TYPE: "set"}),
        "rows": array(array(integer)),
        "sizes": bounded("maxProperties", type="object", additionalProperties=integer),
        "item": item,
        "items": array(item, **{LIST_TYPE: "map", KEYS: ["name"]}),
    }
    return {"type": "object", "properties": properties}


SAMPLE_FIELDS = {
    "flag": "b", "count": "i", "ratio": "d", "text": "s", "some__dash__name": "s", "choice": "s",
    "data": "y", "when": "t", "day": "t", "span": "e", "either": "i", "maybe": "i", "numbers": "I",
    "words": "S", "set": "S", "rows": "N", "sizes": "M", "item": "O", "items": "L",
    "namespace": "s",
}  # fmt: skip


def sample_value(rng: Random, schema: Obj) -> Obj:
    """Return a valid value for a `sample_schema`."""
    found = {name: value(rng, inner, 0) for name, inner in schema["properties"].items()}
    return found | {
        "choice": "abc",
        "data": rng.choice(("YQ==", "YWJj")),
        "when": rng.choice(("2020-02-29T23:59:59Z", "2001-01-01T00:00:00.25+05:30")),
        "day": "2020-02-29",
        "span": rng.choice(("1h30m", "3 days")),
        "set": [*dict.fromkeys(found["set"])],
        "items": [*{item["name"]: item for item in found["items"]}.values()],
    }
