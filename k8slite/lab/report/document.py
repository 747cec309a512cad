"""Renders the report page: the verdict, the viewer, and how to reproduce the run."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import yaml

from k8slite.lab.checkers.loads import load_subject, outcomes_of
from k8slite.lab.journal import (
    AppState,
    Call,
    FaultSpan,
    Journal,
    LoadStarted,
    LogLine,
    Unsent,
    measures,
)
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.verdict import (
    Check,
    Measurement,
    Result,
    Subject,
    Verdict,
    Violation,
    seconds,
)
from k8slite.lab.report import anomaly, sequence, updates, views
from k8slite.lab.report.conclusion import (
    description_row,
    listed_checks,
    remark_rows,
    remarks_of,
    sentence_of,
    with_code,
)
from k8slite.lab.report.pods import pods_section
from raftkv.base.page import (
    Child,
    Html,
    badge,
    banner,
    code,
    command,
    facts,
    page,
    section,
    table,
    tag,
)

FAULTS_LISTED_MAX: Final = 500


def report_page(journal: Journal, verdict: Verdict) -> str:
    """Return the report as one HTML document."""
    failed = [(check.violation, check) for check in verdict.checks if check.violation]
    failed.sort(key=lambda pair: pair[0].t)
    violations = [
        _violation(journal, check, v, is_first=not n) for n, (v, check) in enumerate(failed)
    ]
    timeline = views.timeline("Reset")
    pods = pods_section(journal)
    checks = _checks(verdict)
    return page(
        f"{verdict.result.value}: {verdict.name}",
        _banner(journal, verdict),
        [timeline, violations, views.failovers(), pods, checks, views.cluster()]
        if journal.of(AppState)
        else [violations, timeline, views.failovers(), views.cluster(), checks, pods],
        _faults(journal.faults),
        views.events(),
        _repeat(journal, verdict),
        style=views.asset("report/assets/viewer.css"),
        script=views.script("report/assets/report.js"),
        data=updates.whole_run(journal, verdict),
    )


def _sentence(text: str) -> str:
    return text[:1].upper() + text[1:] + ("" if text.endswith((".", "!", "?")) else ".")


def _banner(journal: Journal, verdict: Verdict) -> Html:
    reason = sentence_of(verdict)
    reason = f"{reason}." if verdict.decisive else _sentence(reason)
    spec = journal.run.scenario.get("spec", journal.run.scenario)
    description = spec.get("description") if isinstance(spec, dict) else None
    return banner(
        verdict.result.value,
        verdict.name or "Chaos run",
        tag("strong", with_code(reason)),
        remark_rows(remarks_of(verdict)),
        facts((name, value) for name, value in _figures(journal, verdict).items() if value),
        _overview(verdict),
        description_row(description),
    )


def _figures(journal: Journal, verdict: Verdict) -> dict[str, str | None]:
    ours = {load for load in journal.ops if load_subject(journal, load) is Subject.CONTROL_PLANE}
    left_out = set() if verdict.concerns_control_plane else ours
    outcomes = outcomes_of(journal, journal.ops.keys() - left_out)
    calls = len(journal.of(Call))
    # The rate of an application's clients is only a limit, so falling short of it is no news.
    limited = left_out | {load.load for load in journal.of(LoadStarted) if load.app}
    unsent = sum(each.load not in limited for each in journal.of(Unsent))
    worlds = {"simulation": "virtual time", "history": None}
    return {
        "Ran on": worlds.get(verdict.world, "real processes"),
        "Duration": seconds(journal.duration),
        "Faults": f"{len(journal.faults):,}" if journal.faults or journal.run.always else None,
        "Scheduled requests": f"{len(outcomes):,}" if outcomes else None,
        "Failed or unknown": f"{len(outcomes) - outcomes.count('ok'):,}" if outcomes else None,
        "Not sent by the runner": f"{unsent:,}" if unsent else None,
        "Calls of all clients": f"{calls:,}" if calls else None,
        "Lost writes": ", ".join(_losses(verdict)),
        "Slowest failover": _slowest(verdict),
        "Seed": None if verdict.seed is None else str(verdict.seed),
    }


def _slowest(verdict: Verdict) -> str | None:
    if not verdict.failovers:
        return None
    slowest = max(verdict.failovers, key=lambda failover: failover.total)
    return seconds(slowest.total) if slowest.ended else "not ended"


def _losses(verdict: Verdict) -> Iterator[str]:
    """Yield each count of lost writes with its check. An undecided check cannot vouch for 0."""
    for check in listed_checks(verdict):
        for lost in (each for each in check.measurements if each.name == measures.LOST):
            is_known = lost.value or check.result in (Result.PASS, Result.FAIL)
            yield f"{lost.show(lost.value) if is_known else 'unknown'} (check: {check.name})"


def _overview(verdict: Verdict) -> Html:
    """Summarize the checks in one row per subject, with non-passing checks first."""

    def label(check: Check) -> str:
        limited = [each for each in check.measurements if each.limit is not None]
        shown = [each for each in limited if check.group == "expect" or not each.holds]
        values = [
            str(each).removeprefix(f"{each.name} " if check.name.startswith(each.name) else "")
            for each in shown
        ]
        return f"{check.name}: {', '.join(values)}" if values else check.name

    telling = [
        check
        for check in listed_checks(verdict)
        if check.result is not Result.SKIPPED
        and (check.group != "run" or check.result is not Result.PASS)
    ]
    telling.sort(key=lambda check: (check.result is Result.PASS, check.group != "expect"))
    rows = []
    for subject in Subject:
        links = [
            tag("a", badge(check.result.value, label(check)), href="#checks", title=check.text)
            for check in telling
            if check.subject is subject
        ]
        title = tag("span", verdict.name_of(subject).replace("the", "The"), class_="muted")
        rows.append(tag("div", title, links, class_="overview") if links else None)
    return tag("nav", rows, aria_label="Checks")


def _time(start: float, end: float | None = None) -> Html:
    """Show a time as a button that zooms the timeline to it."""
    reveal = f"{start} {start if end is None else end}"
    return tag("button", f"{start:.3f}s", class_="link", data_reveal=reveal)


def _violation(journal: Journal, check: Check, violation: Violation, *, is_first: bool) -> Html:
    """Show a violation with its circumstances. The log lines of all but the first are folded."""
    title = f"{'First violation' if is_first else 'Violation'}: {check.name}"
    faults = "; ".join(violation.faults) or "none"
    logs = tag(
        "details",
        tag("summary", "Nearby log lines"),
        code("\n".join(_log_lines(violation.logs, violation.t))),
        open=is_first and not violation.anomaly,
    )
    if violation.timeline:
        return sequence.card(check.name, violation)
    when = facts([("At", _time(violation.t)), ("Faults", faults)])
    if violation.anomaly:
        folded = tag("details", tag("summary", "As text"), code("\n".join(violation.details)))
        more = [folded, logs if violation.logs else None]
        return anomaly.card(journal, check, violation.anomaly, when, more)
    return tag(
        "section",
        tag("h2", title),
        tag("p", with_code(violation.text)),
        [
            tag(
                "p",
                tag("strong", with_code(f"Cause: {each.text}. ")),
                with_code(each.fix and f"Usual fix: {each.fix}."),
            )
            for each in violation.diagnoses
        ],
        when,
        code("\n".join(violation.details)) if violation.details else None,
        logs if violation.logs else None,
        command(violation.repeat) if violation.repeat else None,
        class_=f"card violation {check.result.value}",
    )


def _log_lines(lines: Sequence[LogLine], violated: float) -> Iterator[str]:
    width = max((len(line.source) for line in lines), default=0)
    rows = [(line.t, f"{line.source:<{width}}  {line.text}") for line in lines]
    rows.append((violated, "───── the violation ─────"))
    return (f"{t:9.3f}  {text}" for t, text in sorted(rows, key=lambda row: row[0]))


def _checks(verdict: Verdict) -> Html:
    checks = listed_checks(verdict)

    def group(subject: Subject) -> Child:
        rows = [_check(check) for check in checks if check.subject is subject]
        if not rows:
            return None
        listed = tag("div", tag("table", rows, class_="checks"), class_="scroll")
        return tag(
            "div", tag("h3", verdict.name_of(subject).replace("the", "The")), listed, class_="group"
        )

    columns = [[group(Subject.APPLICATION), group(Subject.RUN)], [group(Subject.CONTROL_PLANE)]]
    filled = (tag("div", column, class_="details") for column in columns if any(column))
    return section("Checks", tag("div", filled, class_="two"), anchor="checks")


def _check(check: Check) -> Html:
    words = tag(
        "span", " ", with_code(check.text), class_=None if check.result is Result.FAIL else "muted"
    )
    remark = tag("div", check.remark, class_="muted") if check.remark else None
    return tag(
        "tr",
        tag("td", badge(check.result.value)),
        tag("td", tag("strong", check.name), words, remark),
        tag("td", map(_measurement, check.measurements), class_="number"),
    )


def _measurement(measured: Measurement) -> Html:
    value = tag(
        "strong", measured.show(measured.value), class_=None if measured.holds else "exceeded"
    )
    limit = None
    if measured.limit is not None:
        words = "at least" if measured.at_least else "limit"
        limit = tag("span", f" ({words} {measured.show(measured.limit)})", class_="muted")
    return tag("div", tag("span", measured.label, " ", class_="muted"), value, limit)


def _faults(faults: Sequence[FaultSpan]) -> Child:
    if not faults:
        return None

    def row(span: FaultSpan) -> list[Child]:
        evidence = [tag("div", each.text) for each in span.evidence[:5]]
        is_proven = any(each.effective for each in span.evidence)
        return [
            _time(span.start, span.end),
            seconds(span.end - span.start) if span.healed else "not healed",
            [tag("div", span.text), tag("code", span.fault.command, class_="muted")],
            [None if is_proven else badge("inconclusive", "none"), evidence],
        ]

    columns = ["At", "Duration", "Fault", "Evidence that it took effect"]
    listed = table(columns, map(row, faults[:FAULTS_LISTED_MAX]), numeric=("At", "Duration"))
    is_cut = len(faults) > FAULTS_LISTED_MAX
    note = f"The first {FAULTS_LISTED_MAX} of {len(faults):,}." if is_cut else None
    return section("Faults", listed, note=note, anchor="faults")


def _repeat(journal: Journal, verdict: Verdict) -> Html:
    run = journal.run
    about: dict[str, Any] = {"started": run.started, **run.about}
    scenario = None
    if run.scenario:
        text = _scenario_text(run.scenario)
        scenario = tag("details", tag("summary", "The scenario"), code(text))
    return section(
        "Repeat this run",
        command(verdict.command) if verdict.command else None,
        facts((str(name), str(value)) for name, value in about.items() if value != ""),
        scenario,
        anchor="repeat",
    )


def _scenario_text(scenario: Mapping[str, Any]) -> str:
    """Write a scenario as YAML, without the values of Secrets: reports are passed around."""

    def hide(obj: dict[str, Any]) -> dict[str, Any]:
        for field in ("data", "stringData") if obj.get("kind") == "Secret" else ():
            if isinstance(obj.get(field), dict):
                obj[field] = dict.fromkeys(obj[field], "(hidden)")
        return obj

    # Journals of earlier releases have the other passwords too.
    cleaned = Passwords(scenario).hide_document(scenario)
    plain = json.loads(json.dumps(cleaned, default=dict), object_hook=hide)
    return yaml.safe_dump(plain, sort_keys=False, allow_unicode=True)
