"""Finds bugs in an operator, written in any language, by injecting faults into its API traffic.

Undisturbed runs (`learning`) give a `reference`, from which `plans` are derived. Each plan becomes
a scenario (`scenarios`), which the runner runs on a light cluster. The oracles in
`checkers.operators` judge its journal.
"""

from k8slite.lab.tools.explorer.exploring import explore_operator
from k8slite.lab.tools.explorer.findings import Bug, Exploration

__all__ = ["Bug", "Exploration", "explore_operator"]
