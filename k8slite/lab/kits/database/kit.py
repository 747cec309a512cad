"""What the database kit adds to the engine."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.histories.databases import DatabaseHistory
from k8slite.lab.checkers.histories.durability import SurvivesPowerLoss, SurvivesRescheduling
from k8slite.lab.runner.observers.databases import DatabaseObserver
from k8slite.lab.workloads.application.databases import DatabaseLoad

KIT: Final = (
    DatabaseLoad,
    DatabaseObserver,
    DatabaseHistory,
    SurvivesPowerLoss,
    SurvivesRescheduling,
)
