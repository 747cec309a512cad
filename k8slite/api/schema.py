"""The types of all built-in kinds: fields, list types, merge keys, protobuf numbers.

Loaded on first use from `data/schema.json.gz` (created by `k8slite/codegen/schema.py`). A `Type` is
a Go struct with its short name ("core.v1.Container"), a `Field` describes its contents. `normalise`
uses these types to check and prune decoded bodies.
"""

from __future__ import annotations

import gzip
from copy import copy
from functools import cache, lru_cache
from typing import Any

import orjson

from k8slite.api.kinds import Kind, read_data

GO_TYPES = {
    "s": "string",
    "i": "int32",
    "l": "int64",
    "b": "bool",
    "n": "float64",
    "B": "[]uint8",
    "t": "string",
    "u": "string",
    "q": "string",
    "x": "int32",
    "a": "map[string]interface {}",
}
_ZEROS = {"s": "", "i": 0, "l": 0, "n": 0, "x": 0, "b": False, "q": "0"}


_KEEP_EMPTY = {
    "core.v1.EphemeralContainer": ("ports", "resizePolicy"),
    "core.v1.EphemeralContainer.resources": ("claims", "limits", "requests"),
    "core.v1.PersistentVolumeClaimTemplate.metadata": (
        "finalizers",
        "managedFields",
        "ownerReferences",
    ),
    "core.v1.PodSpec.resources": ("claims",),
}
"""Fields where validation distinguishes `[]` from a missing list. Elsewhere empty values are
dropped. Such an empty value is always rejected, so it is never stored. Keys are types, or fields
with a struct.
"""


class Field:
    """A field of a built-in type.

    `shape` is "" for a single value, "[" for a list, "{" for a map, or "[{" or "{[" if they are
    nested. `code` is the element's scalar code (see k8slite/codegen/schema.py), or "@" for the
    struct given by `type`.
    """

    __slots__ = (
        "_type",
        "always_written",
        "code",
        "embedded",
        "keeps_empty",
        "keeps_zero",
        "list_type",
        "map_keys",
        "map_type",
        "merge_key",
        "name",
        "numbers",
        "owner",
        "patch_strategy",
        "shape",
        "type_name",
    )

    def __init__(self, owner: Type, name: str, row: list[Any]) -> None:
        form: str = row[0]
        extras: dict[str, Any] = row[2] if len(row) > 2 else {}
        element = form.lstrip("[{")
        self.owner = owner
        self.name = name
        self.shape = form[: len(form) - len(element)]
        self.code = element[0]
        self.type_name = element[1:]
        self._type: Type | None = None
        self.numbers: tuple[int, ...] = tuple(row[1])
        self.embedded: tuple[str, ...] = tuple(extras.get("E", ()))
        self.keeps_zero: bool = bool(extras.get("p"))
        self.always_written: bool = bool(extras.get("z"))
        self.keeps_empty: bool = name in _KEEP_EMPTY.get(owner.name, ())
        self.list_type: str = extras.get("lt", "atomic" if self.shape[:1] == "[" else "")
        self.map_keys: tuple[str, ...] = tuple(extras.get("mk", ()))
        self.map_type: str = extras.get("mt", "")
        self.patch_strategy: str = extras.get("ps", "")
        self.merge_key: str = extras.get("pk", "")

    @property
    def type(self) -> Type:
        """The struct of this field or its elements, if `code` is "@"."""
        if self._type is None:
            self._type = get_type(self.type_name)
            kept = _KEEP_EMPTY.get(f"{self.owner.name}.{self.name}")
            if kept is not None:
                self._type = self._type.keeping_empty(kept)
        return self._type

    @property
    def required(self) -> bool:
        return self.name in self.owner.required

    def zero(self) -> Any:
        """Return Go's zero value as JSON: null for lists, maps, bytes, times and
        pointers to text.
        """
        if self.shape or (self.code == "s" and self.keeps_zero and not self.required):
            return None
        return self.type.zero() if self.code == "@" else _ZEROS.get(self.code)

    @property
    def go_type(self) -> str:
        """The type in Go's decoding errors: "int32", "[]v1.Container", "map[string]string"."""
        text = self.shape.replace("[", "[]").replace("{", "map[string]")
        if self.code == "@":
            return f"{text}{self.type.version}.{self.type.go_name}"
        return text + GO_TYPES[self.code]


class Type:
    __slots__ = (
        "atomic",
        "fields",
        "go_name",
        "kind",
        "name",
        "open_api_name",
        "required",
        "unions",
        "version",
        "zeros",
    )

    def __init__(self, name: str, entry: dict[str, Any]) -> None:
        self.name = name
        _, self.version, self.go_name = name.rsplit(".", 2)
        self.required: tuple[str, ...] = tuple(entry.get("r", ()))
        self.atomic: bool = "m" in entry  # has one owner, as a whole
        self.kind: tuple[str, ...] = tuple(entry.get("k", ()))  # with group and version before it
        self.unions: list[Any] = entry.get("u", [])
        self.open_api_name: str = entry.get("n") or f"io.k8s.api.{name}"
        self.fields: dict[str, Field] = {n: Field(self, n, row) for n, row in entry["f"].items()}
        self.zeros = tuple(field for field in self.fields.values() if field.always_written)

    def zero(self) -> dict[str, Any]:
        """Return a new value of this type as Go writes it, without any field set."""
        return {field.name: field.zero() for field in self.zeros}

    def keeping_empty(self, fields: tuple[str, ...]) -> Type:
        """Return a copy of this type that keeps empty lists and maps in these fields."""
        twin = copy(self)
        twin.fields = dict(self.fields)
        for name in fields:
            twin.fields[name] = copy(self.fields[name])
            twin.fields[name].keeps_empty = True
        return twin

    def __repr__(self) -> str:
        return f"Type({self.name})"


@lru_cache(maxsize=1)
def _entries() -> dict[str, dict[str, Any]]:
    entries: dict[str, dict[str, Any]] = orjson.loads(gzip.decompress(read_data("schema.json.gz")))
    return entries


@lru_cache(maxsize=1)
def _by_gvk() -> dict[tuple[str, str, str], str]:
    kinds = ((name, e["k"]) for name, e in _entries().items() if "k" in e)
    return {(*kind,): name for name, kind in kinds if not name.startswith("meta.")}


@cache
def get_type(name: str) -> Type:
    """Return the type with this short name. Raises KeyError."""
    return Type(name, _entries()[name])


@lru_cache(maxsize=512)
def type_of_gvk(group: str, version: str, kind: str) -> Type | None:
    name = _by_gvk().get((group, version, kind))
    if name is None:
        name = _META_KINDS.get(kind)
    return get_type(name) if name is not None else None


_META_KINDS = {
    "DeleteOptions": "meta.v1.DeleteOptions",
    "Status": "meta.v1.Status",
    "Binding": "core.v1.Binding",
}


def type_of(kind: Kind) -> Type | None:
    """Return the type of a built-in kind, or None for custom ones, whose schema is in their
    definition.
    """
    return type_of_gvk(kind.group, kind.version, kind.kind)
