"""Checkers for k8slite's own components, which run in every experiment."""

from k8slite.lab.checkers.control_plane.linearizable import Linearizable
from k8slite.lab.checkers.control_plane.watches import Watches
from k8slite.lab.checkers.control_plane.writes import Writes
from k8slite.lab.journal import Journal
from k8slite.lab.journal.verdict import Check


def check_consistency(journal: Journal) -> list[Check]:
    """Run the client consistency checks on a history that is not part of a full run."""
    return [checker.check(journal) for checker in (Writes(), Linearizable(), Watches())]
