"""Applies the usual transaction faster than `Machine.execute` does. Pure.

It is a new write of a session, whose comparisons of single keys hold, and which then only puts.
Puts that involve no lease cannot fail, so it needs no plan. The resulting state, result and events
are exactly those of `execute`.
"""

from __future__ import annotations

from typing import Any

from raftkv.base.kv import thresholds
from raftkv.base.kv.commands import Txn
from raftkv.base.kv.results import LEASE, Event, Kv, OperationResult, TxnResult
from raftkv.errors import KvError
from raftkv.mvcc.commands import SEQUENCES, TXN_OPS_MAX, validate
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.store import Store
from raftkv.mvcc.txn import holds


def apply_put_txn(machine: Machine, command: Any) -> tuple[TxnResult, list[Event]] | None:
    """Apply a `once` command with a txn. Returns None, and does nothing, if it is not that kind."""
    _, session, serial, floor, txn = command
    store = machine.store
    sessions = machine.sessions
    is_numbered = type(session) is type(serial) is type(floor) is int and 0 <= floor <= serial
    if not (is_numbered and sessions.is_new(session, serial) and len(txn) == 4):
        return None
    _, compares, operations, failure = txn
    most = min(TXN_OPS_MAX, thresholds.current.step_keys)
    if type(operations) not in SEQUENCES or not 0 < len(operations) <= most:
        return None
    live = store.index.live
    revision = store.revision + 1
    puts: dict[bytes, tuple[bytes, Kv | None]] = {}
    results: list[OperationResult] = []
    for operation in operations:
        if type(operation) not in SEQUENCES or len(operation) != 5:
            return None
        name, key, value, lease, want_previous = operation
        if name != "put" or not (type(key) is type(value) is bytes and type(lease) is int):
            return None
        before = live.get(key)
        if lease or not key or key in puts or (before and before[LEASE]):
            return None
        puts[key] = value, before
        results.append((revision, before if want_previous else None))
    if not (compares == failure == [] or _succeeds(store, txn)):
        return None
    sessions.recall(session, serial, floor)
    events = store.put_together(puts)
    if not store.swept:
        store.sweep(thresholds.current.sweep_after(len(events)))
    result = revision, True, results
    sessions.record(session, serial, result)
    return result, events


def _succeeds(store: Store, txn: Txn) -> bool:
    """Whether a txn is valid, and all its comparisons are of single keys and hold."""
    try:
        validate(txn)
    except KvError:
        return False
    _, compares, _, _ = txn
    for compare in compares:
        _, end, _, _, _ = compare
        if end or not holds(store, compare):
            return False
    return True
