"""etcd's v3 API over gRPC, for etcdctl, kube-apiserver and etcd's client libraries.

connection.py   a client's connection, by the gRPC server of raftkv.base
outcomes.py     errors with etcd's codes and texts
translate.py    requests and results, in both directions
ranges.py       filters and sort orders that the store does not have
member.py       requests to this member and to the leader
kv.py, watch.py, lease.py, cluster.py, maintenance.py, health.py    the services
txn_calls.py    the fast path of transactions that write
shared_pairs.py encodes the pairs of ranges, and reuses the bytes of unchanged ones
range_stream.py a range in several messages
alarms.py       the NOSPACE alarm, which the leader keeps
watchdogs.py    time limits of calls without a task, and streams that require a leader
batches.py      renewals, and the gets and puts of plain_requests.py, as one request per turn
concurrency.py  the lock and election services
users.py        the refusal of users and roles
gateway.py      the services as JSON over HTTP/1.1
monitoring.py   /health, /livez, /readyz, /version and /metrics
front.py        the listeners
"""

from raftkv.etcd.front import open_front

__all__ = ["open_front"]
