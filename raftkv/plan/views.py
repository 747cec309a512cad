"""Shows assessments as text, as JSON and as an HTML page. Pure."""

from __future__ import annotations

import itertools
import textwrap
from collections.abc import Sequence
from typing import Any, NamedTuple

import attrs

from raftkv.base import page
from raftkv.base.cli.table import format_table
from raftkv.base.version import VERSION
from raftkv.bench.sites.formulas import ELECTION_TICKS, Conditions
from raftkv.bench.sites.regions import ESTIMATED
from raftkv.plan import chart
from raftkv.plan.assessment import Assessment, Route, recommend

JSON_VERSION = 1
STYLE = """
.bar { width: 160px; height: 10px; fill: var(--series-0); vertical-align: middle; }
.card .warning { color: var(--inconclusive); }
"""


class Table(NamedTuple):
    headings: Sequence[str]
    rows: Sequence[Sequence[str]]


def _time(seconds: float | None) -> str:
    if seconds is None:
        return "-"
    for unit, length, below in (("ms", 0.001, 1), ("s", 1, 120), ("min", 60, 7200)):
        if round(seconds, 3) < below:
            value = seconds / length
            return f"{value:.{0 if value >= 100 else 1}f} {unit}"
    return f"{seconds / 3600:.1f} h"


def _recommended(assessments: Sequence[Assessment]) -> Assessment | None:
    best = recommend(assessments)
    return None if best.leaderless else best


def _recommendation(assessments: Sequence[Assessment]) -> str:
    best = recommend(assessments)
    if best.leaderless:
        return f"No candidate is recommended. {best.leaderless}"
    size = len(best.placement.voters)
    fatal = best.fatal_sites
    survives = (
        f"the loss of {' or '.join(fatal)} stops it"
        if fatal
        else "it survives the loss of any site"
    )
    noun = "members" if size > 1 else "member"
    return (
        f"Run {size} {noun} as {best.placement}, with the leader in "
        f"{best.leader}: a write takes {_time(best.commit)}, {survives}, and it is down for about "
        f"{_time(best.downtime)} a year."
    )


def _assumptions(conditions: Conditions) -> str:
    member, site = 100 * conditions.member_availability, 100 * conditions.site_availability
    return (
        f"Assumptions: an fsync takes {_time(conditions.sync_seconds)} and processing a request "
        f"{_time(conditions.work_seconds)}; a member is up {member:g}% of the time and a site "
        f"{site:g}%, independently; the leader freezes {conditions.failovers:g} times a year."
    )


def _round_trips(assessments: Sequence[Assessment]) -> list[dict[str, Any]]:
    """The round trips that the figures depend on, each with its source."""
    found: dict[tuple[str, str], dict[str, Any]] = {}
    for each in assessments:
        table, sites = each.placement.round_trips, each.placement.sites
        ends = {*sites, *(route.client for route in each.routes)}
        for a, b in itertools.combinations(sorted(ends), 2):
            if a in sites or b in sites:
                source = table.source(a, b)
                found[a, b] = {"sites": [a, b], "seconds": table.between(a, b), "source": source}
    return [found[pair] for pair in sorted(found)]


def _sources(assessments: Sequence[Assessment]) -> str:
    trips = _round_trips(assessments)
    sources = dict.fromkeys(each["source"] for each in trips if each["source"] != ESTIMATED)
    guessed = [" to ".join(each["sites"]) for each in trips if each["source"] == ESTIMATED]
    sentences = [f"Round trips: {'; '.join(sources)}."] if sources else []
    if guessed:
        sentences.append(
            f"Round trips that are only {ESTIMATED}: {', '.join(guessed)}. Measure them, and give "
            "them with --round-trips FILE."
        )
    return " ".join(sentences)


def _overview(assessments: Sequence[Assessment]) -> Table:
    headings = ["Placement", "Members", "Tolerates", "Leader", "Write", "One down", "Site loss"]
    rows = [
        [
            str(each.placement),
            str(len(each.placement.voters)),
            str(len(each.placement.voters) - each.placement.quorum),
            each.leader,
            _time(each.commit),
            _time(each.member_down.commit) if each.member_down else "outage",
            "outage" if each.fatal_sites else "survives",
            _time(None if each.leaderless else each.simulated_outage),
            "no leader" if each.leaderless else _time(each.downtime),
        ]
        for each in assessments
    ]
    return Table([*headings, "Failover", "Downtime/year"], rows)


def _latencies(routes: Sequence[Route]) -> Table:
    sources = ["formula", "simulated"]
    if any(route.measured for route in routes):
        sources.append("measured")
    columns = [(kind, source) for kind in ("commit", "read") for source in sources]
    headings = [
        f"{'Write' if kind == 'commit' else 'Read'}: formula" if source == "formula" else source
        for kind, source in columns
    ]
    rows = [
        [route.leader, route.client]
        + [_time(getattr(getattr(route, source), kind, None)) for kind, source in columns]
        for route in routes
    ]
    return Table(["Leader in", "Client in", *headings], rows)


