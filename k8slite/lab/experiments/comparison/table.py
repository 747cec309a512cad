"""Formats a comparison as a text table: a column per configuration, a row per metric (pure)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from k8slite.lab.experiments.comparison.figures import Figure
from k8slite.lab.experiments.comparison.results import Configuration, Results, label_of
from k8slite.lab.report.results.summary import COLOURS, printable, remark_lines
from raftkv.base.cli.colour import colour
from raftkv.base.cli.table import format_table


def show_results(results: Results, width: float) -> str:
    """Format the table, the failure reasons and the result, wrapping columns at `width`."""
    figures = results.figures
    titles = [*results.configurations[0].settings, "verdict", *(each.title for each in figures)]
    columns = [titles, *(_column(each, figures) for each in results.configurations)]
    parts = list(_tables([list(map(printable, column)) for column in columns], width))
    if figures:
        parts[-1] += "Values are the median of the runs (minimum to maximum).\n"
    parts.append("".join(line for each in results.configurations for line in _troubles(each)))
    word = colour(results.result.upper(), COLOURS[results.result])
    sentence = printable(f"{results.name}: {results.headline}")
    notes = remark_lines(("note", caveat) for caveat in results.caveats)
    return "\n".join([*filter(None, parts), f"{word} {sentence}{notes}"])


def _column(configuration: Configuration, figures: Sequence[Figure]) -> list[str]:
    counts = ", ".join(f"{count} {word}" for word, count in configuration.counts.items())
    cells = [*configuration.settings.values(), counts]
    for figure in figures:
        spread = configuration.spread(figure)
        more = configuration.spread_text(figure)
        cells.append(
            (figure.show(spread.median) if spread else "unknown") + (more and f" ({more})")
        )
    return cells


def _tables(columns: list[list[str]], width: float) -> Iterator[str]:
    def table(some: list[list[str]]) -> str:
        headings, *rows = zip(titles, *some, strict=True)
        return format_table(headings, rows)

    titles, first, *others = columns
    shown = [first]
    for column in others:
        if max(map(len, table([*shown, column]).splitlines())) > width:
            yield table(shown)
            shown = []
        shown.append(column)
    yield table(shown)


def _troubles(configuration: Configuration) -> Iterator[str]:
    for verdict in configuration.troubles:
        which = ", ".join(filter(None, (label_of(configuration.settings), f"seed {verdict.seed}")))
        word = colour(verdict.result.value, COLOURS[verdict.result])
        yield f"{printable(which)}: {word}: {printable(verdict.reason)}\n"
