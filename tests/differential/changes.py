"""Changes of one field each, for every field that the schema of a kind has at any depth. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from k8slite.api.meta import Obj, copy
from k8slite.api.openapi.values import ENUMS
from k8slite.api.schema import Field, Type

Path = tuple[str | int, ...]
Values = dict[str, tuple[Any, ...]]

VALUES: Values = {
    "s": ("a", "", "Not/valid/ ."),
    "i": (1, 0, -1, 2**31 - 1),
    "l": (1, 0, -1, 2**40),
    "b": (True, False),
    "n": (1.5,),
    "B": ("YQ==", ""),
    "t": ("2020-01-02T03:04:05Z",),
    "u": ("2020-01-02T03:04:05.000006Z",),
    "q": ("1", "0", "-1", "0.0005"),
    "x": (1, 0, -1, "a", "150%"),
    "a": ({"a": 1},),
}
"""By the code of a scalar field. The first value is the one that is most likely to be valid."""
DIGEST = "@sha256:" + "0" * 64
IMAGES = ("web:1", "web:latest", f"web{DIGEST}", f"web:1{DIGEST}", f"web:latest{DIGEST}", "a:1/web")
"""The default pull policy depends on the form of the reference."""
SERVERS_OWN = {"apiVersion", "kind", "managedFields", "resourceVersion", "uid"}
"""Left alone at the top of an object and in its metadata."""


def changes(
    type_: Type, base: Obj, seen: set[Field], values: Values = VALUES
) -> Iterator[tuple[Path, Any, Obj]]:
    """(path, value, changed object); the value None removes a field.

    Fields in `seen` are skipped and others added, so that pod templates are tried only once.
    """

    def walk(type_: Type, obj: Obj, above: Path) -> Iterator[tuple[Path, Any, Obj]]:
        fields = {name: field for name, field in type_.fields.items() if field not in seen}
        seen.update(fields.values())
        for name, field in fields.items():
            if name in SERVERS_OWN and above in ((), ("metadata",)):
                continue
            path = (*above, name)
            present = value_at(obj, path)
            for value in _values(field, present, values):
                yield path, value, with_value(obj, path, value)
            if field.code == "@" and len(field.shape) < 2:
                filled = present or _wrapped(field.shape, _plausible(field))
                step = {"": (), "[": (0,), "{": tuple(filled)[:1]}[field.shape]
                yield from walk(field.type, with_value(obj, path, filled), (*path, *step))

    return walk(type_, base, ())


def _values(field: Field, present: Any, values: Values) -> Iterator[Any]:
    if present is not None:
        yield None
    plausible = _plausible(field)
    for value in values.get(field.code) or ([{}, plausible] if plausible else [{}]):
        yield _wrapped(field.shape, value)
    for value in _meaningful(field):
        yield _wrapped(field.shape, value)
    if field.shape == "[":
        yield (present or [plausible]) * 2
    elif field.shape == "{":
        yield {"Not/valid/ .": plausible}
        yield {"cpu": plausible}


def _meaningful(field: Field) -> Iterable[str]:
    """Return the values of a string field that defaults and validation tell apart."""
    if field.code == "s" and field.name in ("image", "reference"):
        return IMAGES
    return filter(None, ENUMS.get(f"{field.owner.go_name}.{field.name}", ()))


def _plausible(field: Field) -> Any:
    if field.code != "@":
        return VALUES[field.code][0]
    required = [field.type.fields[name] for name in field.type.required]
    return {each.name: _wrapped(each.shape, _plausible(each)) for each in required}


def _wrapped(shape: str, value: Any) -> Any:
    for bracket in reversed(shape):
        value = [value] if bracket == "[" else {"a": value}
    return value


def value_at(obj: Any, path: Path) -> Any:
    for step in path:
        obj = obj[step] if isinstance(step, int) else obj.get(step)
    return obj


def with_value(obj: Obj, path: Path, value: Any) -> Obj:
    changed = copy(obj)
    parent = value_at(changed, path[:-1])
    if value is None:
        del parent[path[-1]]
    else:
        parent[path[-1]] = copy(value)
    return changed
