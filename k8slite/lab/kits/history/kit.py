"""What the history kit adds to the engine."""

from __future__ import annotations

from typing import Final

from k8slite.lab.kits.history.checks.locks import LockHistory
from k8slite.lab.kits.history.checks.queues import QueueHistory
from k8slite.lab.kits.history.checks.registers import RegisterHistory
from k8slite.lab.kits.history.checks.sets import SetHistory
from k8slite.lab.kits.history.loads.appends import AppendLoad
from k8slite.lab.kits.history.loads.locks import LockLoad
from k8slite.lab.kits.history.loads.queues import QueueLoad
from k8slite.lab.kits.history.loads.registers import RegisterLoad
from k8slite.lab.kits.history.loads.sets import SetLoad
from k8slite.lab.kits.history.transactions.appends import AppendHistory

KIT: Final = (
    SetLoad,
    SetHistory,
    RegisterLoad,
    RegisterHistory,
    QueueLoad,
    QueueHistory,
    LockLoad,
    LockHistory,
    AppendLoad,
    AppendHistory,
)
