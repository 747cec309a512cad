"""What the database kit adds to the engine."""

from __future__ import annotations

from typing import Final

from k8slite.lab.kits.database.checks import (
    DatabaseHistory,
    SurvivesPowerLoss,
    SurvivesRescheduling,
)
from k8slite.lab.kits.database.load import DatabaseLoad
from k8slite.lab.kits.database.observer import DatabaseObserver

KIT: Final = (
    DatabaseLoad,
    DatabaseObserver,
    DatabaseHistory,
    SurvivesPowerLoss,
    SurvivesRescheduling,
)
