"""Judges a journal. Each checker is a class in a file of its own, and a line in `table`. Pure."""

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.table import CHECKERS, check_references
from k8slite.lab.checkers.verdicts import judge

__all__ = ["CHECKERS", "Checker", "check_references", "judge"]
