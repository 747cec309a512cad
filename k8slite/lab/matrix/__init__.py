"""The fault matrix: every fault of `k8slite chaos` on every part of the control plane, simulated.

    cases.py    the targets and faults, and what is promised for each (pure)
    checks.py   watches nodes, pods, leaders and requests during a fault
    branches.py copies a started cluster for each fault
    run.py      injects the faults into simulated clusters

`k8slite chaos matrix` prints it.
"""
