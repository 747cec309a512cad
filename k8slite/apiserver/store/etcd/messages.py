"""The parts of etcd's v3 API that the API server uses. Pure.

https://etcd.io/docs/v3.6/dev-guide/api_reference_v3/
"""

from __future__ import annotations

from typing import Final

from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.schema import load_messages

__all__ = [
    "COMPACT",
    "CREATE",
    "DELETE",
    "MESSAGES",
    "MOD",
    "RANGE",
    "STATUS",
    "TXN",
    "VALUE",
    "VERSION",
    "WATCH",
]

MESSAGES: Final = load_messages(
    "etcdserverpb",
    """
ResponseHeader: cluster_id=1 uint64, member_id=2 uint64, revision=3 int64, raft_term=4 uint64
KeyValue: key=1 bytes, create_revision=2 int64, mod_revision=3 int64, version=4 int64, \
value=5 bytes, lease=6 int64
Event: type=1 int32, kv=2 KeyValue

RangeRequest: key=1 bytes, range_end=2 bytes, limit=3 int64, revision=4 int64, \
serializable=7 bool, keys_only=8 bool, count_only=9 bool
RangeResponse: header=1 ResponseHeader, kvs=2 KeyValue*, more=3 bool, count=4 int64
PutRequest: key=1 bytes, value=2 bytes
DeleteRangeRequest: key=1 bytes, range_end=2 bytes
Compare: result=1 int32, target=2 int32, key=3 bytes, version=4 int64|target_union, \
create_revision=5 int64|target_union, mod_revision=6 int64|target_union, \
value=7 bytes|target_union, range_end=64 bytes
RequestOp: request_range=1 RangeRequest|request, request_put=2 PutRequest|request, \
request_delete_range=3 DeleteRangeRequest|request
ResponseOp: response_range=1 RangeResponse
TxnRequest: compare=1 Compare*, success=2 RequestOp*, failure=3 RequestOp*
TxnResponse: header=1 ResponseHeader, succeeded=2 bool, responses=3 ResponseOp*
CompactionRequest: revision=1 int64, physical=2 bool
CompactionResponse: header=1 ResponseHeader

WatchRequest: create_request=1 WatchCreateRequest|request_union, \
progress_request=3 WatchProgressRequest|request_union
WatchCreateRequest: key=1 bytes, range_end=2 bytes, start_revision=3 int64, progress_notify=4 bool
WatchProgressRequest:
WatchResponse: header=1 ResponseHeader, watch_id=2 int64, created=3 bool, canceled=4 bool, \
compact_revision=5 int64, cancel_reason=6 string, events=11 Event*

StatusRequest:
StatusResponse: header=1 ResponseHeader, version=2 string, leader=4 uint64
""",
)
"""Message classes by name."""

RANGE: Final = Method("/etcdserverpb.KV/Range", MESSAGES["RangeResponse"])
TXN: Final = Method("/etcdserverpb.KV/Txn", MESSAGES["TxnResponse"])
COMPACT: Final = Method("/etcdserverpb.KV/Compact", MESSAGES["CompactionResponse"])
WATCH: Final = Method("/etcdserverpb.Watch/Watch", MESSAGES["WatchResponse"])
STATUS: Final = Method("/etcdserverpb.Maintenance/Status", MESSAGES["StatusResponse"])

DELETE: Final = 1
"""Event.type; 0 is a put."""
VERSION: Final = 0
CREATE: Final = 1
MOD: Final = 2
VALUE: Final = 3
"""Compare.target; Compare.result 0 is "equal"."""
