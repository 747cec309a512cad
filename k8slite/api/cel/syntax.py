"""The syntax tree of CEL expressions, in the protobuf format of the specification. Pure.

`Expression.serialize` returns an Any with cel.expr.ParsedExpr or CheckedExpr (syntax.proto and
checked.proto of cel-spec). Only the fields in use are declared here. Others are preserved as
unknown fields.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from google.protobuf import any_pb2, descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import DecodeError

from k8slite.api.cel.issues import TOO_DEEP, InvalidExpression

RESULT = "@result"
"""The variable in which a loop accumulates."""
_PACKAGE = "cel.expr"
_SCALARS = {"bool": 8, "string": 9, "bytes": 12, "int64": 3, "uint64": 4, "double": 1, "int32": 5}
_MESSAGE, _ONE, _MANY = 11, 1, 3

_TREE: dict[str, tuple[tuple[str, int, str], ...]] = {
    "Constant": (
        ("null_value", 1, "int32"),
        ("bool_value", 2, "bool"),
        ("int64_value", 3, "int64"),
        ("uint64_value", 4, "uint64"),
        ("double_value", 5, "double"),
        ("string_value", 6, "string"),
        ("bytes_value", 7, "bytes"),
    ),
    "Ident": (("name", 1, "string"),),
    "Select": (("operand", 1, "Expr"), ("field", 2, "string"), ("test_only", 3, "bool")),
    "Call": (("target", 1, "Expr"), ("function", 2, "string"), ("args", 3, "*Expr")),
    "CreateList": (("elements", 1, "*Expr"), ("optional_indices", 2, "*int32")),
    "Entry": (
        ("id", 1, "int64"),
        ("field_key", 2, "string"),
        ("map_key", 3, "Expr"),
        ("value", 4, "Expr"),
        ("optional_entry", 5, "bool"),
    ),
    "CreateStruct": (("message_name", 1, "string"), ("entries", 2, "*Entry")),
    "Comprehension": (
        ("iter_var", 1, "string"),
        ("iter_range", 2, "Expr"),
        ("accu_var", 3, "string"),
        ("accu_init", 4, "Expr"),
        ("loop_condition", 5, "Expr"),
        ("loop_step", 6, "Expr"),
        ("result", 7, "Expr"),
        ("iter_var2", 8, "string"),
    ),
    "Expr": (
        ("id", 2, "int64"),
        ("const_expr", 3, "Constant"),
        ("ident_expr", 4, "Ident"),
        ("select_expr", 5, "Select"),
        ("call_expr", 6, "Call"),
        ("list_expr", 7, "CreateList"),
        ("struct_expr", 8, "CreateStruct"),
        ("comprehension_expr", 9, "Comprehension"),
    ),
    "Position": (("key", 1, "int64"), ("value", 2, "int32")),
    "SourceInfo": (("positions", 4, "*Position"),),
    "Type": (
        ("primitive", 3, "int32"),
        ("wrapper", 4, "int32"),
        ("well_known", 5, "int32"),
        ("list_type", 6, "ListType"),
        ("map_type", 7, "MapType"),
        ("message_type", 9, "string"),
        ("abstract_type", 14, "AbstractType"),
    ),
    "ListType": (("elem_type", 1, "Type"),),
    "MapType": (("key_type", 1, "Type"), ("value_type", 2, "Type")),
    "AbstractType": (("name", 1, "string"), ("parameter_types", 2, "*Type")),
    "TypeEntry": (("key", 1, "int64"), ("value", 2, "Type")),
    "Reference": (("name", 1, "string"), ("overload_id", 3, "*string"), ("value", 4, "Constant")),
    "ReferenceEntry": (("key", 1, "int64"), ("value", 2, "Reference")),
    "ParsedExpr": (("expr", 2, "Expr"), ("source_info", 3, "SourceInfo")),
    "CheckedExpr": (
        ("reference_map", 2, "*ReferenceEntry"),
        ("type_map", 3, "*TypeEntry"),
        ("expr", 4, "Expr"),
        ("source_info", 5, "SourceInfo"),
    ),
}
"""The fields of each message: name, number, type. An asterisk marks repeated fields."""


def _make_classes() -> dict[str, Any]:
    file = descriptor_pb2.FileDescriptorProto(
        name="cel_tree.proto", package=_PACKAGE, syntax="proto3"
    )
    for name, fields in _TREE.items():
        message = file.message_type.add(name=name)
        for field, number, type_ in fields:
            plain = type_.removeprefix("*")
            made = message.field.add(
                name=field, number=number, label=_MANY if type_ != plain else _ONE
            )
            if plain in _SCALARS:
                made.type = _SCALARS[plain]
            else:
                made.type, made.type_name = _MESSAGE, f".{_PACKAGE}.{plain}"
            if name in ("Constant", "Type", "Expr", "Entry") and made.label == _ONE:
                _have_presence(message, made)
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(file.SerializeToString())
    return {
        name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{_PACKAGE}.{name}"))
        for name in _TREE
    }


def _have_presence(message: Any, field: Any) -> None:
    """Make `HasField` work for a field that cel-spec declares within a oneof."""
    field.proto3_optional = True
    field.oneof_index = len(message.oneof_decl)
    message.oneof_decl.add(name=f"_{field.name}")


_CLASSES = _make_classes()


def new_message(name: str) -> Any:
    """Create an empty message of the tree, such as a "ParsedExpr"."""
    return _CLASSES[name]()


def pack(tree: Any) -> bytes:
    """Encode a parsed or checked tree for `unpack`."""
    wrapped = any_pb2.Any()
    wrapped.Pack(tree)
    return bytes(wrapped.SerializeToString())


def unpack(serialized: bytes) -> Any:
    """Decode the tree from `Expression.serialize`. Raises RuntimeError, as `compile` does.

    Protobuf decodes at most 100 levels, which is less than the parser allows.
    """
    wrapped = any_pb2.Any.FromString(serialized)
    try:
        return _CLASSES[wrapped.type_url.rpartition(".")[2]].FromString(wrapped.value)
    except DecodeError:
        raise InvalidExpression(TOO_DEEP) from None


def positions(tree: Any) -> dict[int, int]:
    """Return where the nodes are in the source, by id."""
    return {entry.key: entry.value for entry in tree.source_info.positions}


def members(expr: Any, variable: str) -> Iterator[tuple[str, Any]]:
    """Yield the fields that are selected from a variable, each with the node that selects it."""
    for node in nodes(expr):
        call = node.call_expr
        if node.select_expr.operand.ident_expr.name == variable:
            yield node.select_expr.field, node
        elif call.function == "_?._" and call.args[0].ident_expr.name == variable:
            yield call.args[1].const_expr.string_value, node


def nodes(expr: Any) -> Iterator[Any]:
    """Yield an Expr and all of its descendants."""
    yield expr
    for child in children(expr):
        yield from nodes(child)


def children(expr: Any) -> Iterator[Any]:
    """Yield the direct children of an Expr."""
    if expr.HasField("select_expr"):
        yield expr.select_expr.operand
    elif expr.HasField("call_expr"):
        if expr.call_expr.HasField("target"):
            yield expr.call_expr.target
        yield from expr.call_expr.args
    elif expr.HasField("list_expr"):
        yield from expr.list_expr.elements
    elif expr.HasField("struct_expr"):
        for entry in expr.struct_expr.entries:
            if entry.HasField("map_key"):
                yield entry.map_key
            yield entry.value
    elif expr.HasField("comprehension_expr"):
        loop = expr.comprehension_expr
        yield from (
            loop.iter_range,
            loop.accu_init,
            loop.loop_condition,
            loop.loop_step,
            loop.result,
        )
