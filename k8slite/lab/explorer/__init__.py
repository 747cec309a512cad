"""Finds the bugs of an operator, in any language, by disturbing what the API tells it.

    def test_faults():
        explore_operator("kopf run op.py -A", setup=["crd.yaml"], workload=["a.yaml"]).check()

Undisturbed runs give a reference (`reference.py`), from which plans are derived (`plans.py`). Each
plan runs on a cluster of its own (`perturbations.py`), and is judged by oracles (`judged.py`).
"""

from k8slite.lab.explorer.exploring import explore_operator
from k8slite.lab.explorer.findings import Bug, Exploration

__all__ = ["Bug", "Exploration", "explore_operator"]
