"""Judges the entries of `expect`. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from attrs import evolve

from k8slite.lab.base.fields import Invalid, unknown
from k8slite.lab.checkers.changes import register_loads
from k8slite.lab.checkers.expectations import (
    EXPECTATION,
    Condition,
    Expectation,
    FailoverTime,
    Limit,
    Outage,
    Recovery,
    Span,
    WriteGap,
)
from k8slite.lab.checkers.limits import LEASES, LIMITS, Scope, check_failover, excused, loads_named
from k8slite.lab.checkers.outcomes import conclude
from k8slite.lab.checkers.windows import Interval, intervals, window_text, without
from k8slite.lab.journal import Journal, Probe
from k8slite.lab.journal.verdict import Check, Failover, Measurement, Result, Violation

__all__ = ["check_expectations", "check_references"]


def check_references(
    expect: Sequence[Expectation], loads: Collection[str], faults: Collection[str]
) -> None:
    """Raise Invalid for an entry that names a load or fault which the scenario lacks.

    `loads` and `faults` have both the names and the kinds. The path begins with the entry's index.
    """
    roles = ("raft", *LEASES)
    for index, each in enumerate(expect):
        if isinstance(each, Limit) and each.load and each.load not in loads:
            raise Invalid(unknown("load", each.load, loads), index, each.kind, "load")
        if isinstance(each, FailoverTime) and "/" not in each.of and each.of not in roles:
            raise Invalid(unknown("leader", each.of, roles), index, each.kind, "of")
        fault = each.window.fault if isinstance(each.window, Span) else ""
        if fault and fault not in faults:
            raise Invalid(unknown("fault", fault, faults), index, each.kind, "window", "fault")


def check_expectations(journal: Journal, failovers: Sequence[Failover]) -> list[Check]:
    """One check for each entry; for a limit, one for each of its loads."""
    checks: list[Check] = []
    entries: dict[int, Expectation] = {}
    for index, written in enumerate(journal.run.expect):
        try:
            entries[index] = EXPECTATION.read(written)
        except ValueError as error:
            text = f"this entry of expect cannot be read: {error}"
            checks.append(Check(f"expect[{index}]", Result.INCONCLUSIVE, text))
    outages = [each for each in entries.values() if isinstance(each, Outage)]
    for index, each in entries.items():
        name = each.name or each.kind
        if isinstance(each, FailoverTime):
            checks.append(evolve(check_failover(each, journal, failovers), name=name))
        elif isinstance(each, Condition):
            checks.append(evolve(_condition(journal, index, each, outages), name=name))
        elif isinstance(each, Limit):
            checks += _limit(journal, name, each, outages)
    return [evolve(check, group="expect") for check in checks]


def _limit(journal: Journal, name: str, limit: Limit, outages: list[Outage]) -> Iterator[Check]:
    loads = loads_named(journal, limit.load)
    if isinstance(limit, WriteGap) and not limit.load:
        loads = register_loads(journal)
    if not loads:
        yield conclude(name, "", doubt=f"there was no load {limit.load}".strip())
    for load in loads:
        parts = intervals(journal, limit.window)
        # The time to recover is what a user wants to know of an expected outage.
        for outage in () if isinstance(limit, Outage | Recovery) else outages:
            if load in loads_named(journal, outage.load):
                parts = without(parts, excused(journal, outage))
        check = LIMITS[type(limit)](limit, Scope(journal, load, parts))
        yield evolve(check, name=name if len(loads) == 1 else f"{name}/{load}")


def _condition(journal: Journal, index: int, condition: Condition, outages: list[Outage]) -> Check:
    parts, window = intervals(journal, condition.window), condition.window
    if window in ("before", "always") and parts:
        parts = [Interval(0.0, parts[0].stop)]  # the first look precedes the steps
    for outage in outages if window != "after" else ():
        if not outage.load:
            parts = without(parts, excused(journal, outage))
    probes = [each for each in journal.of(Probe) if each.expectation == index]
    looks = [each for each in probes if any(a <= each.t < b for a, b in parts)]
    what = f"{condition.subject}{window_text(window)}"
    if not looks:
        return conclude("", "", doubt=f"there was no look at {what}")
    bad = [each for each in looks if not each.ok]
    if condition.sometimes:
        measured = [Measurement("good looks", len(looks) - len(bad), limit=1, at_least=True)]
        wrong = bad[-1:] if len(bad) == len(looks) else []
    elif window == "after":
        measured = [Measurement("looks", len(looks))]
        wrong = [] if looks[-1].ok else bad[-1:]
    else:
        measured = [Measurement("looks", len(looks)), Measurement("bad", len(bad), limit=0)]
        wrong = bad[:1]
    if not wrong:
        return conclude(
            "", f"{what}: {next(p.seen for p in reversed(looks) if p.ok)}", (), measured
        )
    first, *details = wrong[0].seen.splitlines() or [""]
    could_change = condition.sometimes or window == "after"
    if could_change and not journal.completed:
        return conclude("", "", (), measured, f"the run ended early: {what}: {first}")
    if not could_change and journal.faults and wrong[0].t < journal.faults[0].start:
        return conclude("", "", (), measured, f"wrong before the first fault: {what}: {first}")
    return conclude("", "", [Violation(wrong[0].t, f"{what}: {first}", details)], measured)
