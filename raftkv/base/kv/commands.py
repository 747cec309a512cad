"""The types of the store's commands, as they appear in requests and in the replicated log. Pure.

A command is a tuple whose first item names it, so mypy narrows a `Command` after a test such as
`command[0] == "put"`. Plain tuples need no conversion to or from msgpack, which keeps writes fast.

msgpack decodes arrays as lists. A decoded command therefore has the declared items, but is a list
at run time: unpack it, and do not hash it or compare it with a tuple. Untrusted input becomes a
`Command` by passing `raftkv.mvcc.commands.validate`.

To add a command:

1. Define its type here, and validate it in `raftkv/mvcc/commands.py`.
2. Implement it in `raftkv/mvcc/machine.py`. mypy reports the missing case until you do.
3. Add the request to `raftkv/wire/protocol.py`, and its rule to `raftkv/mvcc/permissions.py`.
4. If it needs a new type of log entry, increase `STORE_VERSION`.

If large inputs take a different code path, put the threshold in `thresholds.py`. The tests shrink
every threshold there, so they exercise both paths.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal, TypeAlias

End: TypeAlias = bytes | None
"""The exclusive end of a range. None or empty: a single key. A zero byte: no upper bound."""

# --- keys ---------------------------------------------------------------------------------------

Put: TypeAlias = tuple[Literal["put"], bytes, bytes | None, int | None, bool]
"""key, value, lease, want_previous. None keeps the value or lease of an existing key."""
Delete: TypeAlias = tuple[Literal["delete"], bytes, End, bool]
"""key, end, want_previous"""
Range: TypeAlias = tuple[Literal["range"], bytes, End, int, int, bool, bool]
"""key, end, limit, revision, keys_only, count_only. Valid only inside a transaction."""
Target: TypeAlias = Literal["value", "version", "create", "mod", "lease"]
Operator: TypeAlias = Literal["=", "!=", "<", ">"]
Compare: TypeAlias = tuple[bytes, End, Target, Operator, int | bytes]
"""key, end, target, operator, operand"""
Operation: TypeAlias = Put | Delete | Range
OP_KEY: Final = 1
OP_END: Final = 2
"""The positions of the key in an operation, and of the end in a delete or a range."""
Txn: TypeAlias = tuple[
    Literal["txn"], Sequence[Compare], Sequence["Operation | Txn"], Sequence["Operation | Txn"]
]
"""comparisons, operations on success, operations on failure"""
Compact: TypeAlias = tuple[Literal["compact"], int]
"""revision"""

# --- leases and sessions ------------------------------------------------------------------------

LeaseGrant: TypeAlias = tuple[Literal["lease_grant"], int, int]
"""lease, TTL in seconds"""
LeaseRevoke: TypeAlias = tuple[Literal["lease_revoke"], int]
"""lease"""
LeaseCheckpoint: TypeAlias = tuple[Literal["lease_checkpoint"], int, int]
"""lease, remaining seconds"""
LeaseCommand: TypeAlias = LeaseGrant | LeaseRevoke | LeaseCheckpoint

Write: TypeAlias = Put | Delete | Txn | Compact | LeaseGrant | LeaseRevoke
Once: TypeAlias = tuple[Literal["once"], int, int, int, Write]
"""session, serial, floor, write. See `raftkv.mvcc.sessions`."""
ONCE_SERIAL: Final = 2
ONCE_WRITE: Final = 4
SessionOpen: TypeAlias = tuple[Literal["session_open"], int]
"""session"""
SessionSweep: TypeAlias = tuple[Literal["session_sweep"]]

# --- members ------------------------------------------------------------------------------------

MemberAdd: TypeAlias = tuple[Literal["member_add"], int, str, str, bool]
"""member, name, peer address, promote"""
MemberPublish: TypeAlias = tuple[Literal["member_info"], int, str, str, str, int]
"""member, name, peer address, client address, incarnation"""
MemberRemove: TypeAlias = tuple[Literal["member_remove"], int]
"""member"""
MemberUpdate: TypeAlias = tuple[Literal["member_update"], int, str]
"""member, peer address"""
MemberPromote: TypeAlias = tuple[Literal["member_promote"], int]
"""member. It changes only Raft's configuration, and never reaches the state machine."""
MemberChange: TypeAlias = MemberAdd | MemberRemove | MemberUpdate | MemberPromote
StoreVersion: TypeAlias = tuple[Literal["store_version"], int]
"""the version that all members support"""
Check: TypeAlias = tuple[Literal["check"], int, int]
"""revision, the leader's digest at that revision"""

# --- users and roles ----------------------------------------------------------------------------

Authorized: TypeAlias = tuple[Literal["authorized"], int]
"""the revision of users and roles at which the leader checked the rest of the log entry"""
AuthChange: TypeAlias = (
    tuple[Literal["auth_enable"], bytes]  # token secret
    | tuple[Literal["auth_disable"]]
    | tuple[Literal["user_add"], str, bytes, bool]  # user, password hash, no_password
    | tuple[Literal["user_delete"], str]
    | tuple[Literal["user_change_password"], str, bytes]  # user, password hash
    | tuple[Literal["user_grant_role"], str, str]  # user, role
    | tuple[Literal["user_revoke_role"], str, str]
    | tuple[Literal["role_add"], str]
    | tuple[Literal["role_delete"], str]
    | tuple[Literal["role_grant_permission"], str, int, bytes, bytes]  # role, kind, key, end
    | tuple[Literal["role_revoke_permission"], str, bytes, bytes]  # role, key, end
)

Housekeeping: TypeAlias = (
    LeaseCheckpoint | SessionSweep | MemberChange | MemberPublish | StoreVersion | Authorized
)
Unwrapped: TypeAlias = Write | SessionOpen | Check | Housekeeping | AuthChange
Command: TypeAlias = Unwrapped | Once
