"""Adapters for released names that nothing in k8slite uses any more.

`k8slite.moved` gives them their former import paths. New programs use `k8slite.experiments`.
"""
