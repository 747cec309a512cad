"""What a comparison runs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from k8slite.grammar.documents import Document
from k8slite.lab.experiments.experiment import Experiment


class Variant(NamedTuple):
    """A scenario with one combination of the varied values."""

    settings: Mapping[str, str]
    """The varied values as they are shown, which is without passwords."""
    experiment: Experiment
    document: Document
