"""Parses a table of round-trip times, written as a matrix or as one line per pair (pure).

This module knows layouts. What a value means is decided in `round_trips.py`.
"""

from __future__ import annotations

import csv
import itertools
import re
import unicodedata
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

UNITS: Final = {
    **dict.fromkeys(("s", "sec", "secs", "seconds"), 1.0),
    **dict.fromkeys(("ms", "msec", "msecs", "millis", "milliseconds"), 1e-3),
    **dict.fromkeys(("us", "µs", "μs", "usec", "microseconds"), 1e-6),
    **dict.fromkeys(("ns", "nanoseconds"), 1e-9),
}
"""The length of each unit, in seconds."""
HEADER_ROWS_MAX: Final = 30
_BLANK: Final = re.compile(r"[-–—−x×*?./\\]*|#?n[/.]?a\.?|nan|none|null|nil|~", re.IGNORECASE)
_NUMBER: Final = re.compile(
    rf"[-+<>~]?\s*[.,]?\d+([.,'\s]\d+){{0,2}}(e[-+]?\d+)?\s*({'|'.join(UNITS)})?", re.IGNORECASE
)
_BRACKETED_UNIT: Final = re.compile(rf"[(\[](?:in )?(?!US)((?i:{'|'.join(UNITS)}))[)\]]$")
_SUMMARY: Final = re.compile(r"(grand )?total|sum|average|mean|median", re.IGNORECASE)
_SKIPPED: Final = re.compile(r'[\s,;|"]*|[-=:+|\s]*|"?sep=.*|```.*')


class Entry(NamedTuple):
    """A cell with its sites. `unit`: in seconds, if a heading or a title names one."""

    where: str
    source: str
    target: str
    text: str
    unit: float | None = None


class _Row(NamedTuple):
    line: int
    cells: list[str]

    @property
    def where(self) -> str:
        return f"line {self.line}"

    @property
    def filled(self) -> list[str]:
        return [cell for cell in self.cells if cell]


def site_name(text: str) -> str:
    """The one spelling of a site: "São Paulo" is "sao-paulo"."""
    plain = "".join(c for c in unicodedata.normalize("NFKD", text) if not unicodedata.combining(c))
    return re.sub(r"[\s_]+", "-", plain.strip().casefold())


def is_blank(cell: str) -> bool:
    """Whether a cell is empty, or has a mark for "no value" such as NA, x or a dash."""
    return _BLANK.fullmatch(cell.strip()) is not None


def _is_number(cell: str) -> bool:
    return _NUMBER.fullmatch(cell) is not None


def _is_name(cell: str) -> bool:
    return not is_blank(cell) and not _is_number(cell)


def _unit_in(text: str, where: str) -> float | None:
    """The unit that a heading or a title names. Raises ValueError if it misleads."""
    if re.search(r"one[-_ ]?way", text, re.IGNORECASE):
        raise ValueError(
            f"{where}: {text.strip()!r} speaks of one way: double the times, and call them round "
            "trips"
        )
    # "Every 10 seconds" and "Bob's" name no unit, and neither does "latency of US sites".
    words = re.sub(r"\d\s*[^\W\d_]+|['’]s\b|\bUS\b|\bus[-_ ]\w+|[-/]us\b", " ", text)
    found = {UNITS[word] for word in re.findall(r"[^\W\d_]+", words.casefold()) if word in UNITS}
    if len(found) > 1:
        raise ValueError(f"{where}: {text.strip()!r} names several units: leave the right one")
    return found.pop() if found else None


def _common_unit(rows: Sequence[_Row]) -> float | None:
    """The unit that titles and notes name. Raises ValueError if they disagree."""
    named = {unit: row for row in rows if (unit := _unit_in(" ".join(row.filled), row.where))}
    if len(named) > 1:
        both = " and ".join(f"{row.where} ({' '.join(row.filled)!r})" for row in named.values())
        raise ValueError(f"{both} name different units: leave the right one")
    return next(iter(named), None)


# --- from text to rows ---------------------------------------------------------------------------


def table_entries(text: str) -> Iterator[Entry]:
    """The cells of a table in CSV, in Markdown or aligned by spaces. Raises ValueError."""
    lines = {n: line for n, line in enumerate(text.split("\n"), 1) if not _SKIPPED.fullmatch(line)}
    comments = [n for n, line in lines.items() if line.lstrip('" ').startswith("#")]
    notes = [_Row(n, [lines.pop(n)]) for n in comments]
    splits = {delimiter: _split(lines, delimiter) for delimiter in "\t|;, "}
    # The first of the best wins, since a comma may also be a decimal one.
    delimiter = max(splits, key=lambda each: _rows_with_numbers(splits[each], each))
    rows = splits[delimiter]
    if not _rows_with_numbers(rows, delimiter):
        rows = splits[","]
    while len(rows) > 1 and _is_note(rows[-1]):
        notes.append(rows.pop())
    rows = _tidied(rows)
    header = _matrix_header(rows)
    if header is None:
        return _pair_entries(rows, notes)
    return _matrix_entries(rows[header], rows[header + 1 :], [*rows[:header], *notes])


