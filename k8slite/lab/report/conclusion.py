"""Words a verdict for people: one short sentence, and then a line for each further fact. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve

from k8slite.lab.journal import measures
from k8slite.lab.journal.leniency import leniency_caveat, leniency_notes
from k8slite.lab.journal.verdict import Check, Result, Subject, Verdict
from raftkv.base.page import Child, Html, tag


def sentence_of(verdict: Verdict) -> str:
    if decisive := verdict.decisive:
        return f"{decisive.name}: {decisive.finding}"
    passed = [check.subject for check in verdict.checks if check.result is Result.PASS]
    if not verdict.concerns_control_plane:
        count = passed.count(Subject.APPLICATION)
        checks = {1: "its check", 2: "both checks"}.get(count, f"all {count} checks")
        return f"the application passed {checks}"
    subjects = [
        verdict.name_of(s) for s in (Subject.APPLICATION, Subject.CONTROL_PLANE) if s in passed
    ]
    return f"{verdict.reason} for {' and '.join(subjects) or Subject.RUN.words}"


def remarks_of(verdict: Verdict) -> Iterator[tuple[str, str]]:
    """Yield what follows the sentence, each with its label: `but`, `cause`, `fix` or `note`."""
    check = verdict.decisive
    diagnoses = check.violation.diagnoses if check and check.violation else ()
    for doubt in check.doubts if check else ():
        yield "but", doubt
    for diagnosis in diagnoses:
        if diagnosis.text not in verdict.reason:
            yield "cause", diagnosis.text
        if diagnosis.fix:
            yield "fix", diagnosis.fix
    if check and check.subject is Subject.CONTROL_PLANE:
        yield "note", f"{check.name} is a check of {verdict.name_of(check.subject)}"
    for caveat in dict.fromkeys(verdict.caveats):
        if caveat == leniency_caveat(verdict.leniencies):
            yield from (("note", text) for text in leniency_notes(verdict.leniencies))
        elif all(caveat != diagnosis.text for diagnosis in diagnoses):
            yield "note", caveat


def remark_rows(remarks: Iterable[tuple[str, str]]) -> list[Html]:
    """Format labelled lines for the banner of a report."""
    return [
        tag("div", tag("b", f"{label.capitalize()}: "), with_code(text)) for label, text in remarks
    ]


def description_row(description: object) -> Html | None:
    """Label a scenario's description, which was written before the run and is no result of it."""
    label = "The scenario's description: "
    return tag("div", label, str(description), class_="muted") if description else None


def with_code(text: str) -> list[Child]:
    """Show the parts of a sentence that are between backticks as code."""
    parts = re.split(r"`([^`]+)`", text)
    return [tag("code", part) if index % 2 else part for index, part in enumerate(parts)]


def listed_checks(verdict: Verdict) -> Sequence[Check]:
    """The checks, with one that stands for the control plane's if the run is not about it."""
    ours = [check for check in verdict.checks if check.subject is Subject.CONTROL_PLANE]
    if verdict.concerns_control_plane or not ours:
        return verdict.checks
    count = sum(check.result is Result.PASS for check in ours)
    text = f"{count} checks of {verdict.programs or 'k8slite itself'} passed"
    others = [check for check in verdict.checks if check.subject is not Subject.CONTROL_PLANE]
    others = [_without_totals(check) for check in others]
    return [*others, Check("control plane", Result.PASS, text, subject=Subject.RUN)]


def _without_totals(check: Check) -> Check:
    """Drop the totals of a passed `load` check, which include the control plane's own requests."""
    if (check.name, check.subject, check.result) != ("load", Subject.RUN, Result.PASS):
        return check
    totals = (measures.REQUESTS, measures.ACKNOWLEDGED_WRITES)
    return evolve(check, measurements=[m for m in check.measurements if m.name not in totals])
