"""Reads values from the plain data of a file, writes them back, and describes them. Pure.

A `Type` does all three, so that the reader, the writer and the JSON Schema cannot disagree. The
fields of a frozen class are declared with `option`, and `record` makes the type of the class:

    @attrs.frozen(kw_only=True)
    class Gap:
        longest: float = option(DURATION, "the longest time without a write", key="max")

    record(Gap).read({"max": "2s"}) == Gap(longest=2.0)
"""

from __future__ import annotations

import contextlib
import difflib
import json
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from datetime import timedelta
from typing import Any, Final

import attrs

from raftkv.base.duration import PATTERN, seconds_of

Key = str | int
LISTED_MAX: Final = 30


class Invalid(ValueError):
    """A mistake in the data. `path` has the keys and indexes that lead to it."""

    def __init__(self, message: str, *path: Key) -> None:
        super().__init__(message)
        self.message = message
        self.path = path

    def __str__(self) -> str:
        steps = "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in self.path)
        return f"{steps.removeprefix('.')}: {self.message}" if steps else self.message


@contextlib.contextmanager
def at(*path: Key) -> Iterator[None]:
    """Turn each ValueError of the block into an `Invalid` below this path."""
    try:
        yield
    except Invalid as error:
        raise Invalid(error.message, *path, *error.path) from None
    except ValueError as error:
        field = getattr(error, "field", "")
        raise Invalid(str(error), *path, *([field] if field else [])) from None


def unknown(what: str, word: object, valid: Collection[str]) -> str:
    """Build the error message for a value that is not in `valid`, suggesting the closest match."""
    lowered = {each.lower(): each for each in valid}
    near = difflib.get_close_matches(str(word).lower(), lowered, n=1, cutoff=0.55)
    hint = f": did you mean {lowered[near[0]]!r}?" if near else "."
    known = f" Valid: {', '.join(valid)}" if 0 < len(valid) <= LISTED_MAX else ""
    return f"unknown {what} {str(word)!r}{hint}{known}"


def shown(value: object) -> str:
    """Describe an invalid value briefly, for an error message."""
    if value is None:
        return "nothing"
    if isinstance(value, list | tuple | Mapping):
        return "a mapping" if isinstance(value, Mapping) else "a list"
    text = json.dumps(value, ensure_ascii=False, default=str)
    return text if len(text) <= 60 else f"{text[:57]}..."


def _same(value: Any) -> Any:
    return value


@attrs.frozen(eq=False)
class Type:
    """A field type: a parser (which raises ValueError), a JSON Schema and a serializer."""

    read: Callable[[Any], Any]
    schema: Mapping[str, Any]
    write: Callable[[Any], Any] = _same
    unit: str = ""
    """The unit that a bare number has in a flag or in Python, such as `s`. Files must write it."""


# Scalars


def _read_text(value: Any) -> str:
    if not isinstance(value, str):
        quote = ": put it in quotes" if isinstance(value, int | float) else ""
        raise Invalid(f"must be text, not {shown(value)}{quote}")
    if "\0" in value:
        raise Invalid("must not contain a zero byte")
    return value


def _read_boolean(value: Any) -> bool:
    if not isinstance(value, bool):
        raise Invalid(f"must be true or false, not {shown(value)}")
    return value


def _read_duration(value: Any) -> float:
    if isinstance(value, timedelta):
        return seconds_of(value)
    text = "" if isinstance(value, bool) else str(value).strip()
    if re.fullmatch(r"\d+(\.\d*)?|\.\d+", text):
        raise Invalid(f"the duration {text} has no unit: write {text}s or {text}ms")
    if not re.fullmatch(DURATION_PATTERN, text):
        raise Invalid(f"must be a duration such as 200ms, 5s or 1m30s, not {shown(value)}")
    return seconds_of(text)


def _read_positive_duration(value: Any) -> float:
    seconds = _read_duration(value)
    if not seconds:
        raise Invalid("must be longer than 0s")
    return seconds


def duration_text(seconds: float) -> str:
    """Format a duration in file notation, to the nanosecond: `200ms`, `1.5s`, `10m`."""
    if seconds >= 60 and seconds % 60 == 0:
        return f"{seconds / 60:.0f}m"
    amount, unit = (f"{seconds * 1000:.6f}", "ms") if 0 < seconds < 1 else (f"{seconds:.9f}", "s")
    return amount.rstrip("0").rstrip(".") + unit


def _read_percent(value: Any) -> float:
    match = re.fullmatch(r"(\d+(?:\.\d+)?) ?%", value.strip()) if isinstance(value, str) else None
    if match is None or float(match[1]) > 100:
        raise Invalid(f"must be a percentage from 0% to 100%, with its sign, not {shown(value)}")
    return float(match[1]) / 100


