"""Converts a decoded body to the form in which kube-apiserver would hold the object.

In one pass over the type: reports wrong types with the messages of Go's JSON decoder, prunes and
reports unknown fields, drops nulls, empty lists and maps, and zeros that Go omits, adds those that
it always writes, and converts quantities and times to canonical form.
Does not apply defaults and does not validate.
"""

from __future__ import annotations

import binascii
import re
from typing import Any

import orjson

from k8slite.api.caches import FifoCache, memoised
from k8slite.api.meta import Obj, format_micro_time, format_time, parse_time
from k8slite.api.schema import Field, Type
from k8slite.api.values import quantity

_INT32 = range(-(2**31), 2**31)
_INT64 = range(-(2**63), 2**63)
_RFC3339 = "2006-01-02T15:04:05Z07:00"
_RFC3339_MICRO = "2006-01-02T15:04:05.000000Z07:00"
_CANONICAL_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ")
_CANONICAL_MICRO = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z")


class WrongType(ValueError):
    """Raised when a value has the wrong type for its field.

    The path in the message is built outwards from the leaf. See `go_path`.
    """

    def __init__(self, what: str, go_type: str) -> None:
        super().__init__(what)
        self.what = what
        self.go_type = go_type
        self.struct = ""
        self.path: list[str] = []

    def enter(self, field: Field) -> None:
        """Add an enclosing field to the error's path."""
        if not self.struct:
            self.struct = field.owner.go_name
        self.path[:0] = (*field.embedded, field.name)

    def __str__(self) -> str:
        where = f"Go struct field {self.struct}.{'.'.join(self.path)}"
        return f"json: cannot unmarshal {self.what} into {where} of type {self.go_type}"


class BadValue(ValueError):
    """A quantity, time or base64 text is invalid. The message is complete."""


def normalise(type_: Type, value: Obj, unknown: list[str] | None = None) -> Obj:
    """Normalise an object. The paths of unknown fields are added to `unknown`.

    Raises WrongType or BadValue. The input must not be used afterwards, as parts of it may be in
    the output.
    """
    return _struct(type_, value, "", unknown)


_specs: FifoCache[tuple[bytes, tuple[str, ...]]] = FifoCache(256)
"""JSON of a spec and its type -> the normalised spec (empty if equal), and unknown fields."""


def _spec(type_: Type, value: Obj, unknown: list[str] | None) -> Obj:
    """Normalise a spec, with a cache. Specs are the largest part of objects, and the same ones are
    often decoded again: in pods from one template, and in updates of metadata or status.
    """
    try:
        key = _specs.key((type_.name, value))
    except TypeError:  # integers in YAML can be longer than in JSON
        return _struct(type_, value, "spec", unknown)
    known = _specs.find(key)
    if known is None:
        fields: list[str] = []
        made = _struct(type_, value, "spec", fields)
        text = b"" if _specs.key((type_.name, made)) == key else orjson.dumps(made)
        _specs.keep(key, (text, tuple(fields)))
    else:
        text = known[0]
        fields = list(known[1])
        made = orjson.loads(text) if text else value
    if unknown is not None:
        unknown.extend(fields)
    return made


def _struct(type_: Type, value: Obj, path: str, unknown: list[str] | None) -> Obj:
    fields = type_.fields
    out: Obj = {}
    for name, item in value.items():
        field = fields.get(name)
        if field is None:
            if unknown is not None:
                unknown.append(f"{path}.{name}" if path else name)
            continue
        if item is None:
            continue
        shape = field.shape
        try:
            if not shape:
                code = field.code
                if code == "s":
                    if type(item) is not str:
                        raise WrongType(json_type(item), "string")
                    if item or field.keeps_zero:
                        out[name] = item
                elif code == "@":
                    if type(item) is not dict:
                        raise WrongType(json_type(item), field.go_type)
                    if path:
                        out[name] = _struct(field.type, item, f"{path}.{name}", unknown)
                    elif name == "spec":
                        out[name] = _spec(field.type, item, unknown)
                    else:
                        out[name] = _struct(field.type, item, name, unknown)
                else:
                    item = _SCALARS[code](item)
                    if item or field.keeps_zero or code in "xqa":
                        out[name] = item
            else:
                below = f"{path}.{name}" if path else name
                item = _container(field, shape, item, below, unknown)
                if item or field.keeps_empty:
                    out[name] = item
        except WrongType as error:
            error.enter(field)
            raise
    for field in type_.zeros:
        if field.name not in out:
            out[field.name] = field.zero()
    return out


