"""The controllers of Kubernetes: each has a pure plan, and a thin loop that carries it out.

manager.py table.py queue_names.py
                                the elected leader that runs all controllers, and their names
context.py custom_kinds.py volume_provider.py
                                what a controller gets from the manager
actions.py execute.py           what a plan returns, and carrying it out
expectations.py ownership.py    guard against stale caches, and adopt or release objects

The controllers:
workloads/ jobs/ autoscaling/   Deployments and other workloads, Jobs, and autoscalers
nodes/ services/ storage/       unreachable nodes, endpoints, and volumes
objects/ access/                garbage collection, namespaces and quotas; accounts and certificates
"""
