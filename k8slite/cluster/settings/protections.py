"""The ways in which a cluster hides failures that Kubernetes would show (pure).

They make a cluster pleasant to work on, but they also let software pass a test that it would fail
in production. Only `up --fast` turns them on; see docs/evidence/realism.md.

`components/tuning.py` turns most fields into the components' ordinary configuration, for process
clusters and simulations alike. Other code reads some fields directly, above all `shared_endpoint`,
which affects addresses, the supervisor and fault injection.
"""

from __future__ import annotations

from typing import Final

import attrs


@attrs.frozen(kw_only=True)
class Protections:
    """Says which protections are on. Without one, the cluster behaves as kubeadm's does."""

    store_failover: bool = True
    """API servers use any store member, resend lost writes, and hold requests during an election.
    Otherwise each server depends on its own member, and a lost write times out."""
    fast_elections: bool = True
    """Store members notice a dead leader by its closed sockets, and campaign in turn."""
    shared_endpoint: bool = True
    """API servers accept from one socket, and clients are moved away from a server that fails.
    Otherwise each server has its own address, and users connect through a TCP load balancer."""
    any_apiserver: bool = True
    """Schedulers and controller managers fail over to the API servers of other control planes."""
    portable_volumes: bool = True
    """Volumes of the default storage class follow their pods to other zones, and several nodes
    can use a ReadWriteOnce volume at once."""
    instant_restarts: bool = True
    """A container that a fault has killed restarts without the crash back-off."""
    stretched_timeouts: bool = True
    """A CPU-starved component extends its failure-detection timeouts."""


NO_PROTECTIONS: Final = Protections(**dict.fromkeys(attrs.fields_dict(Protections), False))
