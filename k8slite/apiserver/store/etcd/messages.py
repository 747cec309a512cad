"""The parts of etcd's v3 API that the API server uses. Pure.

https://etcd.io/docs/v3.6/dev-guide/api_reference_v3/
"""

from __future__ import annotations

from typing import Final

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Method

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
