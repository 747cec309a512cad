"""Finds the times in which a run lacked CPUs. Pure."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.changes import spared_control_plane
from k8slite.lab.journal import Journal, ProcessorTime

SPARED_WORK_RATIO: Final = 3.0
"""How many times less the processes run, and therefore wait, without load on the control plane."""


def is_starved(sample: ProcessorTime, spares_control_plane: bool) -> bool:
    """Whether a sample shows a busy machine, however little work the run gives its cluster."""
    ratio = SPARED_WORK_RATIO if spares_control_plane else 1.0
    return sample._replace(longest=ratio * sample.longest).starved


def starved_samples(journal: Journal) -> list[ProcessorTime]:
    is_spared = spared_control_plane(journal)
    return [sample for sample in journal.of(ProcessorTime) if is_starved(sample, is_spared)]
