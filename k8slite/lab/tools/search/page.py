"""Renders the HTML report of a search: findings, crash points, shrinking, trials and coverage."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final
from urllib.parse import quote

from k8slite.lab.journal.verdict import Result, seconds
from k8slite.lab.report.conclusion import remark_rows
from k8slite.lab.report.views import asset
from k8slite.lab.tools.search.fault_kinds import profile_of
from k8slite.lab.tools.search.findings import fate_of_last_call
from k8slite.lab.tools.search.point_map import (
    FAILURE_MODES,
    CoverageItem,
    FailureMode,
    PointMap,
    Site,
)
from k8slite.lab.tools.search.private_files import private_words
from k8slite.lab.tools.search.results import ROLE_ORDER, Finding, SearchResult
from k8slite.lab.tools.search.shrinker import Failure
from k8slite.lab.tools.search.trials import Trial
from raftkv.base.page import Child, Html, badge, banner, code, command, facts, page, section, tag
from raftkv.base.page import table as plain_table
from raftkv.base.words import pluralize

FAMILIES: Final = {"maintenance": "task", "trace": "trace", "io-error": "damage"}
ROWS_OPEN_MAX: Final = 30
"""With more crash points than this, tables without a failure are collapsed."""
LANE: Final = 19
"""The height of a row of faults, in pixels."""
LETTER_SHARE: Final = 0.0072
"""The width of one character in a label, as a fraction of the time axis."""


def search_page(
    result: SearchResult,
    scenario: str = "",
    link: str | None = None,
    further: Sequence[tuple[str, str | None]] = (),
) -> str:
    """Render the report as one HTML document.

    `scenario` is the text of `failure.yaml`, and `link` is the path of that run's report. `further`
    holds the same pair for each later finding.
    """
    unit = result.parts[0].unit
    points = result.points()
    findings = result.findings
    with_files = enumerate(zip(findings, [(scenario, link), *further], strict=False), 1)
    shrunk = [(n, e.failure) for n, e in enumerate(findings, 1) if e.failure and e.failure.attempts]
    return page(
        f"{result.result.value}: {result.name}",
        _banner(result),
        [_finding(number, finding, *files) for number, (finding, files) in with_files],
        [_points(points, group) for group in points.groups],
        [_shrinking(number, failure) for number, failure in shrunk],
        section(f"All {unit}s", _trials(unit.capitalize(), result.trials), anchor="trials"),
        _coverage(result) if unit == "trial" else None,
        style=asset("tools/search/page.css"),
    )


def _banner(result: SearchResult) -> Html:
    first, counts = result.parts[0], result.counts
    known = [
        ("Ran on", "virtual time" if first.is_simulated else "real processes"),
        (f"{first.unit.capitalize()}s", f"{len(result.trials):,}"),
        ("Inconclusive or error", f"{counts[Result.INCONCLUSIVE] + counts[Result.ERROR]:,}"),
        ("Leader changes", f"{result.elections:,}"),
        ("Searching", seconds(result.seconds)),
    ]
    if shrinking := sum(e.elapsed for p in result.parts for f in p.findings for e in f.attempts):
        known.append(("Shrinking", seconds(shrinking)))
    if first.unit == "trial":
        known.append(("Seed", str(first.seed)))
    if first.shard[1] > 1:
        known.append(("Shards", f"{len(result.parts)} of {first.shard[1]}"))
    if len(result.findings) > 1:
        known.append(("Findings", str(len(result.findings))))
    words = tag("strong", f"{result.sentence}.")
    return banner(
        result.result.value, result.name, words, remark_rows(result.remarks), facts(known)
    )


def _finding(number: int, finding: Finding, scenario: str, link: str | None) -> Html:
    best = finding.failure.proven().proof if finding.failure else None
    span = _span([best] if best else [])
    return section(
        "The failing run" if number == 1 else f"Finding {number}",
        tag("p", tag("strong", f"{finding.sentence}.")) if number > 1 else None,
        remark_rows(finding.remarks) if number > 1 else None,
        tag("p", best.reason) if best else None,
        tag("div", _timeline(best, span), _axis(span)) if best and best.seen else None,
        _crash(best) if best and best.calls else None,
        tag("p", tag("a", "Open its report", href=quote(link))) if link else None,
        tag("p", private_words(finding)) if finding.private_files else None,
        command(finding.command) if finding.command else None,
        tag("details", tag("summary", finding.name), code(scenario)) if scenario else None,
        note="The dashed line marks the violation." if best and best.seen else None,
        anchor="finding" if number == 1 else f"finding-{number}",
    )


def _crash(run: Trial) -> Html:
    """Render the syscalls before the crash point next to what the program logged afterwards."""
    rows: list[list[Child]] = [
        [
            f"{1000 * each.time:,.1f} ms",
            each.call,
            " → ".join(filter(None, (each.path, each.to))),
            "",
        ]
        for each in run.calls
    ]
    rows[-1][-1] = badge("fail", fate_of_last_call(run))
    calls = plain_table(["Time", "Call", "File", ""], rows, numeric=["Time"])
    logged = code("\n".join(run.logged)) if run.logged else tag("p", "Nothing.", class_="muted")
    return tag(
        "div",
        tag("div", tag("h3", f"Last file syscalls of {run.calls[0].pod}"), calls),
        tag("div", tag("h3", "Pod log after the fault"), logged),
        class_="crash-site",
    )


def _points(points: PointMap, group: str) -> Html:
    """Render one table per occasion. Each crash point is listed under its first occasion."""
    known = points.points(group)
    by_occasion = dict[str, list[list[Site]]]()
    for sites in known.values():
        by_occasion.setdefault(str(sites[0].occasion), []).append(sites)
    tables = []
    for occasion, rows in by_occasion.items():
        failed = [e for e in rows if Result.FAIL in (points.outcome(e, t) for t in FAILURE_MODES)]
        crashed = sum(map(points.was_crashed, rows))
        words = f"{occasion}: crashed at {crashed} of {pluralize(len(rows), 'point')} "
        ordered = (_point_row(points, e) for e in sorted(rows, key=lambda e: e not in failed))
        table = plain_table(["Crash point", "Also during", *map(str, FAILURE_MODES)], ordered)
        title = tag("summary", words, badge("fail") if failed else None)
        tables.append(
            tag("details", title, table, open=bool(failed) or len(known) <= ROWS_OPEN_MAX)
        )
    note = (
        f"The search {points.coverage(group)[0]}. A dot means not tried. In paths, # stands for "
        "a number, ? for a random letter, and * for any name."
    )
    return section(f"Crash points of {group}", tag("div", tables, class_="points"), note=note)


def _point_row(points: PointMap, sites: Sequence[Site]) -> list[Child]:
    point, files = sites[0].point, points.files[sites[0]]

    def cell(mode: FailureMode) -> Child:
        if outcome := points.outcome(sites, mode):
            return badge(outcome.value)
        if point.call not in mode.tiers:
            return ""
        is_missed = points.is_unreachable(CoverageItem(point, mode, sites))
        return tag("span", "not reached" if is_missed else "·", class_="muted")

    alike = tag("span", f" for {files} files", class_="muted") if files > 1 else None
    others = ", ".join(dict.fromkeys(str(each.occasion) for each in sites[1:]))
    return [[tag("code", str(point)), alike], others, *map(cell, FAILURE_MODES)]


def _shrinking(number: int, failure: Failure) -> Html:
    runs = _trials("Run", [failure.first, *failure.attempts], numbered=True)
    before, after = (len(each.schedule.faults) for each in (failure.first, failure.proven().best))
    attempts = pluralize(len(failure.attempts), "run")
    note = f"From {pluralize(before, 'fault')} to {after} in {attempts}."
    if number == 1:
        return section("Shrinking", runs, note=note, anchor="shrinking")
    return section(f"Shrinking of finding {number}", runs, note=note)


def _trials(heading: str, trials: Sequence[Trial], numbered: bool = False) -> Html:
    span = _span(trials)

    def row(position: int, trial: Trial) -> list[Child]:
        reason = tag("div", trial.reason, class_="muted reason", title=trial.reason)
        faults = [
            _timeline(trial, span) or _without_faults(trial),
            reason if trial.reason else None,
        ]
        result = badge(trial.result.value, "not recovered yet" if trial.is_suspect else None)
        number = position if numbered else trial.number
        return [number, result, faults, seconds(trial.seconds)]

    columns = [heading, "Result", "Faults", "Duration"]
    rows = [row(*each) for each in enumerate(trials, 1)]
    if any(trial.seen for trial in trials):
        rows.append(["", "", _axis(span), ""])
    return tag("div", plain_table(columns, rows, numeric=[heading, "Duration"]), class_="trials")


def _without_faults(trial: Trial) -> Html | None:
    if trial.schedule.faults or not trial.schedule.lead:
        return None
    return tag("div", f"{trial.schedule.lead:g}s of load without faults", class_="muted reason")


def _span(trials: Sequence[Trial]) -> float:
    """The length of the time axis that these trials share, with room for the last label."""
    return 1.15 * max([5.0, *(seen.end for trial in trials for seen in trial.seen)])


def _axis(span: float) -> Html:
    """The time axis, in seconds since the first step."""
    step = next(each for each in (1, 2, 5, 10, 30, 60, span / 10) if span / each <= 12)
    times = (number * step for number in range(int(span / step) + 1))
    marks = (tag("text", f"{t:.0f}s", x=f"{t / span:.2%}", y=11) for t in times)
    return tag("svg", marks, height=14, class_="timeline axis", aria_hidden="true")


def _timeline(trial: Trial, span: float) -> Html | None:
    """Draw a bar for each fault and a line for the violation, adding rows where labels collide."""
    if not trial.seen:
        return None
    ends: list[float] = []

    def bars() -> Iterator[Html]:
        for fault, seen in zip(trial.schedule.faults, trial.seen, strict=False):
            label = fault.label
            left = max(0.0, seen.start) / span
            width = max(seen.end / span - left, 0.004)
            length = LETTER_SHARE * len(label)
            text_x = left if length <= width else left + width
            lane = next((n for n, end in enumerate(ends) if end <= left), len(ends))
            ends[lane : lane + 1] = [max(left + width, text_x + length) + 0.008]
            times = f"from {seen.start:g}s to {seen.end:g}s" if seen.took_effect else "no effect"
            yield tag(
                "g",
                tag("title", f"{fault.words(True)}: {times}"),
                tag("rect", x=f"{left:.2%}", y=lane * LANE, width=f"{width:.2%}", height=17, rx=3),
                tag("text", label, x=f"{text_x:.2%}", dx=5, y=lane * LANE + 12.5),
                class_=FAMILIES.get(fault.kind, profile_of(fault.kind).family)
                if seen.took_effect
                else "idle",
            )

    shapes = list(bars())
    x = f"{min(max(trial.at / span, 0.0), 0.995):.2%}"
    if trial.result is Result.FAIL:
        title = tag("title", f"the violation, at {trial.at:g}s")
        shapes.append(tag("line", title, x1=x, x2=x, y1=0, y2="100%"))
    return tag("svg", shapes, height=LANE * max(len(ends), 1), role="img", class_="timeline")


def _coverage(result: SearchResult) -> Html:
    covered = result.covered()
    roles = [role for role in ROLE_ORDER if any(role in counts for counts in covered.values())]
    rows = ([kind, *(counts.get(role, "") for role in roles)] for kind, counts in covered.items())
    left_out = tag("ul", (tag("li", text) for text in result.left_out))
    return section(
        "Coverage",
        plain_table(["Fault", *roles], rows, numeric=roles) if covered else None,
        [tag("h3", "Not tested"), left_out] if result.left_out else None,
        note="Faults that took effect, by target. Here, same means an earlier fault's pods.",
        anchor="coverage",
    )