def _split(lines: dict[int, str], delimiter: str) -> list[_Row]:
    rows = []
    for number, line in lines.items():
        try:
            cells = next(csv.reader([line], delimiter=delimiter, skipinitialspace=True))
        except csv.Error as error:
            raise ValueError(f"line {number}: it is not CSV: {error}") from None
        if delimiter == "|" and not cells[0].strip():
            del cells[0]  # the left border
        cells = [re.sub(r"^(\*\*|`)(.+)\1$", r"\2", cell.strip()) for cell in cells]
        if any(cells):
            rows.append(_row(number, cells))
    return rows


def _row(line: int, cells: list[str]) -> _Row:
    """A row without the empty cells at its end."""
    return _Row(line, cells[: max(n for n, cell in enumerate(cells) if cell) + 1])


def _rows_with_numbers(rows: Sequence[_Row], delimiter: str) -> int:
    if delimiter == " " and any(re.search(r"[\t|;]|,\D|\D,", " ".join(row.cells)) for row in rows):
        return 0
    return sum(any(map(_is_number, row.cells[1:])) for row in rows)


def _is_note(row: _Row) -> bool:
    """Whether a row at the end is a remark, and not a pair with the wrong delimiter."""
    text = " ".join(row.filled)
    if len(row.filled) == 1:
        return not re.fullmatch(r"[^\s,;:]+[\s,;]+[^\s,;]+[\s,;]++[\d.,]+\s*m?s?", text)
    return ":" in row.filled[0] and not any(map(_is_number, row.cells))


def _tidied(rows: Sequence[_Row]) -> list[_Row]:
    """The rows without totals and empty columns, and with names before numbers."""
    rows = [row for row in rows if not _SUMMARY.fullmatch(row.filled[0])]
    wide = [row for row in rows if row.filled[1:]]
    used = sorted({n for row in wide for n, cell in enumerate(row.cells) if cell})
    names = Counter(n for row in wide for n, cell in enumerate(row.cells) if _is_name(cell))
    numbers = Counter(n for row in wide for n, cell in enumerate(row.cells) if _is_number(cell))
    if used and numbers[used[0]] > names[used[0]]:
        used.sort(key=lambda n: names[n] <= max(numbers[n], 1))

    def tidy(row: _Row) -> _Row:
        return _row(row.line, [row.cells[n] if n < len(row.cells) else "" for n in used])

    return [tidy(row) if row.filled[1:] else row for row in rows]


def _matrix_header(rows: Sequence[_Row]) -> int | None:
    """The index of the row that names the columns of a matrix; None if lines have pairs."""
    sites = [_heading(row.cells[0])[0] for row in rows]
    for index, row in enumerate(rows[:HEADER_ROWS_MAX]):
        if _is_number(row.cells[0]):
            continue  # in a matrix without names, the first row repeats the first column
        if len({_heading(cell)[0] for cell in row.cells[1:] if cell} & {*sites[index + 1 :]}) > 1:
            return index
    first = next((n for n, row in enumerate(rows) if any(map(_is_number, row.cells[1:]))), 0)
    if not first or any(map(_site_columns, rows[first:])):
        return None
    corner, *names = rows[first - 1].cells
    return first - 1 if len(names) > 1 or not corner else None


# --- a matrix ------------------------------------------------------------------------------------


def _heading(cell: str) -> tuple[str, float | None]:
    """The site and the unit in a heading such as "Tokyo (s)"."""
    found = _BRACKETED_UNIT.search(cell)
    if found is None:
        return site_name(cell), None
    return site_name(cell[: found.start()]), UNITS[found[1].casefold()]


def _matrix_entries(header: _Row, rows: Sequence[_Row], notes: Sequence[_Row]) -> Iterator[Entry]:
    corner, *names = header.cells
    sites = {_heading(row.cells[0])[0] for row in rows if row.cells[0]}
    if _heading(corner)[0] in sites:
        corner, names = "", header.cells  # the corner was left out
    default = _unit_in(corner, header.where) or _common_unit(notes)
    columns = [_heading(name) for name in names]
    timed = {n for row in rows for n, cell in enumerate(row.cells[1:]) if _is_number(cell)}
    remarks = {
        site
        for n, (site, _) in enumerate(columns)
        if _SUMMARY.fullmatch(site) or (site not in sites and n not in timed)
    }
    for row in rows:
        site, row_unit = _heading(row.cells[0])
        if _is_number(site) and site not in dict(columns):
            raise ValueError(
                f"{row.where}: it begins with {site!r}: put the name of its site first"
            )
        if len(row.cells) - 1 > len(columns):
            raise ValueError(
                f"{row.where}: a round trip needs the names of two sites, and {row.cells[-1]!r} "
                f"has none above it in {header.where}: add it, or write decimals with a point"
            )
        for (other, unit), cell in zip(columns, row.cells[1:], strict=False):
            if unit and row_unit and unit != row_unit and _is_number(cell) and cell[-1].isdigit():
                raise ValueError(
                    f"{row.where}: the row and the column of {cell!r} name different units: write "
                    "the unit after the number"
                )
            # Any word may mark the diagonal.
            if other not in remarks and (other != site or _is_number(cell)):
                yield Entry(row.where, site, other, cell, unit or row_unit or default)


