"""Runs scenarios on simulated clusters, where a seed decides the whole journal.

world.py      the simulated `World`, and `simulate`
limits.py     refuses what a simulation cannot do
workers.py    runs simulations on all cores
shrinking.py  reduces a failing scenario to the fewest faults
"""

from k8slite.lab.worlds.simulation.limits import check
from k8slite.lab.worlds.simulation.world import SimWorld, simulate

__all__ = ["SimWorld", "check", "simulate"]
