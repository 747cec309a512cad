"""The paths and the JSON of etcd's gateway. Pure.

Messages are in protobuf's JSON: bytes in base64, 64-bit integers as strings, enumerations by name.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final

from raftkv.base.grpc.protocol import GrpcError, Status

__all__ = ["HTTP_STATUS", "ROUTES", "decode", "encode"]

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
    "etcdserverpb.Auth": "auth/status:AuthStatus",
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
    Status.NOT_FOUND: 404,
    Status.RESOURCE_EXHAUSTED: 429,
    Status.UNIMPLEMENTED: 501,
    Status.UNAVAILABLE: 503,
    Status.DEADLINE_EXCEEDED: 504,
}
"""All other errors are 500."""


def decode(message: Any, body: bytes) -> list[Any]:
    """The messages of this class in a body; an empty one if it has none. Raises GrpcError."""
    from google.protobuf.json_format import ParseDict, ParseError

    try:
        found = [
            ParseDict(_enumerations(message.DESCRIPTOR, value), message(), True)
            for value in _objects(body.decode("utf-8-sig"))
        ]
    except (ValueError, TypeError, ParseError, RecursionError) as error:
        raise GrpcError(Status.INVALID_ARGUMENT, str(error)) from None
    return found or [message()]


def encode(message: Any) -> Any:
    """A message as values for JSON."""
    from google.protobuf.json_format import MessageToDict

    found = MessageToDict(message, preserving_proto_field_name=True)
    return _enumerations(message.DESCRIPTOR, found, to_names=True)


def _objects(text: str) -> Iterator[dict[str, Any]]:
    """JSON objects that follow each other. Raises ValueError."""
    decoder = json.JSONDecoder()
    while text := text.lstrip():
        value, end = decoder.raw_decode(text)
        if not isinstance(value, dict):
            raise ValueError("a request is a JSON object")
        yield value
        text = text[end:]


def _enumerations(descriptor: Any, value: Any, *, to_names: bool = False) -> Any:
    """Replace the names of enumerations by their numbers, or the reverse. Raises ValueError."""
    if not isinstance(value, dict):
        return value

    def convert(field: Any, item: Any) -> Any:
        if isinstance(item, list):
            return [convert(field, each) for each in item]
        if field.message_type is not None:
            return _enumerations(field.message_type, item, to_names=to_names)
        names = _ENUMERATIONS.get(f"{descriptor.name}.{field.name}", ())
        if to_names and names:
            return names[item]
        return names.index(item) if item in names else item

    fields = {name: field for field in descriptor.fields for name in (field.name, field.json_name)}
    return {name: convert(fields[name], item) for name, item in value.items() if name in fields}
