"""Process entry points, which connect cluster components to the chaos lab.

The cluster and the API server offer hooks, and import nothing of `k8slite.lab`. These programs
fill the hooks, so that faults can be injected.
"""
