"""Checks client histories of sets, registers, queues and locks (pure)."""

from typing import Final

from k8slite.lab.checkers.histories.history import HistoryChecker
from k8slite.lab.checkers.histories.locks import LockHistory
from k8slite.lab.checkers.histories.queues import QueueHistory
from k8slite.lab.checkers.histories.registers import RegisterHistory
from k8slite.lab.checkers.histories.sets import SetHistory

__all__ = ["HISTORY_CHECKERS"]

HISTORY_CHECKERS: Final[dict[str, type[HistoryChecker]]] = {
    cls.workload: cls for cls in (SetHistory, RegisterHistory, QueueHistory, LockHistory)
}
"""The checkers of this package by their workload. `checkers.table` has those of all workloads."""
