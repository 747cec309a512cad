"""Run chaos experiments on real or simulated clusters, and report their results."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftkv.base.exports import lazily

if TYPE_CHECKING:
    from k8slite.grammar.documents import BadFile
    from k8slite.grammar.fields import (
        BOOLEAN,
        DURATION,
        PERCENT,
        TEXT,
        Invalid,
        choice,
        integer,
        number,
        option,
    )
    from k8slite.lab.checkers import Checker, judge
    from k8slite.lab.checkers.histories.history import HistoryChecker, proof
    from k8slite.lab.experiments.experiment import Outcome, run_scenario
    from k8slite.lab.faults.scripted import FaultContext, ScriptedFault
    from k8slite.lab.journal import Call, Journal, Observation, Op, read_journal
    from k8slite.lab.journal.traits import Trait
    from k8slite.lab.journal.verdict import (
        Cause,
        Check,
        Measurement,
        Result,
        Subject,
        Verdict,
        Violation,
    )
    from k8slite.lab.kits.operator.explorer import Bug, Exploration, explore_operator
    from k8slite.lab.scenario.observer import Observer, ObserverContext
    from k8slite.lab.targets.notation import TARGET, Target
    from k8slite.lab.tools.search.results import SearchResult
    from k8slite.lab.tools.search.run import search_scenario
    from k8slite.lab.workloads.application.load import ApplicationLoad, Driver, option_of
    from k8slite.lab.workloads.application.pool import Client
    from k8slite.lab.workloads.application.protocol import (
        Answer,
        Nonsense,
        Operation,
        number_or_null,
    )
    from k8slite.lab.workloads.workload import (
        Abilities,
        Failed,
        LoadClient,
        LoadContext,
        NotSent,
        Workload,
    )
    from k8slite.lab.world import WorldError
else:
    __getattr__ = lazily(__name__)

__all__ = [
    "Abilities", "Answer", "ApplicationLoad", "BOOLEAN", "BadFile", "Bug", "Call", "Cause", "Check",
    "Checker", "Client", "DURATION", "Driver", "Exploration", "Failed", "FaultContext",
    "HistoryChecker", "Invalid", "Journal", "LoadClient", "LoadContext", "Measurement", "Nonsense",
    "NotSent", "Observation", "Observer", "ObserverContext", "Op", "Operation", "Outcome",
    "PERCENT", "Result", "ScriptedFault", "SearchResult", "Subject", "TARGET", "TEXT", "Target",
    "Trait", "Verdict", "Violation", "Workload", "WorldError", "choice", "explore_operator",
    "integer", "judge", "number", "number_or_null", "option", "option_of", "proof", "read_journal",
    "run_scenario", "search_scenario",
]  # fmt: skip
