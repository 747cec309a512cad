"""What experiments are made of: targets, faults, scenarios, journals and their checkers.

Nothing here knows how a cluster runs. `k8slite.experiments` carries scenarios out.
"""
