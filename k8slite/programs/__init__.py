"""The entry points of processes, which join the cluster's parts with those of the laboratory.

The cluster and the API server offer hooks, and import nothing of `k8slite.lab`. These programs
fill the hooks, so that faults can be injected.
"""
