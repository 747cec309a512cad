"""Duration ranges such as `2s..5s`, from which the seed picks a value (pure)."""

from __future__ import annotations

import random
import re
from collections.abc import Mapping
from typing import Any, Final, Self, TypeVar

import attrs

from k8slite.grammar.fields import DURATION, DURATION_PATTERN, Invalid, Type, at, key_of

T = TypeVar("T")

_PATTERN: Final = rf"^[-+]?{DURATION_PATTERN} ?\.\. ?[-+]?{DURATION_PATTERN}$"
_SCHEMA: Final = {"type": "string", "pattern": _PATTERN}


class Range(float):
    """A duration that is still to be drawn. Its value as a float is the lower bound."""

    most: float

    def __new__(cls, least: float, most: float) -> Self:
        made = super().__new__(cls, least)
        made.most = most
        return made

    def __reduce__(self) -> tuple[type[Range], tuple[float, float]]:
        return Range, (float(self), self.most)


def drawn(value: T, rng: random.Random) -> T:
    """A step or fault with a number in place of each range. Without one, `rng` is not used."""
    fields = {each.alias: getattr(value, each.name) for each in attrs.fields(type(value))}  # type: ignore[arg-type]
    numbers = {
        name: min(max(round(rng.uniform(each, each.most), 3), float(each)), each.most)
        for name, each in fields.items()
        if isinstance(each, Range)
    }
    return attrs.evolve(value, **numbers) if numbers else value  # type: ignore[misc]


def _is_range(value: Any) -> bool:
    """Whether a value is written as a range. Rejects unsupported range notations."""
    is_pair = isinstance(value, list | tuple) and len(value) == 2
    is_bounds = isinstance(value, Mapping) and set(value) == {"min", "max"}
    if is_pair or is_bounds or re.fullmatch(r"\d[\w.]* ?(-|to) ?\d[\w.]*s", str(value)):
        raise Invalid("a range of durations is written with two dots, as in 2s..5s")
    return isinstance(value, str) and ".." in value


def _or_range(kind: Type) -> Type:
    def read(value: Any) -> Any:
        if not _is_range(value):
            return kind.read(value)
        least, most = (kind.read(end.strip()) for end in value.split("..", 1))
        if not least <= most < float("inf"):
            raise Invalid("a range goes from the shorter time to the longer one, as in 2s..5s")
        return Range(least, most)

    def write(value: Any) -> Any:
        if isinstance(value, Range):
            return f"{kind.write(float(value))}..{kind.write(value.most)}"
        return kind.write(value)

    about = {key: each for key, each in kind.schema.items() if key == "description"}
    return Type(read, {**about, "anyOf": [kind.schema, _SCHEMA]}, write, kind.unit)


DURATION_OR_RANGE: Final = _or_range(DURATION)


def with_ranges(plain: Type, cls: type) -> Type:
    """The type of a fault's step, in which each option that is a duration may be a range."""
    fields = (each for each in attrs.fields(cls) if each.metadata.get("type"))
    times = {key_of(each): each for each in fields if each.metadata["type"].unit == "s"}
    kinds = {key: _or_range(field.metadata["type"]) for key, field in times.items()}

    def read(body: Any) -> Any:
        ranges = {}
        is_fields = isinstance(body, Mapping) and "apiVersion" not in body
        for key in [key for key in body if key in times] if is_fields else ():
            with at(key):
                if _is_range(body[key]):
                    ranges[key] = kinds[key].read(body[key])
        if not ranges:
            return plain.read(body)
        # Both ends must fit the other options.
        ends = [
            {**body, **{key: body[key].split("..")[n].strip() for key in ranges}} for n in (0, 1)
        ]
        fault, _ = map(plain.read, ends)
        return attrs.evolve(fault, **{times[key].alias: each for key, each in ranges.items()})

    def write(fault: Any) -> Any:
        values = {key: getattr(fault, field.name) for key, field in times.items()}
        ranges = {k: kinds[k].write(each) for k, each in values.items() if isinstance(each, Range)}
        return {**plain.write(fault), **ranges}

    def widened(schema: Mapping[str, Any]) -> Mapping[str, Any]:
        if "anyOf" in schema:
            return {**schema, "anyOf": [widened(each) for each in schema["anyOf"]]}
        if not (known := schema.get("properties")):
            return schema
        wider = {k: _or_range(Type(str, known[k])).schema for k in times if k in known}
        return {**schema, "properties": {**known, **wider}}

    return Type(read, widened(plain.schema), write)
