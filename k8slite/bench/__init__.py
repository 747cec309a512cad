"""Benchmarks of whole clusters: `k8slite bench startup | api | scheduler | ...`.

The control plane:
api.py api_load.py api_watchers.py  API server throughput, and its loads
scheduler.py scheduler_decisions.py
                                    scheduling through the API, and decisions alone
controllers.py nodes.py             scaling a Deployment, and many fake nodes
growth.py growth_observer.py        how CPU time grows with the size of a cluster
startup.py churn.py churn_load.py   start-up time, and memory when idle and after many tests
kills.py realism/                   what clients see during faults

Nodes:
pods/                               the cost of real pods
proxy.py proxy_rules.py proxy_connections.py
                                    writing Service rules, and connecting to Services

The test tools:
fixture.py load.py judging.py       the cost of a test cluster, of a load, and of checking a journal
histories.py transactions.py        generate histories for the checkers

Shared parts:
clusters.py servers.py hollow.py    start a cluster, an API server, or nodes without kubelets
connections.py rounds.py            HTTP for load generators, and medians and ratios
"""
