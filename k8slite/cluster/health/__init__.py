"""Probes a cluster's components and derives its overall health.

verdict.py reasons.py               the verdict on a cluster's status, and its reasons; start here
store.py nodes.py dns.py crashes.py judge one part of the cluster each
probe.py                            what an API server finds out about itself and the nodes
endpoint.py                         waits for the user's program to serve the endpoint
"""
