"""Combines a journal's checks into a verdict (pure)."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from attrs import evolve

from k8slite.lab.base.table import extended
from k8slite.lab.base.user_code import error_text, place_of
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.checkers.control_plane.programs import foreign_programs
from k8slite.lab.checkers.crashes import crashes
from k8slite.lab.checkers.findings import Findings
from k8slite.lab.checkers.histories.history import HistoryChecker
from k8slite.lab.checkers.leniencies import leniencies
from k8slite.lab.checkers.limits.limit import Outage
from k8slite.lab.checkers.log_excerpts import log_excerpt
from k8slite.lab.checkers.reviewer import reviewers_of
from k8slite.lab.checkers.run.baseline import Baseline
from k8slite.lab.checkers.run.completion import Completion
from k8slite.lab.checkers.run.egress import unless_egress_was_needed
from k8slite.lab.checkers.run.faults import unless_injector_failed
from k8slite.lab.checkers.scope import concerns_control_plane
from k8slite.lab.checkers.starvation import unless_starved
from k8slite.lab.checkers.table import CHECKERS, always_applied, expect_entry
from k8slite.lab.journal import AppState, ClientStarted, Journal, LoadStarted, Readiness, Step
from k8slite.lab.journal.contents import without_collector
from k8slite.lab.journal.egress_records import EgressBlocked, describe_blocked
from k8slite.lab.journal.fault_records import EndedEarly, NeverServed
from k8slite.lab.journal.leadership.failovers import failovers
from k8slite.lab.journal.leniency import leniency_caveat
from k8slite.lab.journal.service_records import PodSettings
from k8slite.lab.journal.verdict import Cause, Check, Result, Subject, Verdict, Violation

PLUGIN_HINT: Final = "pass the file that defines your checker with --plugin"
DATA_UNCHECKED: Final = "the data in the affected pods was not checked"
ENDED_EARLY: Final = (
    "the test ended at this failure, so a later fault or the recovery may hide more"
)
MACHINE_LIMIT: Final = "machine limit"
"""The key in a run's `about` for what its machine lacked, which may explain any result."""
FAULT_LINGERS: Final = 60.0
"""For how long a healed fault is named as a possible cause."""


@without_collector()
def judge(journal: Journal, checkers: Iterable[type[Checker]] = ()) -> Verdict:
    """The verdict on a recorded run. `checkers` are your own classes, if it has used any."""
    with extended(checkers):
        return _judge(journal)


def _judge(journal: Journal) -> Verdict:
    run = journal.run
    checkers, checks = _checkers(journal)
    doubt, cause = "the journal is damaged" if journal.holes else "", None
    has_baseline = run.always and not journal.of(NeverServed)  # or else a fault came first
    if has_baseline and Baseline().check(journal).result is not Result.PASS:
        doubt, cause = "the system was unhealthy before the faults", Cause.UNHEALTHY
    began = not run.always or journal.phase("steps") is not None
    saw_data, caveats = False, []
    reviewers = reviewers_of(journal)
    for checker in checkers:
        made = _checks_of(checker, journal)
        for reviewer in reviewers:
            made = [reviewer.explain(check) for check in made]
        made = [unless_starved(check, journal) for check in made]
        for reviewer in reviewers:
            made = [reviewer.excuse(check) for check in made]
        made = [unless_injector_failed(check, checker, journal) for check in made]
        made = [unless_egress_was_needed(check, checker, journal) for check in made]
        if doubt and not checker.safety:
            made = [_doubted(check, doubt, cause) for check in made]
        if not began and not isinstance(checker, Completion | Baseline):
            # Nothing was tried, and a list of all that is missing would hide why.
            made = [check for check in made if check.result is Result.FAIL]
        if isinstance(checker, HistoryChecker):
            saw_data |= any(
                check.result is Result.FAIL or _covers_hit_pods(journal, check.name)
                for check in made
            )
        else:
            saw_data |= checker.sees_data and any(map(_judges_application, made))
        if isinstance(checker, Condition) and checker.sees_data and not checker.sometimes:
            caveats += [f"{check.name} failed before it held" for check in made if check.remark]
        caveats += [note for check in made for note in (check.caveat, *check.notes) if note]
        checks += made
    if journal.of(EndedEarly) and any(check.result is Result.FAIL for check in checks):
        checks = list(map(_skipped_if_open, checks))
        caveats.append(ENDED_EARLY)
    answers = [check for check in checks if check.result is not Result.SKIPPED]
    if all(c.result is Result.PASS and c.subject is Subject.RUN for c in answers):
        checks.append(_unjudged("checks", "nothing was checked"))
    checks = [_in_context(journal, check) for check in _named_apart(checks)]
    caveats += [note for reviewer in reviewers for note in reviewer.caveats(checks)]
    caveats += _unchecked(journal, saw_data) if run.always and began else ()
    caveats += filter(None, [describe_blocked(journal.of(EgressBlocked))])
    if limit := run.about.get(MACHINE_LIMIT):
        caveats.append(str(limit))
    facts = (journal.duration, run.world, run.seed, run.command)
    verdict = Verdict(run.name, checks, journal.derived(failovers), *facts, caveats)
    verdict = evolve(verdict, blocked_egress=tuple(journal.of(EgressBlocked)))
    verdict = evolve(verdict, programs=foreign_programs(journal))
    verdict = evolve(verdict, concerns_control_plane=concerns_control_plane(journal, checks))
    for reviewer in reviewers:
        verdict = reviewer.complete(verdict, checkers)
    return _with_leniencies(_with_crash(verdict, journal), journal)


