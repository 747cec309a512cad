"""Calculations that several components share.

qos.py restarts.py pod_references.py   a pod's class, its restarts, and the objects that it names
node_affinity.py taints.py             which nodes a pod may run on
volume_match.py host_paths.py          match volumes with claims, and classify `hostPath` volumes
quota.py resource_metrics.py           what objects use of a quota, and what pods use of a node
rbac.py                                compares RBAC rules
propagation.py                         the annotations that delay the removal of endpoints
"""
