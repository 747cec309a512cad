"""Serves the requests `puts`, `gets` and `renewals`, each of which stands for many small ones.

`puts` becomes one ordinary proposal per item, so permissions, the quota, sessions and the limits of
queues treat each item as they treat a single put. The other two are one read each, which waits
for a ReadIndex round that begins after it has arrived, like any other.
"""

from __future__ import annotations

from itertools import count
from typing import Any

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import VALUE
from raftkv.errors import InvalidRequest, LeaseNotFound, TooManyRequests
from raftkv.mvcc.commands import INTEGER_MAX, check_once
from raftkv.mvcc.store import Store
from raftkv.server.access import Caller
from raftkv.server.inbox import Proposal, Read
from raftkv.server.leases import LeaseManager
from raftkv.wire.protocol import (
    BATCH_ITEM_BYTES_MAX,
    BATCH_ITEMS_MAX,
    GETS,
    ONCE,
    RENEWALS,
    error_result,
)


class Failures(dict[int, Any]):
    """The error of each failed item of a batch, by its place. It ends the batch's result."""


class PutResults(Caller):
    """The caller of the items of `puts`, whose request ids are their places.

    It answers the client when every item has its result.
    """

    __slots__ = ("_failures", "_missing", "_request_id", "_revisions")

    def __init__(self, caller: Caller, request_id: int, items: int) -> None:
        super().__init__(caller.outbox, caller.token, caller.certified_name)
        self._request_id = request_id
        self._revisions = [0] * items
        self._failures = Failures()
        self._missing = items

    def reply(self, request_id: int, result: Any) -> None:
        if result[0] == "error":
            self._failures[request_id] = result
        else:
            self._revisions[request_id] = result[0]
        self._missing -= 1
        if not self._missing:
            super().reply(self._request_id, [self._revisions, self._failures])

    reply_packed = reply


def proposals_of(caller: Caller, message: list[Any]) -> list[Proposal]:
    """Check a `puts` request, and return a proposal for each item. Raises InvalidRequest."""
    if len(message) != 8:
        raise InvalidRequest("puts has 6 arguments: session, serial, floor, keys, values, leases")
    request_id, _, session, first, floor, keys, values, leases = message
    check_once((ONCE, session, first, floor, ("put",)))
    _check_keys(keys)
    _check_items(values, bytes, "values")
    _check_items(leases, int, "leases")
    if not len(keys) == len(values) == len(leases):
        raise InvalidRequest("puts has a value and a lease for each key")
    if max(map(len, values)) > BATCH_ITEM_BYTES_MAX:
        raise InvalidRequest(f"a value in a batch has at most {BATCH_ITEM_BYTES_MAX} bytes")
    if min(leases) < 0 or max(first, *leases) > INTEGER_MAX:
        raise InvalidRequest(f"lease ids and serial numbers are from 0 to {INTEGER_MAX}")
    results = PutResults(caller, request_id, len(keys))
    return [
        Proposal(
            results,
            place,
            ("once", session, first + place, floor, ("put", key, value, lease, False)),
        )
        for place, key, value, lease in zip(count(), keys, values, leases)
    ]


def read_of(caller: Caller, message: list[Any]) -> Read:
    """Check a `gets` request. The arguments of its read are the keys and the failures so far."""
    request_id, _, *arguments = message
    if len(arguments) != 1:
        raise InvalidRequest("gets has one argument, an array of keys")
    (keys,) = arguments
    _check_keys(keys)
    return Read(caller, request_id, GETS, [keys, Failures()])


def renewals_of(caller: Caller, message: list[Any]) -> Read:
    """Check a `renewals` request. The argument of its read is the array of lease IDs."""
    request_id, _, *arguments = message
    if len(arguments) != 1:
        raise InvalidRequest("renewals has one argument, an array of lease ids")
    _check_items(arguments[0], int, "lease ids")
    return Read(caller, request_id, RENEWALS, arguments)


def renewals_result(leasing: LeaseManager, lease_ids: list[int], now: float) -> list[Any]:
    """Renew leases. The sender repeats a renewal by itself if its answer must await a log entry."""
    ttls = [0] * len(lease_ids)
    failures = Failures()
    for place, lease_id in enumerate(lease_ids):
        try:
            ttls[place] = leasing.lessor.renew(lease_id, now)
        except LeaseNotFound:
            continue
        if leasing.has_checkpoint(lease_id):
            failures[place] = error_result(TooManyRequests())
    return [leasing.machine.revision, ttls, failures]


def gets_result(store: Store, keys: list[bytes], failures: Failures) -> list[Any]:
    """Read the keys that have not failed, up to `batch_bytes` of values.

    The sender repeats the further gets one by one, so that no member copies one huge message.
    """
    at, revision = store.index.at, store.revision
    pairs = [at(key, revision) for key in keys]
    for place in failures:
        pairs[place] = None
    room = thresholds.current.batch_bytes
    for place, pair in enumerate(pairs):
        if pair is None:
            continue
        if len(pair[VALUE]) <= room:
            room -= len(pair[VALUE])
        else:
            pairs[place], failures[place] = None, error_result(TooManyRequests())
    return [revision, pairs, failures]


def _check_keys(keys: Any) -> None:
    _check_items(keys, bytes, "keys")
    if not all(keys) or max(map(len, keys)) > BATCH_ITEM_BYTES_MAX:
        raise InvalidRequest(f"a key in a batch has 1 to {BATCH_ITEM_BYTES_MAX} bytes")


def _check_items(items: Any, kind: type, what: str) -> None:
    is_array = type(items) is list and len(items) <= BATCH_ITEMS_MAX
    if not is_array or set(map(type, items)) != {kind}:
        raise InvalidRequest(
            f"the {what} of a batch are an array of 1 to {BATCH_ITEMS_MAX} of {kind.__name__}"
        )
