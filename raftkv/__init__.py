"""A replicated key-value store with the semantics of etcd. Programs use `raftkv.client`.

raft/               the Raft protocol (pure)
mvcc/               the state machine of keys, revisions and leases (pure)
wire/ outbox.py     the native protocol (pure), and batched sending
storage/            the write-ahead log and snapshot files
server/             one member, which combines all of these
client/ errors.py   the Python client, and the errors that it shares with the server
etcd/               etcd's v3 API, translated into native requests
recovery.py         disaster recovery on the directories of stopped members
cli/ plan/ bench/   the `raftkv` command, the quorum planner, and benchmarks
base/               infrastructure that k8slite uses too
"""