def _notes(each: Assessment, conditions: Conditions) -> list[str]:
    if each.leaderless:
        return [each.leaderless]
    notes = [
        f"Without {site}: no quorum is left."
        if after is None
        else f"Without {site}: a write takes {_time(after[1])}, with the leader in {after[0]}."
        for site, after in each.losses.items()
    ]
    if (down := each.member_down) and _time(down.commit) != _time(each.commit):
        notes.append(f"With only {down.member} down: a write takes {_time(down.commit)}.")
    if each.outage is not None:
        notes.append(
            f"Failover from a frozen leader: {_time(each.simulated_outage)} for a simulated "
            f"client, {_time(each.outage)} by formula."
        )
    sites = each.placement.sites
    witnesses = [site for site in sites if site in conditions.witnesses]
    others = [site for site in sites if site not in (each.leader, *witnesses)] if witnesses else []
    notes.append(
        f"Server flags: --tick {each.heartbeat:g}s --election-ticks {ELECTION_TICKS}; "
        f"and --priority {1 + bool(others)} for the members in {each.leader}"
        + (f", --priority 1 for those in {' and '.join(others)}." if others else ".")
    )
    if witnesses:
        notes.append(
            f"Witness in {' and '.join(witnesses)}: give it no priority, so that it hands over "
            "if it wins an election."
        )
    return notes


def as_text(assessments: Sequence[Assessment], conditions: Conditions) -> str:
    def shown(table: Table) -> str:
        return format_table([heading.upper() for heading in table.headings], table.rows, gap=2)

    parts = []
    for each in assessments:
        lines = [
            *_notes(each, conditions),
            *(f"Warning: {warning}" for warning in each.warnings),
            "",
        ]
        body = shown(_latencies(each.routes)) + "\n".join(lines)
        parts.append(f"{each.placement}\n{textwrap.indent(body, '  ')}")
    closing = filter(
        None, (_sources(assessments), _assumptions(conditions), _recommendation(assessments))
    )
    parts += [
        shown(_overview(assessments)),
        *(textwrap.fill(text, 100, break_on_hyphens=False) + "\n" for text in closing),
    ]
    return "\n".join(parts)


def as_json(assessments: Sequence[Assessment], conditions: Conditions) -> dict[str, Any]:
    """The plan as values for JSON. All times are in seconds."""
    best = _recommended(assessments)
    return {
        "version": JSON_VERSION,
        "raftkv": VERSION,
        "conditions": attrs.asdict(conditions),
        "recommended": best and str(best.placement),
        "recommendation": _recommendation(assessments),
        "round_trips": _round_trips(assessments),
        "placements": [
            attrs.asdict(each, filter=lambda field, _: field.name != "placement")
            | {
                "placement": str(each.placement),
                "members": [attrs.asdict(member) for member in each.placement.members],
                "losses": {
                    site: after and {"leader": after[0], "commit": after[1]}
                    for site, after in each.losses.items()
                },
            }
            for each in assessments
        ],
    }


def as_html(assessments: Sequence[Assessment], conditions: Conditions, command: str) -> str:
    longest = max(route.formula.commit for each in assessments for route in each.routes)

    best = _recommended(assessments)
    badge = page.badge("pass", "recommended")

    def table(
        shown: Table, writes: Sequence[float], numbers_from: int, winner: int = -1
    ) -> page.Html:
        rows: list[list[page.Child]] = [
            [*row, _bar(write / longest)] for row, write in zip(shown.rows, writes, strict=True)
        ]
        if winner >= 0:
            rows[winner][0] = [page.tag("strong", rows[winner][0]), " ", badge]
        return page.table(
            [*shown.headings, "Write latency"], rows, numeric=shown.headings[numbers_from:]
        )

    cards = [
        page.section(
            str(each.placement),
            table(_latencies(each.routes), [route.formula.commit for route in each.routes], 2),
            [page.tag("p", note) for note in _notes(each, conditions)],
            [page.tag("p", f"Warning: {warning}", class_="warning") for warning in each.warnings],
            note=badge if each is best else None,
        )
        for each in assessments
    ]
    winner = next((row for row, each in enumerate(assessments) if each is best), -1)
    overview = table(_overview(assessments), [each.commit for each in assessments], 4, winner)
    return page.page(
        "raftkv plan",
        page.banner(None, "Size and placement of the quorum", _recommendation(assessments)),
        page.section(
            "Candidates",
            overview,
            page.tag("p", _assumptions(conditions), " ", _sources(assessments), class_="muted"),
        ),
        _plot_section(assessments, best),
        cards,
        _round_trip_section(assessments),
        page.section("Repeat", page.command(command)),
        product="raftkv",
        style=STYLE + chart.STYLE,
    )


def _plot_section(assessments: Sequence[Assessment], best: Assessment | None) -> page.Child:
    if not (with_leader := [each for each in assessments if not each.leaderless]):
        return None
    note = "Lower left is better. A hollow point marks a placement that one site failure can stop."
    return page.section("Latency and downtime", chart.chart(with_leader, best), note=note)


def _round_trip_section(assessments: Sequence[Assessment]) -> page.Child:
    rows = [[*t["sites"], _time(t["seconds"]), t["source"]] for t in _round_trips(assessments)]
    table = page.table(["Between", "And", "Round trip", "Source"], rows, numeric=["Round trip"])
    return page.section("Round trips", table) if rows else None


def _bar(share: float) -> page.Html:
    bar = page.tag("rect", width=f"{max(share * 100, 0.5):.1f}%", height="100%", rx=2)
    return page.tag("svg", bar, class_="bar", aria_hidden="true")
