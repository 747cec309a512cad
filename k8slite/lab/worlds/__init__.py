"""The clusters in which a scenario can run, behind one interface.

processes/   real processes, as `k8slite up` starts them
light/       all components in one process, with fake nodes
simulation/  all components in virtual time, decided by a seed
fixtures/    what pytest users call on the first two kinds

In each of the first three, `world.py` gives the runner its `World`.
"""
