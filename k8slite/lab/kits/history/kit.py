"""What the history kit adds to the engine."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.histories.locks import LockHistory
from k8slite.lab.checkers.histories.queues import QueueHistory
from k8slite.lab.checkers.histories.registers import RegisterHistory
from k8slite.lab.checkers.histories.sets import SetHistory
from k8slite.lab.checkers.transactions.appends import AppendHistory
from k8slite.lab.workloads.application.appends import AppendLoad
from k8slite.lab.workloads.application.locks import LockLoad
from k8slite.lab.workloads.application.queues import QueueLoad
from k8slite.lab.workloads.application.registers import RegisterLoad
from k8slite.lab.workloads.application.sets import SetLoad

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
