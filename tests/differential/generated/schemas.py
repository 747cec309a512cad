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
_NAMES = ("a", "b", "c", "a-b", "5xx", "namespace", "x.y")
_FORMATS = ("date", "date-time", "duration", "byte", "ipv4", "uuid", "int32", "unknown")
_JUNK = (None, None, 1, 1.5, 2.0, "a", "", True, [], {}, [1], {"z": {"y": None}}, 2**31)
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
    """Return a schema with types and defaults, but without limits and rules."""
    kinds = ["string", "string", "integer", "number", "boolean", "either", "anything"]
    kind = rng.choice(kinds + ["object", "object", "map", "array", "set", "keyed"] * depth)
    schema = _typed(rng, kind, depth - 1)
    if rng.random() < 0.12:
        schema["nullable"] = True
    if rng.random() < 0.1:
        schema["default"] = value(rng, schema, 0)
    return schema


def _typed(rng: Random, kind: str, depth: int) -> Obj:
    match kind:
        case "either" | "anything":
            return {EITHER if kind == "either" else PRESERVE: True}
        case "map":
            extra = rng.random() < 0.1 or random_schema(rng, depth)
            return {"type": "object", "additionalProperties": extra}
        case "array":
            schema = {"type": "array", "items": random_schema(rng, depth)}
            return schema | ({PRESERVE: True} if rng.random() < 0.1 else {})
        case "set":
            items = _typed(rng, rng.choice(("string", "integer", "number")), 0)
            return {"type": "array", LIST_TYPE: "set", "items": items}
        case "keyed":
            properties = {"a": {"type": "integer"}, "b": random_schema(rng, depth)}
            items = {"type": "object", "properties": properties, "required": ["a"]}
            return {"type": "array", LIST_TYPE: "map", KEYS: ["a"], "items": items}
        case "object":
            names = ["a", *rng.sample(_NAMES, rng.randrange(3))][rng.random() < 0.2 :]
            schema = {"type": "object", "properties": {n: random_schema(rng, depth) for n in names}}
            return schema | {key: True for key in (PRESERVE, EMBEDDED) if rng.random() < 0.2}
        case "string" if rng.random() < 0.3:
            return {"type": kind, "format": rng.choice(_FORMATS)}
    return {"type": kind}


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
    if schema is True or rng.random() < junk or not (schema.get("type") or schema.get(EITHER)):
        return copy({"v": rng.choice(_JUNK)})["v"]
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
            return text(rng, "text", 0)
        case "integer":
            return rng.choice((0, 1, 2, 3, 4, -1))
        case "number":
            return rng.choice((0, 1, 1.5, 0.3, 2, -2.25))
        case "boolean":
            return rng.random() < 0.5
    return rng.choice((1, 2, "5%", "abc"))


def _object(rng: Random, schema: Obj, junk: float) -> Obj:
    found = {
        name: value(rng, inner, junk)
        for name, inner in schema.get("properties", {}).items()
        if name in schema.get("required", ()) or rng.random() < 0.85
    }
    if extra := schema.get("additionalProperties"):
        found |= {name: value(rng, extra, junk) for name in rng.sample("abc", rng.randrange(4))}
    elif rng.random() < (0.7 if schema.get(PRESERVE) else junk * 4):
        found["unknown"] = value(rng, True, 0)
    if schema.get(EMBEDDED):
        metadata = {"name": rng.choice("ab"), "labels": {"l": rng.choice("ab")}}
        found |= {"apiVersion": "v1", "kind": "A", "metadata": metadata}
    return found


def changed(rng: Random, schema: Any, old: Any) -> Any:
    """Return a value in which one part is replaced, removed or reordered."""
    if (
        not (old and isinstance(old, dict | list) and isinstance(schema, dict))
        or rng.random() < 0.15
    ):
        return value(rng, schema, 0.03)
    new, chance = old.copy(), rng.random()
    key = rng.choice([*old] if isinstance(old, dict) else range(len(old)))
    if chance < 0.15:
        del new[key]
    elif isinstance(new, list) and chance < 0.4:
        new.reverse()
    elif key == "metadata":
        new[key] = {"name": "a", "labels": {"l": "c"}}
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
