"""Renders a comparison as HTML, with the verdicts and a dot plot of each metric."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from urllib.parse import quote

from k8slite.lab.experiments.comparison.figures import METRICS, Figure
from k8slite.lab.experiments.comparison.results import Configuration, Results, Run
from k8slite.lab.journal.verdict import Subject
from k8slite.lab.report.conclusion import description_row
from k8slite.lab.report.views import asset
from raftkv.base.page import Child, Html, badge, banner, command, facts, page, section, table, tag


def comparison_page(results: Results) -> str:
    """Render a comparison as an HTML page that links to the report of each run."""
    groups = itertools.groupby(results.figures, key=lambda each: (each.subject, each.group))
    return page(
        f"{results.result.value}: {results.name}",
        _banner(results),
        _verdicts(results),
        (_figures(results, list(figures)) for _, figures in groups),
        _legend(results),
        style=asset("experiments/comparison/page.css"),
    )


def _sentence(text: str) -> str:
    return f"{text[:1].upper()}{text[1:].rstrip().removesuffix('.')}. " if text else ""


def _banner(results: Results) -> Html:
    known = [
        ("Ran on", "virtual time" if results.is_simulated else "real processes"),
        ("Configurations", f"{len(results.configurations):,}"),
        ("Runs per configuration", f"{len(results.configurations[0].seeds):,}"),
    ]
    more = tag("span", map(_sentence, results.caveats), class_="muted")
    words = [tag("strong", _sentence(results.headline)), more]
    about = description_row(results.description)
    return banner(results.result.value, results.name, words, facts(known), about)


def _linked(run: Run, shown: Html, text: str) -> Html:
    return tag("a", shown, href=run.report and quote(run.report), title=text, aria_label=text)


def _values(configuration: Configuration) -> list[Html]:
    values = configuration.settings.values()
    return [tag("span", each, class_=f"setting {configuration.result}") for each in values]


def _verdicts(results: Results) -> Html:
    def row(configuration: Configuration) -> list[Child]:
        runs = (
            _linked(run, badge(run.verdict.result, f"seed {run.verdict.seed}"), run.verdict.reason)
            for run in configuration.runs
        )
        counts = (badge(word, f"{count} {word}") for word, count in configuration.counts.items())
        reasons = [tag("div", verdict.reason) for verdict in configuration.troubles]
        passed = (tag("span", run.verdict.reason, class_="muted") for run in configuration.runs[:1])
        shown = (tag("div", counts, class_="runs"), reasons or passed)
        return [*_values(configuration), *shown, tag("div", runs, class_="runs")]

    columns = [*results.configurations[0].settings, "Verdict", "Why", "Reports"]
    return section("Verdicts", table(columns, map(row, results.configurations)), anchor="verdicts")


def _figures(results: Results, figures: Sequence[Figure]) -> Html:
    """Render the metrics of one load, with the related leader and store metrics."""

    def heading(figure: Figure) -> str:
        return METRICS[figure.metric].words if figure.of == figure.group else figure.title

    def row(configuration: Configuration) -> list[Child]:
        cells = (_cell(configuration, each, top) for each, top in zip(figures, tops, strict=True))
        return [*_values(configuration), *cells]

    tops = [
        1.0
        if METRICS[figure.metric].unit == "share"
        else max(run.figures.get(figure) or 0.0 for run in results.runs)
        for figure in figures
    ]
    headings = [text[0].upper() + text[1:] for text in map(heading, figures)]
    rows = map(row, results.configurations)
    shown = table([*results.configurations[0].settings, *headings], rows)
    whose = "The application" if figures[0].subject is Subject.APPLICATION else "The control plane"
    return section(f"{whose}: {figures[0].group}", tag("div", shown, class_="figures"))


def _cell(configuration: Configuration, figure: Figure, top: float) -> Html:
    """Render the median as text and as a bar scaled from 0 to `top`, with a dot per run."""

    def place(value: float) -> str:
        return f"{100 * value / (top or 1):.2f}%"

    def dots() -> Iterator[Html]:
        for run in configuration.runs:
            if (value := run.figures.get(figure)) is not None:
                text = f"seed {run.verdict.seed}: {figure.show(value)}"
                dot = tag("circle", tag("title", text), cx=place(value), cy=7, r=4)
                yield _linked(run, dot, text)

    if (spread := configuration.spread(figure)) is None:
        return tag("div", tag("span", "unknown: not measured", class_="muted"), class_="figure")
    bar = tag("rect", width=place(spread.median), y=2, height=10, rx=2, class_="median")
    track = tag("rect", width="100%", y=2, height=10, rx=2)
    whisker = tag("line", x1=place(spread.low), x2=place(spread.high), y1=7, y2=7)
    is_loss = figure.metric == "lostWrites" and spread.high > 0
    return tag(
        "div",
        tag("strong", figure.show(spread.median)),
        tag("svg", track, bar, whisker, dots()),
        tag("span", configuration.spread_text(figure), class_="muted"),
        class_="figure fail" if is_loss else "figure",
    )


def _legend(results: Results) -> Html:
    shown = {figure.metric for figure in results.figures}
    meanings = [
        (each.words.capitalize(), each.meaning) for n, each in METRICS.items() if n in shown
    ]
    note = "A bar is the median of the runs. Each dot is one run, and opens its report."
    again = command(results.command) if results.command else None
    return section("How it was measured", facts(meanings), again, note=note, anchor="legend")
