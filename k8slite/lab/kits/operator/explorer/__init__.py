"""Finds bugs in an operator, written in any language, by injecting faults into its API traffic.

Undisturbed runs (`learning`) give a `reference`, from which `plans` are derived. Each plan becomes
a scenario (`scenarios`), which the runner runs on a light cluster. The kit's oracles judge its
journal.

exploring.py campaign.py      a whole exploration, and its concurrent runs; start here
subject.py trial.py           the operator with its workload, and one run of it
learning.py activity.py reference.py
                              fault-free runs, and the states to expect
plans.py scenarios.py plan_files.py
                              fault plans, their scenarios, and their files
comparing.py findings.py      compare a run with the reference, and group failures into bugs
redaction.py                  hides the values of Secrets
"""

from k8slite.lab.kits.operator.explorer.exploring import explore_operator
from k8slite.lab.kits.operator.explorer.findings import Bug, Exploration

__all__ = ["Bug", "Exploration", "explore_operator"]
