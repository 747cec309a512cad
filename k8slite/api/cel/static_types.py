"""The types that the CEL type checker assigns to expressions. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

_PRIMITIVES = {"bool": 1, "int": 2, "uint": 3, "double": 4, "string": 5, "bytes": 6}
_WELL_KNOWN = {"timestamp": 2, "duration": 3}
"""Both tables have the numbers of cel-spec's checked.proto."""


class Type(NamedTuple):
    kind: str
    """The name of a built-in type, or "object", or "variable" for a type that is to be inferred."""
    parameters: tuple[Type, ...] = ()
    label: str = ""
    """The name of an object type or a type variable."""

    def name(self) -> str:
        """Return the name by which callers test the type of a result, such as `LIST<INT>`."""
        special = {"null_type": "NULL", "optional_type": self.kind, "object": self.label}
        inner = ", ".join(each.name() for each in self.parameters)
        return special.get(self.kind, self.kind.upper()) + (inner and f"<{inner}>")

    def __str__(self) -> str:
        return self.name()

    def describe(self) -> str:
        """Return the name that error messages show, such as `list(int)`."""
        inner = ", ".join(each.describe() for each in self.parameters)
        return (self.label or self.kind) + (inner and f"({inner})")

    def write(self, message: Any) -> None:
        """Fill in a Type of a checked tree. It stays empty for types that do not affect costs."""
        message.SetInParent()
        if self.kind in _PRIMITIVES:
            message.primitive = _PRIMITIVES[self.kind]
        elif self.kind in _WELL_KNOWN:
            message.well_known = _WELL_KNOWN[self.kind]
        elif self.kind == "object":
            message.message_type = self.label
        elif self.kind == "list":
            self.parameters[0].write(message.list_type.elem_type)
        elif self.kind == "map":
            self.parameters[0].write(message.map_type.key_type)
            self.parameters[1].write(message.map_type.value_type)
        elif self.kind == "optional_type":
            message.abstract_type.name = self.kind
            self.parameters[0].write(message.abstract_type.parameter_types.add())


BOOL, INT, UINT, DOUBLE, STRING, BYTES = map(Type, _PRIMITIVES)
TIMESTAMP, DURATION = map(Type, _WELL_KNOWN)
DYN = Type("dyn")
NULL = Type("null_type")
ANY = Type("any")
"""Like dyn, except that a device selector may have it as its result."""
ERROR = Type("*error*")
"""The type of an invalid subexpression. It fits everywhere, so that errors do not cascade."""


class Message(NamedTuple):
    """What `Name{field: value}` creates, and the fields that it takes."""

    type: Type
    fields: Mapping[str, Type]
    others: Type | None = None
    """The type of all other fields, if any name is allowed."""


class Overload(NamedTuple):
    """One signature of a function. The target of a method is its first parameter."""

    parameters: tuple[Type, ...]
    result: Type
    id: str = ""
    """The standard overload ID, where `call_costs` needs it."""


def list_of(item: Type) -> Type:
    return Type("list", (item,))


def map_of(key: Type, value: Type) -> Type:
    return Type("map", (key, value))


def optional_of(value: Type) -> Type:
    return Type("optional_type", (value,))


def type_of(value: Type) -> Type:
    return Type("type", (value,))


def object_type(name: str) -> Type:
    return Type("object", (), name)


def type_variable(name: str) -> Type:
    return Type("variable", (), name)
