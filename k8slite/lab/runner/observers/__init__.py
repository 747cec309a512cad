"""Observers that record a real or simulated cluster's behaviour in a journal.

A fault must not blind the observer, so leader rules bypass the API server, the kubelet and the
network (`lab/injection/processes/inspection`). Audit events say which pod renewed a Lease or made a
write, because kube-apiserver can provide them too. The runner resolves a target such as
`leader:NAME` to a pod before the injector sees it.
"""

from k8slite.lab.runner.observers.looking import look
from k8slite.lab.runner.observers.observers import Observers, open_observers

__all__ = ["Observers", "look", "open_observers"]
