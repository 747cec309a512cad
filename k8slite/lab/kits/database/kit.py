"""What the database kit adds to the engine."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.histories.durability import SurvivesPowerLoss, SurvivesRescheduling
from k8slite.lab.runner.observers.databases import DatabaseObserver

KIT: Final = (DatabaseObserver, SurvivesPowerLoss, SurvivesRescheduling)