# --- a line for each pair ------------------------------------------------------------------------


def _site_columns(row: _Row) -> tuple[int, int] | None:
    """The first two neighbouring cells with names."""
    if len(row.cells) == 3 and row.cells[0].casefold() == "x" and _is_name(row.cells[1]):
        return 0, 1  # here x is a site, and no mark for a missing value
    pairs = itertools.pairwise(range(len(row.cells)))
    return next((pair for pair in pairs if all(_is_name(row.cells[n]) for n in pair)), None)


def _pair_entries(rows: Sequence[_Row], notes: Sequence[_Row]) -> Iterator[Entry]:
    with_times = [row for row in rows if any(map(_is_number, row.cells[2:]))]
    sites = {site_name(cell) for row in with_times for cell in row.cells[:2]}
    start = rows.index(with_times[0]) if with_times else 0
    # A row above the first time is a pair too if it has two sites, unless it names a unit.
    while start and {*map(site_name, rows[start - 1].cells[:2])} <= sites:
        if _unit_in(" ".join(rows[start - 1].cells[2:]), rows[start - 1].where):
            break
        start -= 1
    header = rows[start - 1] if start and len(rows[start - 1].filled) > 2 else None
    titles, rows = rows[: start - bool(header)], rows[start:]
    a, b, time = _columns(header, with_times) if header else (0, 1, 2)
    headings = [cell.casefold() for cell in header.cells] if header else [""] * 3
    default = _unit_in(header.cells[time], header.where) if header else None
    default = default or _common_unit([*titles, *notes])
    for row in rows:
        if header and row.cells == header.cells:
            continue
        if not max(a, b, time) < len(row.cells) <= len(headings):
            raise ValueError(
                f"{row.where}: expected two sites and a time, as in `berlin,paris,18.5`, and "
                f"found {', '.join(map(repr, row.cells))}"
            )
        text = row.cells[time]
        if not is_blank(text):
            text += dict(zip(headings, row.cells, strict=False)).get("unit", "")
        yield Entry(row.where, site_name(row.cells[a]), site_name(row.cells[b]), text, default)


def _columns(header: _Row, rows: Sequence[_Row]) -> tuple[int, int, int]:
    """The columns of the two sites and of the time. Raises ValueError if that is not clear."""
    if len(header.cells) == 3:
        return 0, 1, 2
    a, b = next(filter(None, map(_site_columns, rows)), (0, 1))
    numeric = {n for row in rows for n, cell in enumerate(row.cells) if _is_number(cell)}
    times = {n: cell for n, cell in enumerate(header.cells) if n in numeric and n > b}
    for pattern in ("", "avg|average|mean|median|p50", "rtt|round|latency|ping"):
        found = [n for n, cell in times.items() if re.search(pattern, cell, re.IGNORECASE)]
        if len(found) == 1:
            return a, b, found[0]
    raise ValueError(
        f"{header.where}: which of {', '.join(map(repr, header.filled))} is the round trip? Keep "
        "only two sites and that column"
    )


# --- YAML ----------------------------------------------------------------------------------------


def yaml_entries(text: str) -> Iterator[Entry]:
    """The values of `berlin: {paris: 18}`. Raises ValueError."""
    import yaml

    try:
        root = yaml.compose(text, yaml.BaseLoader)  # All scalars stay text, also `no` for Norway.
    except (yaml.YAMLError, RecursionError) as error:
        raise ValueError(f"it is not YAML: {' '.join(str(error).split())}") from None

    def pairs(node: yaml.Node) -> Iterator[tuple[str, yaml.Node]]:
        if isinstance(node, yaml.MappingNode):
            yield from ((scalar(key), value) for key, value in node.value)
        elif node.value:
            raise ValueError(f"{where(node)}: expected a mapping, as in `berlin: {{paris: 18}}`")

    def scalar(node: yaml.Node) -> str:
        if not isinstance(node, yaml.ScalarNode):
            raise ValueError(f"{where(node)}: expected a name or a number")
        return str(node.value)

    def where(node: yaml.Node) -> str:
        return f"line {node.start_mark.line + 1}"

    for site, others in pairs(root) if root else ():
        for other, time in pairs(others):
            yield Entry(where(time), site_name(site), site_name(other), scalar(time))
