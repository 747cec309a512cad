"""The paths and the JSON of etcd's gateway. Pure.

Messages are in protobuf's JSON: bytes in base64, 64-bit integers as strings, enumerations by name.
Requests are read here, because protobuf's own reader makes something of nearly any value: it skips
the characters that are not base64, rounds large numbers, and takes a string for an empty message.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from decimal import Decimal
from typing import Any, Final

from google.protobuf.message import DecodeError

from raftkv.base import base64url
from raftkv.base.grpc.protocol import MESSAGE_BYTES_MAX
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.etcd.users import USER_ROUTES

_SERVICES: Final = {
    "etcdserverpb.KV": "kv/range:Range kv/put:Put kv/deleterange:DeleteRange kv/txn:Txn "
    "kv/compaction:Compact",
    "etcdserverpb.Watch": "watch:Watch",
    "etcdserverpb.Lease": "lease/grant:LeaseGrant lease/revoke:LeaseRevoke "
    "lease/keepalive:LeaseKeepAlive lease/timetolive:LeaseTimeToLive lease/leases:LeaseLeases "
    "kv/lease/revoke:LeaseRevoke kv/lease/timetolive:LeaseTimeToLive kv/lease/leases:LeaseLeases",
    "etcdserverpb.Cluster": "cluster/member/add:MemberAdd cluster/member/remove:MemberRemove "
    "cluster/member/update:MemberUpdate cluster/member/list:MemberList "
    "cluster/member/promote:MemberPromote",
    "etcdserverpb.Maintenance": "maintenance/alarm:Alarm maintenance/status:Status "
    "maintenance/defragment:Defragment maintenance/hash:Hash maintenance/hashkv:HashKV "
    "maintenance/snapshot:Snapshot maintenance/transfer-leadership:MoveLeader "
    "maintenance/downgrade:Downgrade",
    "etcdserverpb.Auth": f"auth/status:AuthStatus auth/authenticate:Authenticate {USER_ROUTES}",
    "v3lockpb.Lock": "lock/lock:Lock lock/unlock:Unlock",
    "v3electionpb.Election": "election/campaign:Campaign election/proclaim:Proclaim "
    "election/leader:Leader election/observe:Observe election/resign:Resign",
}
ROUTES: Final = {
    f"/{version}/{route.partition(':')[0]}": f"/{service}/{route.partition(':')[2]}"
    for service, routes in _SERVICES.items()
    for route in routes.split()
    for version in ("v3", "v3beta", "v3alpha")
}
"""The gRPC method of each path."""

_ALARMS: Final = ("NONE", "NOSPACE", "CORRUPT")
_ENUMERATIONS: Final = {
    "Permission.permType": ("READ", "WRITE", "READWRITE"),
    "Event.type": ("PUT", "DELETE"),
    "RangeRequest.sort_order": ("NONE", "ASCEND", "DESCEND"),
    "RangeRequest.sort_target": ("KEY", "VERSION", "CREATE", "MOD", "VALUE"),
    "Compare.result": ("EQUAL", "GREATER", "LESS", "NOT_EQUAL"),
    "Compare.target": ("VERSION", "CREATE", "MOD", "VALUE", "LEASE"),
    "WatchCreateRequest.filters": ("NOPUT", "NODELETE"),
    "AlarmRequest.action": ("GET", "ACTIVATE", "DEACTIVATE"),
    "AlarmRequest.alarm": _ALARMS,
    "AlarmMember.alarm": _ALARMS,
    "DowngradeRequest.action": ("VALIDATE", "ENABLE", "CANCEL"),
}
"""The names of the values, from 0 on. The table of messages has these fields as integers."""

HTTP_STATUS: Final = {
    Status.INVALID_ARGUMENT: 400,
    Status.FAILED_PRECONDITION: 400,
    Status.OUT_OF_RANGE: 400,
    Status.UNAUTHENTICATED: 401,
    Status.PERMISSION_DENIED: 403,
    Status.NOT_FOUND: 404,
    Status.RESOURCE_EXHAUSTED: 429,
    Status.UNIMPLEMENTED: 501,
    Status.UNAVAILABLE: 503,
    Status.DEADLINE_EXCEEDED: 504,
}
"""The HTTP status for each gRPC status. All other errors are 500."""

_NUMBER: Final = re.compile(r"-?[0-9]{1,30}(\.[0-9]{1,30})?([eE][-+]?[0-9]{1,2})?")


def decode(message: Any, body: bytes, unknown: list[str] | None = None) -> list[Any]:
    """The messages of this class in a body; an empty one if it has none. Raises GrpcError.

    Fields that the message does not have are skipped, as by etcd. Their names go into `unknown`.
    """
    skipped = [] if unknown is None else unknown
    try:
        found = [
            message(**_fields(message.DESCRIPTOR, value, skipped))
            for value in _values(body.decode("utf-8-sig"))
        ]
    except (ValueError, RecursionError, DecodeError) as error:
        raise GrpcError(Status.INVALID_ARGUMENT, str(error)) from None
    if (size := max((each.ByteSize() for each in found), default=0)) > MESSAGE_BYTES_MAX:
        text = f"grpc: received message larger than max ({size} vs. {MESSAGE_BYTES_MAX})"
        raise GrpcError(Status.RESOURCE_EXHAUSTED, text)
    return found or [message()]


def encode(message: Any) -> Any:
    """A message as values for JSON."""
    from google.protobuf.json_format import MessageToDict

    return _named(message.DESCRIPTOR, MessageToDict(message, preserving_proto_field_name=True))


def _named(descriptor: Any, value: dict[str, Any]) -> dict[str, Any]:
    """Replace the numbers of enumerations by their names."""

    def convert(field: Any, item: Any) -> Any:
        if isinstance(item, list):
            return [convert(field, each) for each in item]
        if field.message_type is not None:
            return _named(field.message_type, item)
        names = _ENUMERATIONS.get(f"{descriptor.name}.{field.name}")
        return names[item] if names else item

    return {name: convert(descriptor.fields_by_name[name], item) for name, item in value.items()}


class _Object(tuple[tuple[str, Any], ...]):
    """The members of a JSON object, including duplicate keys."""


class _Fraction(str):
    """A JSON number with a fraction or an exponent, as it was written."""


def _values(text: str) -> Iterator[Any]:
    """JSON values that follow each other. Raises ValueError."""
    decoder = json.JSONDecoder(object_pairs_hook=_Object, parse_float=_Fraction)
    while text := text.lstrip():
        value, end = decoder.raw_decode(text)
        yield value
        text = text[end:]


def _fields(descriptor: Any, value: Any, unknown: list[str]) -> dict[str, Any]:
    """The arguments for a message's class. Raises ValueError."""
    if not isinstance(value, _Object):
        raise ValueError(f"a {descriptor.name} is a JSON object")
    fields = {name: field for field in descriptor.fields for name in (field.name, field.json_name)}
    found: dict[str, Any] = {}
    given: dict[str, str] = {}  # the name of a field or of its union -> its name in the request
    for name, item in value:
        field = fields.get(name)
        if field is None:
            unknown.append(name)
        if field is None or item is None:
            continue
        place = (field.containing_oneof or field).name
        if place in given:
            raise ValueError(f"{name}: a {descriptor.name} has {given[place]} already")
        given[place] = name
        if not field.is_repeated:
            found[field.name] = _value(field, item, unknown)
        elif isinstance(item, list):
            found[field.name] = [_value(field, each, unknown) for each in item]
        else:
            raise ValueError(f"{name}: the value must be a list")
    return found


