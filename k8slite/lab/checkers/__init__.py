"""The checkers that evaluate a journal. Each has its own file and is listed in `table` (pure)."""

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.table import CHECKERS, check_references
from k8slite.lab.checkers.verdicts import judge

__all__ = ["CHECKERS", "Checker", "check_references", "judge"]
