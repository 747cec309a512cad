"""Finds what production manifests assume about their cluster, before a test cluster starts.

sources.py       validates the manifests
generators.py    the missing inputs of a kustomization; all modules below are pure
check.py         the entry point, which returns the values of findings.py
custom_kinds.py  what to skip, and which controller a custom kind needs
supplies.py      the objects that are harmless to add
nodes.py         node labels and capacity
volumes.py       the volumes that exist only in production
host_paths.py    the files of a new node, which hostPath volumes need
salvage.py       the valid parts of an invalid workload
releases.py      the order of sources with Helm hooks
jobs.py          Services and budgets that also select a Job's pods
policies.py      lets the load through NetworkPolicies
references.py    the objects that only the user can provide, such as Secrets
"""