DURATION_PATTERN: Final = f"(?=[0-9.]){PATTERN}"

TEXT: Final = Type(_read_text, {"type": "string"})
"""The type of an option that is a string."""
BOOLEAN: Final = Type(_read_boolean, {"type": "boolean"})
"""The type of an option that is true or false."""
DURATION: Final = Type(
    _read_duration, {"type": "string", "pattern": f"^{DURATION_PATTERN}$"}, duration_text, "s"
)
"""The type of a duration: seconds in Python, and written with a unit, such as `2s`."""
POSITIVE_DURATION: Final = attrs.evolve(DURATION, read=_read_positive_duration)
PERCENT: Final = Type(
    _read_percent,
    {"type": "string", "pattern": r"^\d+(\.\d+)? ?%$"},
    lambda share: f"{share * 100:.10g}%",
)
"""The type of a share: from 0 to 1 in Python, and written as `20%`."""


def integer(low: int, high: int) -> Type:
    """The type of an option that is a whole number from `low` to `high`."""

    def read(value: Any) -> int:
        if type(value) is not int or not low <= value <= high:
            hint = ": remove the quotes" if isinstance(value, str) and value.isdecimal() else ""
            raise Invalid(f"must be a whole number from {low} to {high}, not {shown(value)}{hint}")
        return value

    return Type(read, {"type": "integer", "minimum": low, "maximum": high})


def number(low: float, high: float) -> Type:
    """The type of an option that is a number from `low` to `high`."""

    def read(value: Any) -> float:
        if type(value) not in (int, float) or not low <= value <= high:
            raise Invalid(f"must be a number from {low:g} to {high:g}, not {shown(value)}")
        return float(value)

    def write(value: float) -> float:
        return int(value) if value == int(value) else value

    return Type(read, {"type": "number", "minimum": low, "maximum": high}, write)


def choice(*words: str) -> Type:
    """Create an option type that accepts only the given strings."""

    def read(value: Any) -> str:
        if not isinstance(value, str) or value not in words:
            raise Invalid(unknown("value", value, words))
        return value

    return Type(read, {"enum": list(words)})


def matching(pattern: str, description: str) -> Type:
    """Create a field type for text matching `pattern`. `description` completes "must be ..."."""

    def read(value: Any) -> str:
        if not isinstance(value, str) or not re.fullmatch(pattern, value):
            raise Invalid(f"must be {description}, not {shown(value)}")
        return value

    return Type(read, {"type": "string", "pattern": f"^({pattern})$"})


NAME: Final = matching(
    r"[A-Za-z0-9][-_.A-Za-z0-9]{0,99}", "a name of letters, digits, dashes and dots"
)


# Collections


def mapping(value: Any) -> Mapping[str, Any]:
    """Check that a value is a mapping and return it, treating None as an empty mapping."""
    if value is not None and not isinstance(value, Mapping):
        raise Invalid(f"must be a mapping, not {shown(value)}")
    return value or {}


def list_of(item: Type, *, at_least: int = 0, at_most: int = 5_000) -> Type:
    """Create a field type that parses a list into a tuple.

    The entries are counted first, since their readers may compare each with all others.
    """

    def read(value: Any) -> tuple[Any, ...]:
        if value is not None and not isinstance(value, list | tuple):
            raise Invalid(f"must be a list (each entry starts with '- '), not {shown(value)}")
        if len(value or ()) < at_least:
            raise Invalid(f"must have at least {at_least} {'entries' if at_least > 1 else 'entry'}")
        if (count := len(value or ())) > at_most:
            raise Invalid(f"must have at most {at_most:,} entries, not {count:,}")
        items = []
        for index, each in enumerate(value or ()):
            with at(index):
                items.append(item.read(each))
        return tuple(items)

    kinds: Any = "array" if at_least else ["array", "null"]
    schema = {"type": kinds, "items": item.schema, "minItems": at_least}
    return Type(read, schema, lambda items: [item.write(each) for each in items])


def option(
    kind: Type | None,
    description: str,
    default: Any = attrs.NOTHING,
    *,
    key: str = "",
    is_criterion: bool = False,
) -> Any:
    """Declare an option's type, help and default. `key` defaults to its name in camel case.

    An option that is left empty in a file gets its default, unless it `is_criterion` of a check:
    `contains: #ok` is empty in YAML, and ignoring it would let the check pass.
    """
    metadata = {"type": kind, "help": description, "key": key, "is_criterion": is_criterion}
    return attrs.field(default=default, metadata=metadata)


