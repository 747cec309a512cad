"""Puts the checks of a journal together into its verdict. Pure."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Sequence
from operator import itemgetter
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.cluster import check_cluster
from k8slite.lab.checkers.consistency import check_consistency
from k8slite.lab.checkers.expected import check_expectations
from k8slite.lab.checkers.trust import check_baseline, check_faults, check_load, check_run
from k8slite.lab.journal import Finding, Journal, LogLine
from k8slite.lab.journal.contents import without_collector
from k8slite.lab.journal.failovers import failovers
from k8slite.lab.journal.verdict import Check, Result, Verdict, Violation

__all__ = ["judge"]

LOG_LINES: Final = 16
LOG_SECONDS_BEFORE: Final = 10.0
LOG_SECONDS_AFTER: Final = 2.0
FAULT_LINGERS: Final = 60.0
"""For how long a healed fault is named as a possible cause."""


@without_collector()
def judge(journal: Journal) -> Verdict:
    """The verdict on a run. The same journal always gives the same one."""
    run, changes = journal.run, failovers(journal)
    trust, always = [check_run(journal)], []
    expected = check_expectations(journal, changes)
    if run.always:
        baseline = check_baseline(journal)
        trust += [baseline, check_faults(journal), check_load(journal)]
        always = [*check_consistency(journal), *check_cluster(journal)]
        if baseline.result is not Result.PASS:
            # Safety must hold in any state. The rest says nothing about the faults.
            why = "the system was unhealthy before"
            always = [_doubted(c, why) if c.name == "healthy" else c for c in always]
            expected = [_doubted(check, why) for check in expected]
        if journal.phase("steps") is None:
            # Nothing was tried, and a list of all that is missing would hide why.
            trust, expected = trust[:2], []
            always = [check for check in always if check.result is Result.FAIL]
    if journal.holes:
        # These checks conclude from what is missing.
        why = "the journal is damaged"
        always = [_doubted(c, why) if c.name in ("watches", "healthy") else c for c in always]
        expected = [_doubted(check, why) for check in expected]
    checks = [*(evolve(check, group="run") for check in trust), *always, *expected]
    checks += map(_found, journal.of(Finding))
    if all(check.group == "run" and check.result is Result.PASS for check in checks):
        checks.append(Check("checks", Result.INCONCLUSIVE, "nothing was checked", group="run"))
    checks = [_in_context(journal, check) for check in _named_apart(checks)]
    return Verdict(run.name, checks, changes, journal.duration, run.world, run.seed, run.command)


def _doubted(check: Check, why: str) -> Check:
    if check.result is not Result.FAIL:
        return check
    return evolve(
        check, result=Result.INCONCLUSIVE, text=f"{check.text}; but {why}", violation=None
    )


def _found(finding: Finding) -> Check:
    violation = Violation(finding.t, finding.text, finding.details, repeat=finding.repeat)
    failed = finding.result == "fail"
    return Check(
        finding.check, Result(finding.result), finding.text, (), violation if failed else None
    )


def _named_apart(checks: Sequence[Check]) -> list[Check]:
    """Number the checks whose name is taken: `latency`, `latency-2`."""
    seen: Counter[str] = Counter()
    named = []
    for check in checks:
        seen[check.name] += 1
        number = seen[check.name]
        named.append(check if number == 1 else evolve(check, name=f"{check.name}-{number}"))
    return named


def _in_context(journal: Journal, check: Check) -> Check:
    """Add the faults and the log lines at the time of the check's violation."""
    if check.violation is None:
        return check
    t = check.violation.t
    begun = [span for span in journal.faults if span.start <= t]
    faults = [f"{span.text}, since {span.start:.2f}s" for span in begun if t <= span.end]
    last = max(begun, key=lambda span: span.end, default=None)
    if not faults and last is not None and t - last.end < FAULT_LINGERS:
        faults = [f"{last.text}, ended at {last.end:.2f}s"]
    lines = journal.of(LogLine)
    bounds = (t - LOG_SECONDS_BEFORE, t + LOG_SECONDS_AFTER)
    start, stop = (bisect_left(lines, bound, key=itemgetter(0)) for bound in bounds)
    # A component that retries would otherwise fill the excerpt with one message.
    nearest: dict[tuple[str, str], LogLine] = {}
    for line in sorted(lines[start:stop], key=lambda line: abs(line.t - t)):
        nearest.setdefault((line.source, line.text.partition("=")[0]), line)
    logs = sorted(list(nearest.values())[:LOG_LINES], key=itemgetter(0))
    return evolve(check, violation=evolve(check.violation, faults=faults, logs=logs))
