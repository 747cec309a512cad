"""The laboratory: injects faults into clusters under load, records what happens, and judges it.

Users reach it through `k8slite chaos`, `k8slite.experiments` and `k8slite.testing`.
"""
