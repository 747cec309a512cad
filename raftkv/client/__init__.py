"""The client of the store: requests, watches, leases, locks and elections.

    async with connect("127.0.0.1:2379") as kv:
        await kv.put(b"greeting", b"hello")

It imports nothing of the server.

    client.py connecting.py         `KvClient`, and opening it on a simulated or the real network
    types.py users.py login.py      results and transactions, user management, and credentials
    router.py selection.py          retry requests, and choose the member for each
    connection.py recognition.py    one connection, and the check that all lead to one store
    session.py                      repeats a write until its result is known
    watch.py lease.py               watches that resume, and leases that stay alive
    election.py priority.py         elections among clients, and leader priorities of members
    forwarding.py local_member.py   the clients of a member itself, and of a realistic API server
"""

from raftkv.base.host import Address, Tls
from raftkv.client.client import KvClient, open_client
from raftkv.client.connecting import connect, load_tls
from raftkv.client.election import Leadership, current_leader, open_candidacy, open_lock
from raftkv.client.lease import KeptLease, open_lease
from raftkv.client.types import (
    FROM_KEY,
    Event,
    KeyValue,
    RangeResult,
    TxnResult,
    WatchBatch,
    compare,
    delete_op,
    get_op,
    prefix_end,
    put_op,
)
from raftkv.client.users import Permission
from raftkv.client.watch import Watch
from raftkv.errors import (
    AuthError,
    AuthFailed,
    Compacted,
    DuplicateKey,
    EmptyKey,
    FutureRevision,
    InvalidRequest,
    KeyNotFound,
    KvError,
    LeaseExists,
    LeaseNotFound,
    LeaseTtlTooLarge,
    NoSpace,
    PermissionDenied,
    RequestTooLarge,
    TooManyOps,
    Unavailable,
    UnknownOutcome,
)

__all__ = [
    "Address",
    "AuthError",
    "AuthFailed",
    "Compacted",
    "DuplicateKey",
    "EmptyKey",
    "Event",
    "FROM_KEY",
    "FutureRevision",
    "InvalidRequest",
    "KeptLease",
    "KeyNotFound",
    "KeyValue",
    "KvClient",
    "KvError",
    "Leadership",
    "LeaseExists",
    "LeaseNotFound",
    "LeaseTtlTooLarge",
    "NoSpace",
    "Permission",
    "PermissionDenied",
    "RangeResult",
    "RequestTooLarge",
    "Tls",
    "TooManyOps",
    "TxnResult",
    "Unavailable",
    "UnknownOutcome",
    "Watch",
    "WatchBatch",
    "compare",
    "connect",
    "current_leader",
    "delete_op",
    "get_op",
    "load_tls",
    "open_candidacy",
    "open_client",
    "open_lease",
    "open_lock",
    "prefix_end",
    "put_op",
]
