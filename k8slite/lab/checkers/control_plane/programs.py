"""Tells the checkers whose control plane a run used. Pure."""

from __future__ import annotations

from typing import Final

from k8slite.lab.journal import Journal

PROGRAMS: Final = "control plane"
"""The key in a run's `about` for the programs that replaced k8slite's own control plane."""


def foreign_programs(journal: Journal) -> str:
    """Name the upstream programs that formed the control plane, or return "" for k8slite's."""
    return str(journal.run.about.get(PROGRAMS, ""))
