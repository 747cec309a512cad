"""Runs chaos experiments on real and simulated clusters, and shows what happened."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftkv.base.exports import lazily

if TYPE_CHECKING:
    from k8slite.lab.base.documents import BadFile
    from k8slite.lab.base.fields import (
        BOOLEAN,
        DURATION,
        PERCENT,
        TEXT,
        Invalid,
        integer,
        number,
        option,
    )
    from k8slite.lab.checkers import Checker, judge
    from k8slite.lab.experiments.experiment import Outcome, run_scenario
    from k8slite.lab.explorer import Bug, Exploration, explore_operator
    from k8slite.lab.journal import Journal, Observation, Op, read_journal
    from k8slite.lab.journal.verdict import Check, Measurement, Result, Subject, Verdict, Violation
    from k8slite.lab.world import WorldError

__all__ = [
    "BOOLEAN",
    "BadFile",
    "Bug",
    "Check",
    "Checker",
    "DURATION",
    "Exploration",
    "Invalid",
    "Journal",
    "Measurement",
    "Observation",
    "Op",
    "Outcome",
    "PERCENT",
    "Result",
    "Subject",
    "TEXT",
    "Verdict",
    "Violation",
    "WorldError",
    "explore_operator",
    "integer",
    "judge",
    "number",
    "option",
    "read_journal",
    "run_scenario",
]

__getattr__ = lazily(
    __name__,
    {
        "k8slite.lab.base.fields": "BOOLEAN DURATION PERCENT TEXT integer number option Invalid",
        "k8slite.lab.journal": "Journal Observation Op read_journal",
        "k8slite.lab.checkers": "Checker judge",
        "k8slite.lab.base.documents": "BadFile",
        "k8slite.lab.journal.verdict": "Check Measurement Result Subject Violation Verdict",
        "k8slite.lab.experiments.experiment": "Outcome run_scenario",
        "k8slite.lab.explorer": "Bug Exploration explore_operator",
        "k8slite.lab.world": "WorldError",
    },
)
