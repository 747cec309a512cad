"""Round trips between sites: a built-in table, and tables in CSV or YAML. Pure.

The built-in regions are IBM Cloud's published averages of August 2024.
"""

from __future__ import annotations

import csv
import difflib
import itertools
import math
import re
import unicodedata
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from raftkv.base.duration import parse_duration

__all__ = ["BUILT_IN", "RoundTrips", "read_round_trips", "site_name"]

WITHIN_SITE_SECONDS: Final = 0.0001
SECONDS_MAX: Final = 5.0
_REGIONS: Final = """\
,dallas,toronto,london,frankfurt,sao-paulo,tokyo,sydney
washington,31,19,75,91,118,164,214
dallas,,34,113,123,146,143,186
toronto,,,82,93,129,162,215
london,,,,13,188,243,261
frankfurt,,,,,198,233,250
sao-paulo,,,,,,283,328
tokyo,,,,,,,115
"""
_ZONES: Final = [f"zone-{letter}" for letter in "abcde"]
Entry = tuple[str, str, str, str]
"""Where it stands, two sites, and the time."""


@attrs.frozen
class RoundTrips:
    """Seconds, by the set of the two sites."""

    seconds: Mapping[frozenset[str], float]

    def between(self, a: str, b: str) -> float:
        """Raises ValueError if it is not known."""
        found = self.seconds.get(frozenset((a, b)), WITHIN_SITE_SECONDS if a == b else None)
        if found is not None:
            return found
        known = sorted(set().union(*self.seconds))
        advice = "give your own table with --round-trips FILE"
        for site in {a, b}.difference(known):
            near = difflib.get_close_matches(site, known, 1)
            hint = f"did you mean {near[0]}?" if near else f"there are {', '.join(known)}."
            raise ValueError(f"there is no site {site!r}: {hint} For others, {advice}")
        raise ValueError(f"the round trip between {a} and {b} is not known: {advice}")


def site_name(text: str) -> str:
    """The one spelling of a site: "São Paulo" is "sao-paulo"."""
    plain = "".join(c for c in unicodedata.normalize("NFKD", text) if not unicodedata.combining(c))
    return re.sub(r"[\s_]+", "-", plain.strip().casefold())


def read_round_trips(text: str, *, is_yaml: bool) -> RoundTrips:
    """Parse a table. Numbers without a unit are milliseconds. Raises ValueError.

    If both directions are given, their mean counts.
    """
    found: dict[frozenset[str], list[float]] = {}
    for where, a, b, time in _yaml_entries(text) if is_yaml else _csv_entries(text):
        if time.strip().casefold() in ("", "-", "–", "—", "n/a", "none"):
            continue
        pair = frozenset((site_name(a), site_name(b)))
        if "" in pair:
            raise ValueError(f"{where}: a round trip needs the names of two sites")
        found.setdefault(pair, []).append(_seconds(time, where))
    if not found:
        raise ValueError("it has no round trips: write lines such as `berlin,paris,18`")
    return RoundTrips({pair: sum(times) / len(times) for pair, times in found.items()})


def _seconds(text: str, where: str) -> float:
    word = "".join(text.split()).casefold()
    if re.fullmatch(r"[1-9]\d*,\d{3}(ms)?", word):
        raise ValueError(f"{where}: the comma in {text!r} may mean thousands: use a point or none")
    word = word.replace(",", ".")
    try:
        seconds = parse_duration(word) if word.endswith("s") else float(word) / 1000
    except ValueError:
        seconds = math.nan
    if not 0 <= seconds <= SECONDS_MAX:
        raise ValueError(f"{where}: {text!r} is no round trip: write milliseconds, from 0 to 5000")
    return seconds


def _csv_entries(text: str) -> Iterator[Entry]:
    """A matrix with sites in its first row and column, or lines of two sites and a time."""
    lines = [
        (f"line {number}", line)
        for number, line in enumerate(text.split("\n"), 1)
        if line.strip(" \t,;") and not line.lstrip('" ').startswith(("#", "sep="))
    ]
    delimiter = next((each for each in "\t;" if lines and each in lines[0][1]), ",")
    try:
        rows = [
            (where, next(csv.reader([line], delimiter=delimiter, skipinitialspace=True)))
            for where, line in lines
        ]
    except csv.Error as error:
        raise ValueError(f"it is not CSV: {error}") from None
    if not rows:
        return
    if any(len(row) > 1 and _is_site(row[1]) for _, row in rows[1:] or rows):
        for where, row in rows:
            cells = [*itertools.dropwhile(lambda cell: not cell.strip(), reversed(row))][::-1]
            if len(cells) != 3:
                raise ValueError(f"{where}: expected two sites and a time, as in `berlin,paris,18`")
            if where != rows[0][0] or not _is_site(cells[2]):  # The first line may be headings.
                yield where, cells[0], cells[1], cells[2]
        return
    for where, (site, *times) in rows[1:]:
        for other, time in itertools.zip_longest(rows[0][1][1:], times, fillvalue=""):
            yield where, site, other, time


def _is_site(cell: str) -> bool:
    return cell.strip()[:1].isalpha() and cell.strip().casefold() not in ("n/a", "none")


def _yaml_entries(text: str) -> Iterator[Entry]:
    """`berlin: {paris: 18}`."""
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
            yield where(time), site, other, scalar(time)


BUILT_IN: Final = RoundTrips(
    {
        **read_round_trips(_REGIONS, is_yaml=False).seconds,
        **{frozenset(pair): 0.002 for pair in itertools.combinations(_ZONES, 2)},
    }
)
"""Eight regions, and the zones of one region."""