def _with_leniencies(verdict: Verdict, journal: Journal) -> Verdict:
    found = leniencies(journal)
    told = [leniency_caveat(found)] if found and verdict.result is Result.PASS else []
    return evolve(verdict, leniencies=found, caveats=[*verdict.caveats, *told])


def _with_crash(verdict: Verdict, journal: Journal) -> Verdict:
    """Mention a pod that cannot start in the headline, even if another check failed first."""
    check = verdict.decisive
    if check is None or check.result is not Result.FAIL or check.cause is Cause.BROKEN:
        return verdict
    if not any(each.cause is Cause.BROKEN for each in verdict.checks):
        return verdict
    told = [each.text for each in journal.derived(crashes)[:1]]
    return evolve(verdict, caveats=[*told, *verdict.caveats])


def _unchecked(journal: Journal, saw_data: bool) -> Iterator[str]:
    """Yield caveats for things that a reader might wrongly assume the run checked."""
    stateless = {settings.pod for settings in journal.of(PodSettings) if settings.stateless}
    if not (saw_data or stateless.issuperset(journal.hit_pods)):
        yield DATA_UNCHECKED
    if any(outage.is_permanent for outage in Outage.entries(journal)):
        yield "the scenario expects an outage until the end"
    ended = [each.t for each in journal.of(Readiness) if each.reason == "Terminating"]
    if not journal.faults and not any(e.t < t for e in _changes(journal)[:1] for t in ended):
        yield "no fault was injected"


def _changes(journal: Journal) -> list[Step]:
    """The steps that can disturb an application without being faults, as `kubectl drain` does."""
    return [each for each in journal.of(Step) if each.kind in ("run", "apply", "delete")]


def _covers_hit_pods(journal: Journal, load: str) -> bool:
    """Whether a fault has hit a pod that the load's clients use, or it is not known which do."""
    apps = {each.app for each in journal.of(LoadStarted) if each.load == load}
    pods = {each.pod for each in journal.of(ClientStarted) if each.load == load}
    pods.update(pod for each in journal.of(AppState) if each.app in apps for pod in each.pods)
    return not pods or not pods.isdisjoint(journal.hit_pods) or _felt_faults(journal, load)


def _felt_faults(journal: Journal, load: str) -> bool:
    """Whether a load began to fail under a pod fault, as if the pods are behind its own."""
    first = next((op for op in journal.ops.get(load, ()) if op.outcome != "ok"), None)
    spans = (span for span in journal.faults if not span.fault.aims.isdisjoint(journal.hit_pods))
    return first is not None and any(e.start <= first.end and first.t <= e.end + 1 for e in spans)


