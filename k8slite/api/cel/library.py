"""CEL environments: the variables, types and functions that expressions may use. Pure."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Mapping
from typing import Any, NamedTuple

from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field

from k8slite.api.cel import static_types as t
from k8slite.api.cel.checker import Declarations, check_types
from k8slite.api.cel.parser import parse
from k8slite.api.cel.signatures import signatures
from k8slite.api.cel.static_types import DYN, Message, Type
from k8slite.api.cel.syntax import pack
from k8slite.api.cel.values import OPAQUE_NAMES

_LIST = t.list_of(DYN)
_JSON_OBJECT = t.map_of(t.STRING, DYN)
_SCALARS = {
    Field.TYPE_BOOL: t.BOOL,
    Field.TYPE_STRING: t.STRING,
    Field.TYPE_BYTES: t.BYTES,
    **dict.fromkeys((Field.TYPE_DOUBLE, Field.TYPE_FLOAT), t.DOUBLE),
    **dict.fromkeys((Field.TYPE_UINT32, Field.TYPE_UINT64), t.UINT),
    **dict.fromkeys((Field.TYPE_FIXED32, Field.TYPE_FIXED64), t.UINT),
}
"""All other scalar fields are signed integers."""
_WRAPPERS = {
    "Bool": t.BOOL, "Int32": t.INT, "Int64": t.INT, "UInt32": t.UINT, "UInt64": t.UINT,
    "Float": t.DOUBLE, "Double": t.DOUBLE, "String": t.STRING, "Bytes": t.BYTES,
}  # fmt: skip
_JSON_VALUE = {
    "null_value": DYN, "number_value": t.DOUBLE, "string_value": t.STRING, "bool_value": t.BOOL,
    "struct_value": _JSON_OBJECT, "list_value": _LIST,
}  # fmt: skip
_MESSAGES = {
    "google.protobuf.Timestamp": Message(t.TIMESTAMP, {"seconds": t.INT, "nanos": t.INT}),
    "google.protobuf.Duration": Message(t.DURATION, {"seconds": t.INT, "nanos": t.INT}),
    "google.protobuf.Any": Message(DYN, {"type_url": t.STRING, "value": t.BYTES}),
    "google.protobuf.Value": Message(DYN, _JSON_VALUE),
    "google.protobuf.ListValue": Message(_LIST, {"values": _LIST}),
    "google.protobuf.Struct": Message(_JSON_OBJECT, {"fields": _JSON_OBJECT}),
    **{f"google.protobuf.{n}Value": Message(v, {"value": v}) for n, v in _WRAPPERS.items()},
    **{name: Message(t.object_type(name), {}) for name in OPAQUE_NAMES.values()},
}
_NAMED_TYPES = (
    *_SCALARS.values(), t.INT, t.NULL, DYN, _LIST, t.map_of(DYN, DYN), t.optional_of(DYN),
    Type("type"),
)  # fmt: skip
_CONSTANTS = {
    **{each.kind: t.type_of(each) for each in _NAMED_TYPES},
    "google.protobuf.NullValue": t.type_of(t.NULL),
    "google.protobuf.NullValue.NULL_VALUE": t.INT,
}


class Expression(NamedTuple):
    """A syntax tree with the type of its result."""

    tree: Any
    result: Type
    types: Mapping[int, Type]
    """By the id of each node."""

    def serialize(self) -> bytes:
        """Encode the tree for `syntax.unpack`."""
        return pack(self.tree)

    def return_type(self) -> Type:
        return self.result


class Environment(NamedTuple):
    declared: Declarations
    has_bind: bool = False
    """Whether the macro `cel.bind` is available."""

    def extended(
        self, variables: dict[str, Type], messages: dict[str, Message] | None = None
    ) -> Environment:
        """Return an environment with more variables and object types."""
        declared = self.declared._replace(
            variables=ChainMap(variables, self.declared.variables),  # type: ignore[arg-type]
            messages=ChainMap(messages or {}, self.declared.messages),  # type: ignore[arg-type]
        )
        return self._replace(declared=declared)

    def compile(self, expression: str, disable_check: bool = False) -> Expression:
        """Parse and type-check an expression. Raises InvalidExpression, a RuntimeError."""
        tree = parse(expression, has_bind=self.has_bind)
        types = {} if disable_check else check_types(expression, tree, self.declared)
        return Expression(tree, types.get(tree.expr.id, DYN), types)


def new_environment(
    variables: tuple[str, ...],
    *,
    patches: bool = False,
    messages: Any = None,
    typed: Mapping[str, Type] | None = None,
) -> Environment:
    """Create an environment with dynamically typed `variables` and statically `typed` ones.

    `patches` adds the functions for creating patches, and `messages` has further types: by name,
    or as a FileDescriptorProto.
    """
    known = dict(_MESSAGES)
    if isinstance(messages, dict):
        known |= messages
    elif messages is not None:
        _declare(known, messages.package, messages.message_type)
    names = {name: t.type_of(message.type) for name, message in known.items()}
    names |= {**_CONSTANTS, **dict.fromkeys(variables, DYN), **(typed or {})}
    if "authorizer" in names:
        names["authorizer"] = t.object_type(OPAQUE_NAMES["A"])
        names["authorizer.requestResource"] = t.object_type(OPAQUE_NAMES["R"])
    return Environment(Declarations(names, signatures(patches=patches), known))


def _declare(known: dict[str, Message], parent: str, descriptors: Any) -> None:
    """Add protobuf messages to `known`, nested ones first, since map fields refer to those."""
    for descriptor in descriptors:
        name = f"{parent}.{descriptor.name}".removeprefix(".")
        _declare(known, name, descriptor.nested_type)
        maps = {f".{name}.{each.name}" for each in descriptor.nested_type if each.options.map_entry}
        fields = {field.name: _field_type(field, known, maps) for field in descriptor.field}
        known[name] = Message(t.object_type(name), fields)


def _field_type(field: Any, known: Mapping[str, Message], maps: set[str]) -> Type:
    name = field.type_name.removeprefix(".")
    if field.type_name in maps:
        return t.map_of(known[name].fields["key"], known[name].fields["value"])
    if field.type == Field.TYPE_MESSAGE:
        single = known[name].type if name in known else t.object_type(name)
    else:
        single = _SCALARS.get(field.type, t.INT)
    return t.list_of(single) if field.label == Field.LABEL_REPEATED else single
