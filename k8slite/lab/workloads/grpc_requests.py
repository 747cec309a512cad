"""Encodes the JSON `body` of a gRPC call with the server's own descriptors, as grpcurl does.

https://github.com/grpc/grpc/blob/master/doc/server-reflection.md
"""

from __future__ import annotations

import base64
import json
from collections.abc import Awaitable, Callable
from typing import Any, Final

from google.protobuf import json_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

from k8slite.grammar.fields import Invalid
from k8slite.kubelet.probes import grpc_health
from raftkv.base.grpc.protocol import decode
from raftkv.base.grpc.schema import load_messages
from raftkv.base.grpc.status import GrpcError, Status

Call = Callable[[str, bytes], Awaitable[bytes]]
"""Sends an encoded request to a method's path, and returns the response. Raises GrpcError."""

BASE64: Final = "base64:"
ENCODE_IT: Final = f"encode the body with `protoc --encode`, and write it as {BASE64}DATA"
REFLECTION: Final = load_messages(
    "reflection",
    """
Request: file_by_filename=3 string, file_containing_symbol=4 string
Files: files=1 bytes*
Response: found=4 Files
""",
)


class Encoded(bytes):
    """A message of an unknown type, with the two methods that the gRPC client calls."""

    def SerializeToString(self) -> bytes:
        return self

    @classmethod
    def FromString(cls, data: bytes) -> bytes:
        return data


def encode_offline(path: str, body: str) -> bytes | None:
    """Encode a body, or return None if that needs the server's descriptors. Raises Invalid."""
    try:
        if body.startswith(BASE64):
            return base64.b64decode("".join(body.removeprefix(BASE64).split()), validate=True)
        if json.loads(body or "{}") == {}:
            return b""
    except ValueError as error:
        raise Invalid(f"must be JSON or {BASE64}DATA for gRPC ({error})", "body") from None
    if path == grpc_health.CHECK.path:
        return _from_json(body, grpc_health.MESSAGES["HealthCheckRequest"])
    return None


async def encode_body(path: str, body: str, call: Call) -> bytes:
    """Encode the request of the method at `path`. Raises Invalid, and the errors of `call`."""
    if (encoded := encode_offline(path, body)) is not None:
        return encoded
    _, service, name = path.split("/")
    pool = DescriptorPool()
    files = await _reflect(call, file_containing_symbol=service)
    added: set[str] = set()

    async def add(filename: str) -> None:
        if filename in added:
            return
        added.add(filename)
        if filename not in files:
            files.update(await _reflect(call, file_by_filename=filename))
        for dependency in files[filename].dependency:
            await add(dependency)
        pool.Add(files[filename])

    try:
        for filename in list(files):
            await add(filename)
        method = pool.FindServiceByName(service).methods_by_name[name]
    except (KeyError, TypeError):
        problem = f"the server's reflection does not describe {service}/{name}"
        raise Invalid(f"{problem}: correct the name, or {ENCODE_IT}") from None
    return _from_json(body, GetMessageClass(method.input_type))


async def _reflect(call: Call, **query: str) -> dict[str, FileDescriptorProto]:
    request = REFLECTION["Request"](**query).SerializeToString()
    for version in ("v1", "v1alpha"):
        path = f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo"
        try:
            response = decode(REFLECTION["Response"], await call(path, request))
        except GrpcError as error:
            if error.status is not Status.UNIMPLEMENTED:
                raise
        else:
            files = (decode(FileDescriptorProto, data) for data in response.found.files)
            return {file.name: file for file in files}
    raise Invalid(f"a JSON body needs gRPC server reflection: enable it, or {ENCODE_IT}")


def _from_json(body: str, kind: Any) -> bytes:
    try:
        message = json_format.Parse(body, kind(), descriptor_pool=kind.DESCRIPTOR.file.pool)
    except json_format.ParseError as error:
        problem = " ".join(str(error).split())
        raise Invalid(f"the body does not fit the gRPC method: {problem}", "body") from None
    return bytes(message.SerializePartialToString())
