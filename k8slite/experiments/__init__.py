"""Runs chaos experiments on real and simulated clusters, and shows what happened."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftkv.base.exports import lazily

if TYPE_CHECKING:
    from k8slite.lab.base.documents import BadFile
    from k8slite.lab.base.fields import Invalid
    from k8slite.lab.checkers import judge
    from k8slite.lab.experiments.experiment import Outcome, run_scenario
    from k8slite.lab.explorer import Bug, Exploration, explore_operator
    from k8slite.lab.journal import read_journal
    from k8slite.lab.journal.verdict import Verdict
    from k8slite.lab.world import WorldError

__all__ = [
    "BadFile",
    "Bug",
    "Exploration",
    "Invalid",
    "Outcome",
    "Verdict",
    "WorldError",
    "explore_operator",
    "judge",
    "read_journal",
    "run_scenario",
]

__getattr__ = lazily(
    __name__,
    {
        "k8slite.lab.base.fields": "Invalid",
        "k8slite.lab.journal": "read_journal",
        "k8slite.lab.checkers": "judge",
        "k8slite.lab.base.documents": "BadFile",
        "k8slite.lab.journal.verdict": "Verdict",
        "k8slite.lab.experiments.experiment": "Outcome run_scenario",
        "k8slite.lab.explorer": "Bug Exploration explore_operator",
        "k8slite.lab.world": "WorldError",
    },
)
