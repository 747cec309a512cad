"""Automatic compaction keeps what it was told to keep."""

from types import SimpleNamespace

from raftkv.server.compaction import Compactor, Retention
from raftkv.server.inbox import Inbox


def compactions(retention, leads_from=0):
    """Ten writes happen in each of 13 periods."""
    inbox = Inbox()
    compactor = Compactor(retention, inbox)
    for period in range(13):
        machine = SimpleNamespace(revision=5 + 10 * period, compact_revision=0)
        compactor.step(machine, leads=period >= leads_from)
    return [proposal.command[1] for proposal in inbox.proposals]


def test_by_time_a_revision_goes_after_the_whole_retention():
    assert compactions(Retention(seconds=60)) == [5, 15, 25]


def test_a_new_leader_uses_what_it_noted_as_a_follower():
    assert compactions(Retention(seconds=60), leads_from=12) == [25]


def test_by_revision_that_many_are_kept():
    assert compactions(Retention(revisions=100)) == [5, 15, 25]
