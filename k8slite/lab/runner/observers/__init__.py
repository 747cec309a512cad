"""Observers that record a real or simulated cluster's behaviour in a journal.

A fault must not blind the observer, so leader rules bypass the API server, the kubelet and the
network (`lab/injection/processes/inspection`). Audit events say which pod renewed a Lease or made a
write, because kube-apiserver can provide them too. The runner resolves a target such as
`leader:NAME` to a pod before the injector sees it.

observers.py                                runs them and those of the kits; start here

The cluster:
components.py sources.py successions.py     the components' status, reports and leaders
objects.py lease_holders.py                 nodes, pods and Leases
api_outages.py starvation.py realism.py     API outages, CPU starvation, and differences from
                                            Kubernetes

The user's software:
apps.py leadership.py work.py               its pods, its leader, and what the pods did
availability.py service.py application.py   its endpoints, and when it serves again
pods.py container_logs.py disruptions.py    restarts, Events and logs, and the reaction to a fault
settings.py                                 the fields that a fix may change
probes.py looking.py                        the conditions of `expect`
"""

from k8slite.lab.runner.observers.looking import look
from k8slite.lab.runner.observers.observers import Observers, open_observers

__all__ = ["Observers", "look", "open_observers"]
