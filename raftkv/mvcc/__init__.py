"""The state machine: keys with all their revisions, transactions, leases and watch matching.

Pure: no clock, socket, disk, thread or randomness.

machine.py      Machine: execute(command) -> result, events; reads; snapshots
commands.py     validates commands; their types are in `raftkv.base.kv`
txn.py          transactions: comparisons, and checks before the first write
put_txns.py     the fast path of a transaction that only compares single keys and puts
put_runs.py     the fast path of a batch of plain puts
store.py        revisions, the event log, compaction
keyindex.py     the versions of each key
ranges.py       reads a range in steps
scans.py        estimates the cost of reads
paging.py       cached counts and pinned revisions, between the pages of a list
leases.py       the replicated lease table, and the leader's expiry
members.py      the replicated member table
sessions.py     client sessions: the results of writes that may be repeated
watchers.py     matches events to watchers, and tracks their position
snapshot.py     encodes the whole state
sizes.py        limits of response sizes
"""