def _judges_application(check: Check) -> bool:
    return check.subject is Subject.APPLICATION and check.result in (Result.PASS, Result.FAIL)


def _checkers(journal: Journal) -> tuple[list[Checker], list[Check]]:
    """The checkers of a run, and an inconclusive check for each that the table lacks."""
    run = journal.run
    entry = expect_entry()
    always = [CHECKERS[kind]() for kind in always_applied()]
    checkers = [checker for checker in always if run.always or not checker.needs_cluster]
    missing = [
        _unjudged(kind, f"the run had the checker {kind}, which is not loaded; {PLUGIN_HINT}")
        for kind in run.checkers
        if kind not in CHECKERS
    ]
    for index, written in enumerate(run.expect):
        try:
            checkers.append(evolve(entry.read(written), position=index))
        except ValueError as error:
            text = f"this entry of expect cannot be read ({PLUGIN_HINT}): {error}"
            missing.append(_unjudged(f"expect[{index}]", text))
    return sorted(checkers, key=lambda each: isinstance(each, Findings)), missing


def _checks_of(checker: Checker, journal: Journal) -> list[Check]:
    """Run a checker, ensuring that a bug in it neither passes nor hides the other checks."""
    try:
        made = checker.check(journal)
        checks = list(made) if isinstance(made, Iterable) else [made]
        if not all(isinstance(check, Check) for check in checks):
            raise TypeError("it must return a Check, such as self.conclude(...), or several")
        checks = [_within_limits(check, journal) for check in checks]
    except (Exception, SystemExit) as error:
        text = error_text(error, place_of(type(checker)), type(checker).__module__)
        checks = [checker.result(Result.ERROR, f"the checker failed: {text}")]
    if not checks and not checker.always:
        checks = [checker.result(Result.INCONCLUSIVE, "the checker returned no check")]
    if checker.subject is Subject.RUN:
        return [evolve(check, group="run") for check in checks]
    return [evolve(check, group="always" if checker.always else "expect") for check in checks]


def _within_limits(check: Check, journal: Journal) -> Check:
    """The check, but no longer passed if a measurement is beyond its limit or not a number."""
    for each in check.measurements if check.result is Result.PASS else ():
        if math.isnan(each.value):
            return evolve(check, result=Result.INCONCLUSIVE, text=f"{each.name} is not a number")
        if not each.holds:
            violation = Violation(journal.duration, f"{each.name} is beyond its limit")
            return evolve(check, result=Result.FAIL, text=violation.text, violation=violation)
    return check


def _unjudged(name: str, why: str) -> Check:
    return Check(name, Result.INCONCLUSIVE, why, group="run", subject=Subject.RUN)


def _skipped_if_open(check: Check) -> Check:
    """A finding that is in doubt would have been so at the end of the run too, so it stays."""
    if check.result is not Result.INCONCLUSIVE or check.doubts:
        return check
    return evolve(
        check, result=Result.SKIPPED, text="the run ended at its first failure", cause=None
    )


def _doubted(check: Check, why: str, cause: Cause | None) -> Check:
    if check.result is not Result.FAIL:
        return check
    return evolve(check.doubted(why, cause), violation=None)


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
    faults = faults or list(check.violation.faults)
    last = max(begun, key=lambda span: span.end, default=None)
    if not faults and last is not None and t - last.end < FAULT_LINGERS:
        faults = [f"{last.text}, ended at {last.end:.2f}s"]
    steps = [each for each in _changes(journal) if each.t <= t and not each.error]
    running = [f"the step `{e.text}`, since {e.t:.2f}s" for e in steps if t <= e.end]
    recent = [e for e in steps[-1:] if t - e.end < FAULT_LINGERS]
    faults = [*faults, *running] or [f"the step `{e.text}`, ended at {e.end:.2f}s" for e in recent]
    logs = log_excerpt(journal, t, check.subject)
    return evolve(check, violation=evolve(check.violation, faults=faults, logs=logs, requests=()))
