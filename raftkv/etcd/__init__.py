"""etcd's v3 API over gRPC, for etcdctl, kube-apiserver and etcd's client libraries.

connection.py   a client's connection, by the gRPC server of raftkv.base
outcomes.py     errors with etcd's codes and texts
translate.py    requests and results, in both directions
ranges.py       filters and sort orders that the store does not have
member.py       requests to this member and to the leader
kv.py, watch.py, lease.py, cluster.py, maintenance.py, health.py    the services
front.py        the listener
"""

from raftkv.etcd.front import open_front

__all__ = ["open_front"]
