"""Our protobuf output, decoded by Google's library with Kubernetes' own field numbers."""

from __future__ import annotations

from functools import cache
from random import Random
from typing import Any

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, unknown_fields
from google.protobuf.message import Message

from k8slite.api.encoding.protobuf_writer import write_message
from k8slite.api.kinds import Kind
from k8slite.api.schema import type_of
from k8slite.api.status import ApiError
from k8slite.codegen.schema import message_name, read_messages
from tests.k8slite.api.test_nonsense import STORED, _object

Field = descriptor_pb2.FieldDescriptorProto
SCALARS = {
    "string": Field.TYPE_STRING,
    "bytes": Field.TYPE_BYTES,
    "bool": Field.TYPE_BOOL,
    "int32": Field.TYPE_INT32,
    "int64": Field.TYPE_INT64,
    "double": Field.TYPE_DOUBLE,
}


@cache
def pool() -> descriptor_pool.DescriptorPool:
    """All message types in one file."""
    messages = read_messages()
    file = descriptor_pb2.FileDescriptorProto(name="all.proto", syntax="proto2")
    for name, fields in messages.items():
        message = file.message_type.add(name=name.replace(".", "_"))
        for field_name, (number, label, type_) in fields.items():
            repeated = label == "repeated" or label.startswith("map<")
            field = message.field.add(
                name=field_name,
                number=number,
                label=Field.LABEL_REPEATED if repeated else Field.LABEL_OPTIONAL,
            )
            if label.startswith("map<"):
                entry = message.nested_type.add(
                    name=f"{field_name[:1].upper()}{field_name[1:]}Entry"
                )
                entry.options.map_entry = True
                key = entry.field.add(name="key", number=1, label=Field.LABEL_OPTIONAL)
                key.type = Field.TYPE_STRING
                value = entry.field.add(name="value", number=2, label=Field.LABEL_OPTIONAL)
                _set_type(value, type_, messages)
                field.type = Field.TYPE_MESSAGE
                field.type_name = f".{message.name}.{entry.name}"
            else:
                _set_type(field, type_, messages)
    found = descriptor_pool.DescriptorPool()
    found.Add(file)
    return found


def _set_type(field: Any, type_: str, messages: dict[str, Any]) -> None:
    if type_ in messages:
        field.type = Field.TYPE_MESSAGE
        field.type_name = "." + type_.replace(".", "_")
    else:
        field.type = SCALARS[type_]


def unknown(message: Any) -> int:
    """The number of unknown fields in the message and its submessages."""
    count = len(unknown_fields.UnknownFieldSet(message))
    for field, value in message.ListFields():
        if field.type != field.TYPE_MESSAGE:
            continue
        inner = (value,) if isinstance(value, Message) else value
        if field.message_type.GetOptions().map_entry:
            inner = [each for each in value.values() if isinstance(each, Message)]
        count += sum(map(unknown, inner))
    return count


@pytest.mark.parametrize("kind", STORED, ids=lambda kind: kind.resource)
def test_another_reader_knows_every_field(kind: Kind) -> None:
    type_, random = type_of(kind), Random(kind.resource)
    assert type_ is not None
    name = message_name(type_.open_api_name).replace(".", "_")
    made = message_factory.GetMessageClass(pool().FindMessageTypeByName(name))
    for _ in range(10):
        try:
            obj = _object(kind, random)
        except ApiError:
            continue
        message = made()
        message.ParseFromString(write_message(type_, obj))
        assert unknown(message) == 0
        assert message.metadata.name == "a"