def _container(
    field: Field, shape: str, value: Any, path: str, unknown: list[str] | None
) -> list[Any] | dict[str, Any]:
    """Normalize a list or map of the field's elements. `shape` is the remaining nesting."""
    inner = shape[1:]
    if shape[0] == "[":
        if type(value) is not list:
            raise WrongType(json_type(value), _go_type(field, shape))
        if not inner and field.code == "s":
            for item in value:
                if type(item) is not str:
                    if item is None:
                        return ["" if i is None else _string(i) for i in value]
                    raise WrongType(json_type(item), "string")
            return value
        return [
            _element(field, inner, item, f"{path}[{i}]", unknown) for i, item in enumerate(value)
        ]
    if type(value) is not dict:
        raise WrongType(json_type(value), _go_type(field, shape))
    if field.code == "q" and field.owner.name.startswith("core."):
        return {
            k: quantity.in_thousandths(_quantity(0 if v is None else v)) for k, v in value.items()
        }
    return {k: _element(field, inner, v, f"{path}.{k}", unknown) for k, v in value.items()}


def _element(field: Field, inner: str, item: Any, path: str, unknown: list[str] | None) -> Any:
    if inner:
        return [] if item is None else _container(field, inner, item, path, unknown)
    if field.code == "@":
        if item is None:
            return field.type.zero()
        if type(item) is not dict:
            raise WrongType(json_type(item), f"{field.type.version}.{field.type.go_name}")
        return _struct(field.type, item, path, unknown)
    if item is None:
        return "" if field.code in "sB" else None
    return _SCALARS[field.code](item)


def _go_type(field: Field, shape: str) -> str:
    return field.go_type[len(field.go_type) - _go_type_length(field, shape) :]


def _go_type_length(field: Field, shape: str) -> int:
    dropped = field.shape[: len(field.shape) - len(shape)]
    return len(field.go_type) - sum(2 if c == "[" else len("map[string]") for c in dropped)


def json_type(value: Any) -> str:
    """Return Go's name for a JSON type: "string", "number", "bool", "array", "object"."""
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, str):
        return "string"
    if isinstance(value, list):
        return "array"
    if isinstance(value, dict):
        return "object"
    return "number"


def _string(value: Any) -> str:
    if type(value) is not str:
        raise WrongType(json_type(value), "string")
    return value


def _int32(value: Any) -> int:
    if type(value) is int and value in _INT32:
        return value
    raise WrongType(_describe_number(value), "int32")


def _int64(value: Any) -> int:
    if type(value) is int and value in _INT64:
        return value
    raise WrongType(_describe_number(value), "int64")


def _describe_number(value: Any) -> str:
    kind = json_type(value)
    return f"number {value!r}" if kind == "number" else kind


def _bool(value: Any) -> bool:
    if type(value) is not bool:
        raise WrongType(json_type(value), "bool")
    return value


def _number(value: Any) -> float:
    if type(value) not in (int, float):
        raise WrongType(json_type(value), "float64")
    return value  # type: ignore[no-any-return]  # an int or a float, as written


def _bytes(value: Any) -> str:
    if type(value) is not str:
        raise WrongType(json_type(value), "[]uint8")
    text = value.replace("\r", "").replace("\n", "")
    try:
        return binascii.b2a_base64(
            binascii.a2b_base64(text, strict_mode=True), newline=False
        ).decode()
    except binascii.Error:
        raise BadValue(f"illegal base64 data at input byte {_bad_byte(text)}") from None


