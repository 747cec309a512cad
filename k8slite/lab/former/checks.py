"""The former functions for single checks, which now call the checkers. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from attrs import evolve

from k8slite.grammar.fields import Type
from k8slite.lab.checkers import table
from k8slite.lab.checkers.control_plane.checksums import Checksums
from k8slite.lab.checkers.control_plane.healthy import Healthy
from k8slite.lab.checkers.control_plane.leaders import Leaders
from k8slite.lab.checkers.control_plane.leases import Leases
from k8slite.lab.checkers.limits.failover import FailoverTime
from k8slite.lab.checkers.limits.limit import Limit, Outage
from k8slite.lab.checkers.loads import Scope
from k8slite.lab.checkers.run.baseline import Baseline
from k8slite.lab.checkers.run.completion import Completion
from k8slite.lab.checkers.run.faults import FaultsTookEffect
from k8slite.lab.checkers.run.load import EnoughLoad
from k8slite.lab.checkers.windows import Interval, intervals, merged
from k8slite.lab.journal import Journal
from k8slite.lab.journal.verdict import Check, Failover, Result

EXPECTATIONS: Final[Mapping[str, Type]] = {
    kind: checker.entry_type() for kind, checker in table.CHECKERS.items() if not checker.always
}
"""How each kind of entry in `expect` is read."""
LIMITS: Final[dict[type, Callable[[Any, Scope], Check]]] = {
    checker: checker.measure for checker in table.CHECKERS.values() if issubclass(checker, Limit)
}
"""For each class of limit, the function that judges such a limit on one load."""


def check_run(journal: Journal) -> Check:
    """Check that the steps succeeded, the run came to its end, and its journal is whole."""
    return Completion().check(journal)


def check_baseline(journal: Journal) -> Check:
    """Check that the cluster and the loads worked before the first fault."""
    return Baseline().check(journal)


def check_faults(journal: Journal) -> Check:
    """Check that each fault has evidence that it took effect."""
    return FaultsTookEffect().check(journal)


def check_load(journal: Journal) -> Check:
    """Check that there were enough requests, also during each fault."""
    return EnoughLoad().check(journal)


def check_cluster(journal: Journal) -> list[Check]:
    """Check the store's leaders and checksums, the Leases, and the cluster's health in the end."""
    return [checker.check(journal) for checker in (Leaders(), Checksums(), Leases(), Healthy())]


def check_failover(limit: FailoverTime, journal: Journal, all_: Sequence[Failover]) -> Check:
    """Check that those of the failovers `all_` which the limit is about were quick enough."""
    return limit.check_among(journal, all_)


def check_expectations(journal: Journal, failovers: Sequence[Failover]) -> list[Check]:
    """Make a check for each entry of the run's `expect`; for a limit, one for each of its loads."""
    checks: list[Check] = []
    for index, written in enumerate(journal.run.expect):
        try:
            checker = evolve(table.EXPECTATION.read(written), position=index)
        except ValueError as error:
            text = f"this entry of expect cannot be read: {error}"
            checks.append(Check(f"expect[{index}]", Result.INCONCLUSIVE, text))
            continue
        if isinstance(checker, FailoverTime):
            checks.append(checker.check_among(journal, failovers))
        else:
            made = checker.check(journal)
            checks += [made] if isinstance(made, Check) else made
    return [evolve(check, group="expect") for check in checks]


def excused(journal: Journal, outage: Outage) -> list[Interval]:
    """The times in which an outage is expected."""
    return merged(Interval(a, b + outage.grace) for a, b in intervals(journal, outage.window))
