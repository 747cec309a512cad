"""Finds the times in which a run lacked CPUs. Pure."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.changes import spared_control_plane
from k8slite.lab.journal import Journal, ProcessorTime

SPARED_WORK_RATIO: Final = 3.0
"""How many times less the processes run, and therefore wait, without load on the control plane."""


def starved_samples(journal: Journal) -> list[ProcessorTime]:
    """List the samples that show a busy machine, however little work the run gave its cluster."""
    ratio = SPARED_WORK_RATIO if spared_control_plane(journal) else 1.0
    samples = journal.of(ProcessorTime)
    return [s for s in samples if s._replace(longest=ratio * s.longest).starved]
