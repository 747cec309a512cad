"""The fault matrix: each fault that can be simulated, on each part of the control plane.

    cases.py     the cells, and the scenario of each (pure)
    checks.py    checks that a single fault leaves the rest of the cluster undisturbed
    branches.py  copies a started cluster for each cell
    run.py       prepares the simulated clusters, and hands the scenarios to the runner

`k8slite chaos matrix` prints it.
"""
