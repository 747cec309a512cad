"""Reads the committed requests from the members' logs, in the form of etcd's `model.EtcdRequest`.

The rules of sessions are written anew here, so that the store's code does not judge itself.
"""

import msgpack

from raftkv.raft.messages import NORMAL, Entry, HardState, SnapshotMeta
from raftkv.storage.records import Record, scan
from raftkv.storage.replay import BATCH

LAST_KEY = b"last"
"""The key that the traffic ends with."""


def batches_of(directory):
    """Yield `(hard state, entries, snapshot)` for each batch that a member has ever written."""
    segments = [*directory.glob("released/*.wal"), *directory.glob("*.wal")]
    for segment in sorted(segments, key=lambda path: path.name):
        for record in scan(segment.name, segment.read_bytes(), True):
            if isinstance(record, Record):
                kind, *batch = msgpack.unpackb(record.payload)
                if kind == BATCH:
                    yield batch


def committed_entries(batches):
    """Yield the entries that one member knew to be committed.

    `replay` is of no use here, because it forgets the entries before an installed snapshot.
    """
    pending = []
    for state, entries, snapshot in batches:
        if entries:
            added = [Entry(*entry) for entry in entries]
            pending = [entry for entry in pending if entry.index < added[0].index] + added
        commit = HardState(*state).commit if state else 0
        if snapshot:
            meta = SnapshotMeta(*snapshot)
            if (meta.index, meta.term) in [(entry.index, entry.term) for entry in pending]:
                commit = max(commit, meta.index)
            elif pending and pending[0].index <= meta.index:
                pending = []  # The leader's snapshot replaces a log that may have diverged.
        yield from (entry for entry in pending if entry.index <= commit)
        pending = [entry for entry in pending if entry.index > commit]


def merged(logs):
    """Return the one log of which each member has committed a part."""
    entries = {}
    for log in logs:
        for entry in log:
            assert entries.setdefault(entry.index, entry) == entry, f"logs differ at {entry.index}"
    missing = set(range(1, max(entries))) - entries.keys()
    assert not missing, f"no member has committed the entries {sorted(missing)}"
    return [entries[index] for index in sorted(entries)]


def effective_commands(entries):
    """Yield the commands, without the writes that a session repeats or has given up."""
    floors = {}
    seen = set()
    for entry in entries:
        for command in msgpack.unpackb(entry.data) if entry.kind == NORMAL and entry.data else ():
            if command[0] == "session_open":
                floors.setdefault(command[1], 0)
            if command[0] != "once":
                yield command
                continue
            _, session, serial, floor, write = command
            if session not in floors or serial < floors[session]:
                continue
            floors[session] = max(floors[session], floor)
            if (session, serial) not in seen:
                seen.add((session, serial))
                yield write


def operation_of(command):
    match command:
        case ["put", key, value, lease, _]:
            assert len(value) < 20, "etcd's model would compare a hash of this value"
            put = {"Key": key.decode(), "Value": {"Value": value.decode()}, "LeaseID": lease}
            return {"Type": "put-operation", "Put": put}
        case ["delete", key, None | b"", _]:
            return {"Type": "delete-operation", "Delete": {"Key": key.decode()}}
        case ["range", key, end, limit, 0, keys_only, False]:
            keys = {"Start": key.decode(), "End": (end or b"").decode()}
            options = {**keys, "Limit": limit, "KeysOnly": keys_only}
            return {"Type": "range-operation", "Range": options}
    raise AssertionError(f"etcd's model has no such operation: {command}")


def condition_of(compare):
    key, end, target, operator, operand = compare
    assert (end or None, operator) == (None, "="), f"etcd's model has no such condition: {compare}"
    field = {"mod": "ExpectedRevision", "version": "ExpectedVersion"}[target]
    return {"Key": key.decode(), field: operand}


def request_of(command):
    """Convert a command, or return None for one that clients cannot observe."""
    match command:
        case ["put" | "delete", *_]:
            return request_of(["txn", [], [command], []])
        case ["txn", compares, success, failure]:
            txn = {
                "Conditions": [condition_of(compare) for compare in compares],
                "OperationsOnSuccess": [operation_of(operation) for operation in success],
                "OperationsOnFailure": [operation_of(operation) for operation in failure],
            }
            return {"Type": "txn", "Txn": txn}
        case ["compact", revision]:
            return {"Type": "compact", "Compact": {"Revision": revision}}
        case ["lease_grant", lease, _]:
            return {"Type": "leaseGrant", "LeaseGrant": {"LeaseID": lease}}
        case ["lease_revoke", lease]:
            return {"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": lease}}
    return None


def persisted_requests(directories):
    """Return the requests up to the last one of the traffic, which the logs must contain."""
    logs = [committed_entries(batches_of(directory)) for directory in directories]
    requests = []
    for command in effective_commands(merged(logs)):
        if request := request_of(command):
            requests.append(request)
        if command[:2] == ["put", LAST_KEY]:
            return requests
    raise AssertionError("the logs end before the last request of the traffic")
