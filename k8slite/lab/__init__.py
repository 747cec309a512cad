"""The chaos lab: injects faults into clusters under load, then records and checks the results.

Users reach it through `k8slite chaos`, `k8slite.experiments` and `k8slite.testing`.
ARCHITECTURE.md shows its layers, and follows one experiment through them.
"""
