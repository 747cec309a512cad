"""Runs chaos experiments on real and simulated clusters, and shows what happened."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftkv.base.exports import lazily

if TYPE_CHECKING:
    from k8slite.chaos.fields import Invalid
    from k8slite.chaos.journal import read_journal
    from k8slite.chaos.judging import judge
    from k8slite.chaos.scenario.documents import BadFile
    from k8slite.chaos.verdict import Verdict
    from k8slite.experiments.experiment import Outcome, run_scenario
    from k8slite.experiments.explorer import Bug, Exploration, explore_operator
    from k8slite.experiments.world import WorldError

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
        "k8slite.chaos.fields": "Invalid",
        "k8slite.chaos.journal": "read_journal",
        "k8slite.chaos.judging": "judge",
        "k8slite.chaos.scenario.documents": "BadFile",
        "k8slite.chaos.verdict": "Verdict",
        "k8slite.experiments.experiment": "Outcome run_scenario",
        "k8slite.experiments.explorer": "Bug Exploration explore_operator",
        "k8slite.experiments.world": "WorldError",
    },
)
