"""Results of requests, and the parts of a transaction."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal, NamedTuple

FROM_KEY = b"\0"
"""As the end of a range: all keys from its start on."""


class KeyValue(NamedTuple):
    """A key-value pair. If deleted, `version` and `create_revision` are 0. `lease` 0: none."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


class RangeResult(NamedTuple):
    """The result of a range request.

    `count` is the number of keys in the range, regardless of the limit. `more` is true if some were
    omitted. `revision` is the store's current revision.
    """

    kvs: list[KeyValue]
    count: int  # type: ignore[assignment]  # hides tuple.count
    more: bool
    revision: int


class TxnResult(NamedTuple):
    """The result of a transaction.

    `results` has one item per executed operation: for a put `[revision, previous pair or None]`,
    for a delete `[revision, number of deleted pairs, previous pairs]`, for a get a RangeResult.
    """

    succeeded: bool
    revision: int
    results: list[Any]


class Event(NamedTuple):
    """A change to one key. `prev_kv` is the previous pair, if any and if it was requested."""

    type: Literal["put", "delete"]
    kv: KeyValue
    prev_kv: KeyValue | None


class WatchBatch(NamedTuple):
    """All events up to `revision` that were not reported before; an empty list reports progress
    only.

    A revision is never split between batches. Other watches may share the list: do not change it.
    """

    revision: int
    events: list[Event]


def prefix_end(prefix: bytes) -> bytes:
    """The `end` of the range of all keys that begin with `prefix`."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes((stripped[-1] + 1,)) if stripped else FROM_KEY


# --- parts of a transaction ---------------------------------------------------------------------

Target = Literal["value", "version", "create", "mod", "lease"]
Operator = Literal["=", "!=", "<", ">"]


def compare(
    key: bytes, target: Target, operator: Operator, operand: int | bytes, end: bytes | None = None
) -> list[Any]:
    """A comparison for `KvClient.txn`: `compare(key, "mod", "=", 0)` holds if the key does not
    exist.

    `end`: it must hold for all keys in [key, end).
    """
    return [key, end, target, operator, operand]


def put_op(key: bytes, value: bytes, lease: int = 0, *, prev_kv: bool = False) -> list[Any]:
    """A write, for `KvClient.txn`."""
    return ["put", key, value, lease, prev_kv]


def delete_op(key: bytes, end: bytes | None = None, *, prev_kv: bool = False) -> list[Any]:
    """A deletion of a key or range, for `KvClient.txn`."""
    return ["delete", key, end, prev_kv]


def get_op(
    key: bytes,
    end: bytes | None = None,
    *,
    limit: int = 0,
    revision: int = 0,
    keys_only: bool = False,
    count_only: bool = False,
) -> list[Any]:
    """A read of a key or range, for `KvClient.txn`."""
    return ["range", key, end, limit, revision, keys_only, count_only]


def range_result(fields: Sequence[Any]) -> RangeResult:
    kvs, count, more, revision = fields
    return RangeResult([KeyValue(*kv) for kv in kvs], count, more, revision)


def event(fields: Sequence[Any]) -> Event:
    kind, kv, previous = fields
    return Event(kind, KeyValue(*kv), None if previous is None else KeyValue(*previous))