def _bad_byte(text: str) -> int:
    """Return the position at which Go's decoder fails: the first invalid or missing character."""
    match = re.search(r"[^A-Za-z0-9+/]", text)
    if match is None:
        return len(text) // 4 * 4 if len(text) % 4 == 0 else len(text) - len(text) % 4
    at = match.start()
    if text[at] == "=" and at % 4 >= 2:
        end = at + 1 if at % 4 == 3 else at + 2
        return min(end, len(text))
    return at


def _go_value(value: Any, go_type: str) -> BadValue:
    return BadValue(f"json: cannot unmarshal {json_type(value)} into Go value of type {go_type}")


def _time(value: Any) -> str | None:
    if type(value) is not str:
        raise _go_value(value, "string")
    return _text_time(value)


@memoised
def _text_time(value: str) -> str | None:
    """Normalize a timestamp. Cached, because objects created together share timestamps."""
    if _CANONICAL_TIME.fullmatch(value):
        _parse(value, _RFC3339)
        return None if value == "0001-01-01T00:00:00Z" else value
    return format_time(_parse(value, _RFC3339))


def _micro_time(value: Any) -> str | None:
    if type(value) is not str:
        raise _go_value(value, "string")
    if _CANONICAL_MICRO.fullmatch(value):
        _parse(value, _RFC3339_MICRO)
        return value
    seconds = _parse(value, _RFC3339_MICRO)
    if "." not in value:
        rest = value[19:]
        raise BadValue(
            f'parsing time "{value}" as "{_RFC3339_MICRO}": cannot parse "{rest}" as ".000000"'
        )
    return format_micro_time(seconds)


_LAYOUT = (
    (r"\d{4}", "2006"),
    ("-", "-"),
    (r"\d\d", "01"),
    ("-", "-"),
    (r"\d\d", "02"),
    ("T", "T"),
    (r"\d\d", "15"),
    (":", ":"),
    (r"\d\d", "04"),
    (":", ":"),
    (r"\d\d", "05"),
)


def _parse(text: str, layout: str) -> float:
    try:
        return parse_time(text)
    except ValueError:
        pass
    at = 0
    for pattern, part in _LAYOUT:
        match = re.compile(pattern).match(text, at)
        if match is None:
            raise BadValue(
                f'parsing time "{text}" as "{layout}": cannot parse "{text[at:]}" as "{part}"'
            )
        at = match.end()
    ranges = (
        (5, 12, "month"),
        (8, 31, "day"),
        (11, 23, "hour"),
        (14, 59, "minute"),
        (17, 59, "second"),
    )
    for start, maximum, name in ranges:
        if int(text[start : start + 2]) > maximum:
            raise BadValue(f'parsing time "{text}": {name} out of range')
    rest = text[at:]
    if not re.match(r"(\.\d+)?(Z|[+-]\d\d:\d\d)", rest):
        raise BadValue(f'parsing time "{text}" as "{layout}": cannot parse "{rest}" as "Z07:00"')
    raise BadValue(f'parsing time "{text}": day out of range')


def _quantity(value: Any) -> str:
    text = value if type(value) is str else _literal(value)
    try:
        return quantity.canonical(text)
    except quantity.QuantityError as error:
        raise BadValue(str(error)) from None


def _literal(value: Any) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    return repr(value) if isinstance(value, (int, float)) else str(type(value))


def _int_or_string(value: Any) -> int | str:
    if type(value) is str:
        return value
    if type(value) is int and value in _INT32:
        return value
    what = _describe_number(value)
    raise BadValue(f"json: cannot unmarshal {what} into Go value of type int32")


def _any(value: Any) -> Any:
    return value


_SCALARS = {
    "s": _string,
    "i": _int32,
    "l": _int64,
    "b": _bool,
    "n": _number,
    "B": _bytes,
    "t": _time,
    "u": _micro_time,
    "q": _quantity,
    "x": _int_or_string,
    "a": _any,
}