def _value(field: Any, item: Any, unknown: list[str]) -> Any:
    """One value of a field. Raises ValueError."""
    if field.message_type is not None:
        return _fields(field.message_type, item, unknown)
    names = _ENUMERATIONS.get(f"{field.containing_type.name}.{field.name}", ())
    found: Any
    if field.type == field.TYPE_BYTES:
        found = _base64(item) if type(item) is str else None
        wanted = "a string in base64"
    elif field.type == field.TYPE_STRING:
        found = item if type(item) is str else None
        wanted = "a string"
    elif field.type == field.TYPE_BOOL:
        found = item if type(item) is bool else None
        wanted = "true or false"
    elif names:
        found = names.index(item) if item in names else _integer(item)
        wanted = f"one of {', '.join(names)}"
    else:
        found = _integer(item)
        wanted = "a whole number"
    if found is None:
        shown = "the value" if field.name == "password" else f"{item!r:.40}"
        raise ValueError(f"{field.name}: {shown} is not {wanted}")
    return found


def _integer(item: Any) -> int | None:
    if not _NUMBER.fullmatch(text := str(item)):
        return None
    number = Decimal(text)
    return int(number) if number == int(number) else None


def _base64(text: str) -> bytes | None:
    """Decode the standard alphabet or that for URLs, with any line breaks. None if it is neither.

    The padding may be missing if an encoder could have written the rest, unlike most plain words.
    """
    text = text.replace("\r", "").replace("\n", "")
    alphabet = b"-_" if "-" in text or "_" in text else b"+/"
    try:
        data = base64url.decode(text)
    except ValueError:
        return None
    written = base64.b64encode(data, alphabet).decode()
    digits = written.rstrip("=")
    if text in (written, digits):
        return data
    # With padding, the unused bits of the last digit may have any value.
    last = len(digits) - 1
    same = text[:last] == written[:last] and text[last + 1 :] == written[last + 1 :]
    return data if same and text.endswith("=") else None
