"""Judges a journal: the checks that always apply, and the user's expectations. Pure."""

from k8slite.lab.checkers.expected import check_references
from k8slite.lab.checkers.verdicts import judge

__all__ = ["check_references", "judge"]
