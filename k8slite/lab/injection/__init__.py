"""Injects faults into running clusters, and heals them.

A cluster's injector (`injector.py`) tracks each fault's ID, owner, timer and evidence. It
recomputes the state of each link, disk and clock from all active faults, so faults can overlap and
heal in any order.

Each kind of cluster has its own injector subclass. mypy checks that the real and simulated
injectors handle every effect, and the light cluster rejects effects that it does not support. The
cluster and the API server never import `lab`. They provide hooks, which the entry points in
`programs` connect to the injector.
"""