def key_of(field: Any) -> str:
    """The key in files of a field that `option` has declared."""
    first, *rest = field.name.split("_")
    key: str = field.metadata["key"] or first + "".join(word.title() for word in rest)
    return key


def _default_of(field: Any, value: Any) -> Any:
    default = field.default
    return default.factory(value) if getattr(default, "takes_self", False) else default


def record(cls: type, *, short: str = "", **later: Type) -> Type:
    """The type of a class whose fields are options. Defaults are not written.

    `short`: the key whose value may stand for the whole mapping, as in `run: date`. `later`: by
    name, the types of the fields that were declared with None, such as recursive ones.
    """
    fields = {key_of(field): field for field in attrs.fields(cls) if "type" in field.metadata}
    types = {key: field.metadata["type"] or later[field.name] for key, field in fields.items()}
    required = [key for key, field in fields.items() if field.default is attrs.NOTHING]

    def read(value: Any) -> Any:
        if short and value is not None and not isinstance(value, Mapping):
            value = {short: value}
        arguments = {}
        for key, each in mapping(value).items():
            if key not in fields:
                raise Invalid(unknown("field", key, fields), key)
            try:  # The type is asked first, since some give an empty value a meaning.
                with at(key):
                    arguments[fields[key].name] = types[key].read(each)
            except Invalid:
                if each is not None or key in required or fields[key].metadata.get("is_criterion"):
                    raise
        for key in required:
            if fields[key].name not in arguments:
                raise Invalid(f"{key!r} is missing: {fields[key].metadata['help']}")
        return cls(**arguments)

    def write(value: Any) -> Any:
        written = {
            key: types[key].write(getattr(value, field.name))
            for key, field in fields.items()
            if getattr(value, field.name) != _default_of(field, value)
        }
        is_short = list(written) == [short] and not isinstance(written[short], Mapping)
        return written[short] if is_short else written

    properties = {
        key: {**types[key].schema, "description": field.metadata["help"]}
        for key, field in fields.items()
    }
    schema: dict[str, Any] = {
        "type": "object" if required else ["object", "null"],
        "description": (cls.__doc__ or "").partition("\n")[0],
        "properties": properties,
        "required": required,
        "additionalProperties": False,
    }
    return Type(read, {"anyOf": [properties[short], schema]} if short else schema, write)


def allowing_empty(schema: Any) -> Any:
    """Return a JSON Schema that also accepts null for the optional fields of all records in it."""
    if isinstance(schema, list):
        return [allowing_empty(each) for each in schema]
    if not isinstance(schema, Mapping):
        return schema
    wider = {key: allowing_empty(each) for key, each in schema.items()}
    if isinstance(required := wider.get("required"), list) and "properties" in wider:
        inner = wider["properties"].items()
        wider["properties"] = {k: each if k in required else _or_null(each) for k, each in inner}
    return wider


def _or_null(schema: dict[str, Any]) -> dict[str, Any]:
    types = [schema["type"]] if isinstance(schema.get("type"), str) else schema.get("type", [])
    wider = {
        "type": list(dict.fromkeys([*types, "null"])),
        "enum": [*schema.get("enum", ()), None],
        "anyOf": [*schema.get("anyOf", ()), {"type": "null"}],
    }
    return {key: wider.get(key, each) for key, each in schema.items()}


def one_of(what: str, kinds: Mapping[str, Type], kind_of: Callable[[Any], str]) -> Type:
    """Create a tagged union type, written as a single-key mapping such as `kill: {...}`.

    `kind_of` gives the key for a value that was read.
    """

    def read(value: Any) -> Any:
        if isinstance(value, str):
            hint = f"write '{value}:' and its fields"
            raise Invalid(hint if value in kinds else unknown(what, value, kinds))
        if not isinstance(value, Mapping) or not value:
            raise Invalid(f"must be one {what} ({', '.join(kinds)}), not {shown(value or None)}")
        key, *others = sorted(value, key=lambda each: each not in kinds)
        if key not in kinds:
            raise Invalid(unknown(what, key, kinds), key)
        if others:
            hint = "start it with '- '" if others[0] in kinds else f"indent it below {key!r}"
            raise Invalid(f"{others[0]!r} stands beside {key!r}: {hint}", others[0])
        with at(key):
            return kinds[key].read(value[key])

    def write(value: Any) -> dict[str, Any]:
        key = kind_of(value)
        return {key: kinds[key].write(value)}

    schema = {
        "type": "object",
        "properties": {key: kind.schema for key, kind in kinds.items()},
        "minProperties": 1,
        "maxProperties": 1,
        "additionalProperties": False,
    }
    return Type(read, schema, write)
