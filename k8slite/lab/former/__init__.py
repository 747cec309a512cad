"""Adapters for programs from before checkers and workloads were classes.

`k8slite.moved` gives them their former import paths. New programs use `k8slite.experiments`.
"""
