"""Tables for terminals, as kubectl prints them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from raftkv.base.cli.colour import colour


def format_table(
    headings: Sequence[str],
    rows: Iterable[Sequence[object]],
    *,
    gap: int = 3,
    right: bool = False,
    colours: Mapping[int, Mapping[str, str]] | None = None,
) -> str:
    """The lines of a table whose columns are as wide as their contents, and `gap` spaces apart.

    `right` aligns cells to the right. `colours` has, by column, the colour of each word in it.
    """
    lines = [list(headings), *([str(cell) for cell in row] for row in rows)]
    widths = [max(len(line[column]) for line in lines) for column in range(len(headings))]
    shown = []
    for line in lines:
        cells = list(map(str.rjust if right else str.ljust, line, widths))
        for column, of_words in (colours or {}).items():
            if (word := line[column]) in of_words:
                cells[column] = cells[column].replace(word, colour(word, of_words[word]), 1)
        shown.append((" " * gap).join(cells).rstrip() + "\n")
    return "".join(shown)
