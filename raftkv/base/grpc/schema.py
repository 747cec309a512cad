"""Creates protobuf message classes from a text table, without generated code. Pure.

Each line defines a message: `Name: field=number type, ...`. A type is a protobuf scalar, a message
of the table, or `map` (string to string). The suffix `*` makes the field repeated, and `|union`
adds it to that `oneof`. Enums are declared as `int32`, which has the same encoding.
"""

from __future__ import annotations

from typing import Any, Final

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

SCALARS: Final = {
    "bool": FieldDescriptorProto.TYPE_BOOL,
    "bytes": FieldDescriptorProto.TYPE_BYTES,
    "double": FieldDescriptorProto.TYPE_DOUBLE,
    "int32": FieldDescriptorProto.TYPE_INT32,
    "int64": FieldDescriptorProto.TYPE_INT64,
    "string": FieldDescriptorProto.TYPE_STRING,
    "uint32": FieldDescriptorProto.TYPE_UINT32,
    "uint64": FieldDescriptorProto.TYPE_UINT64,
}


def load_messages(package: str, table: str) -> dict[str, Any]:
    """The message classes by name: `load_messages("x", "A: b=1 string")["A"](b="c")`."""
    file = FileDescriptorProto(name=f"{package}.proto", package=package, syntax="proto3")
    for line in filter(str.strip, table.splitlines()):
        name, _, fields = line.partition(":")
        message = file.message_type.add(name=name.strip())
        for text in filter(str.strip, fields.split(",")):
            _add_field(package, message, text)
    pool = DescriptorPool()
    pool.Add(file)
    return {
        message.name: GetMessageClass(pool.FindMessageTypeByName(f"{package}.{message.name}"))
        for message in file.message_type
    }


def _add_field(package: str, message: DescriptorProto, text: str) -> None:
    declared, kind = text.split()
    name, _, number = declared.partition("=")
    kind, _, union = kind.partition("|")
    repeated = kind.endswith("*") or kind == "map"
    field = message.field.add(
        name=name,
        number=int(number),
        label=FieldDescriptorProto.LABEL_REPEATED
        if repeated
        else FieldDescriptorProto.LABEL_OPTIONAL,
    )
    kind = kind.removesuffix("*")
    if kind in SCALARS:
        field.type = SCALARS[kind]
    else:
        field.type = FieldDescriptorProto.TYPE_MESSAGE
        if kind == "map":
            kind = f"{message.name}.{_add_entry(message, name)}"
        field.type_name = f".{package}.{kind}"
    if union:
        unions = [each.name for each in message.oneof_decl]
        if union not in unions:
            message.oneof_decl.add(name=union)
            unions.append(union)
        field.oneof_index = unions.index(union)


def _add_entry(message: DescriptorProto, field: str) -> str:
    """Add the entry message of a map; protobuf prescribes its name."""
    name = "".join(part[:1].upper() + part[1:] for part in field.split("_")) + "Entry"
    entry = message.nested_type.add(name=name)
    entry.options.map_entry = True
    for number, part in enumerate(("key", "value"), 1):
        entry.field.add(
            name=part,
            number=number,
            type=FieldDescriptorProto.TYPE_STRING,
            label=FieldDescriptorProto.LABEL_OPTIONAL,
        )
    return name
