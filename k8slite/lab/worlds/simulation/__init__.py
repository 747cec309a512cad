"""Simulated clusters, in which a seed decides everything that happens.

world.py        the simulated `World`, and `simulate`
limits.py       refuses what a simulation cannot do
cluster.py      `SimCluster`, which tests can also use directly
config.py       the size and timings of a cluster, its names and ports
components.py   the configuration of each component, and what runs where
process.py      keeps one component or program running
nodes.py        fake containers, and pods that answer HTTP
routes.py       the addresses of Services and pods, and the load balancer
status.py       the cluster's health, and the snapshot in which targets are found
injector.py     begins and ends faults, with effects.py, links.py, pod_effects.py and mesh.py
awaitable.py    what the methods for faults return
explanation.py  what a failing test shows
"""
