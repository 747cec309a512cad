"""The types of key-value pairs, events and the results of commands. Pure.

Like commands, they are tuples that become lists when msgpack decodes them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal, TypeAlias

Kv: TypeAlias = tuple[bytes, bytes, int, int, int, int]
"""key, value, create_revision, mod_revision, version, lease. A tombstone has version 0."""
Event: TypeAlias = tuple[str, Kv, Kv | None]
"""kind ("put" or "delete"), the new pair or tombstone, the previous pair"""

# The positions in a pair and in an event. A named tuple is slower to make, and the garbage
# collector would keep examining it.
KEY: Final = 0
VALUE: Final = 1
CREATE_REVISION: Final = 2
MOD_REVISION: Final = 3
VERSION: Final = 4
LEASE: Final = 5

KIND: Final = 0
PAIR: Final = 1

PutResult: TypeAlias = tuple[int, Kv | None]
"""revision, the previous pair if it was requested"""
DeleteResult: TypeAlias = tuple[int, int, Sequence[Kv]]
"""revision, number of deleted keys, their pairs if they were requested"""
Page: TypeAlias = tuple[Sequence[Kv], int, bool, int]
"""pairs, number of keys in the whole range, whether more pairs follow, the store's revision"""
PAGE_REVISION: Final = 3
TxnResult: TypeAlias = tuple[int, bool, Sequence["PutResult | DeleteResult | Page | TxnResult"]]
"""revision, whether the comparisons held, the result of each executed operation"""
OperationResult: TypeAlias = PutResult | DeleteResult | Page | TxnResult
GrantResult: TypeAlias = tuple[int, int, int]
"""revision, lease, TTL in seconds"""
SessionResult: TypeAlias = tuple[int, int]
"""revision, session"""
CheckResult: TypeAlias = tuple[int, bool]
"""revision, whether this member's digest equals the leader's"""
AuthResult: TypeAlias = tuple[int, bool, int]
"""revision, whether authentication is enabled, the revision of users and roles"""
Done: TypeAlias = tuple[int]
"""revision. The result of all other commands."""
Failure: TypeAlias = tuple[Literal["error"], str, str]
"""code, message. See `raftkv.errors`."""

Result: TypeAlias = (
    PutResult
    | DeleteResult
    | TxnResult
    | GrantResult
    | SessionResult
    | CheckResult
    | AuthResult
    | Done
    | Failure
)


def revision_of(event: Event) -> int:
    return event[PAIR][MOD_REVISION]
