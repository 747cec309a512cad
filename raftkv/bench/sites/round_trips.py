"""Round trips between sites: a built-in table, and the values of users' tables. Pure.

The built-in cities have IBM Cloud's published averages. `regions.py` has those of other clouds.
"""

from __future__ import annotations

import difflib
import itertools
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from statistics import fmean
from typing import Final, NamedTuple

import attrs

from raftkv.bench.sites import regions
from raftkv.bench.sites.tables import UNITS, Entry, is_blank, table_entries, yaml_entries

WITHIN_SITE_SECONDS: Final = 0.0001
SECONDS_MAX: Final = 5.0
SITES_MAX: Final = 300
CELLS_MAX: Final = SITES_MAX**2
WITHIN_SITE_SECONDS_MAX: Final = 0.01
AROUND_THE_EARTH: Final = 0.4
"""A slow round trip, in seconds. A smaller number without a unit could mean seconds or ms."""
DIRECTIONS_RATIO_MAX: Final = 5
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
_TIME: Final = re.compile(rf"\+?((?:\d+(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?)({'|'.join(UNITS)}|)")


@attrs.frozen
class RoundTrips:
    """Round trips in seconds and their sources, by pair of sites.

    With `knows_regions`, the regions of clouds need not be listed.
    """

    seconds: Mapping[frozenset[str], float]
    sources: Mapping[frozenset[str], str] = attrs.field(factory=dict)
    knows_regions: bool = False
    has_own: bool = False
    """Whether the user has given a table."""

    def source(self, a: str, b: str) -> str:
        """Name the source of the round-trip time between two different sites."""
        pair = frozenset((a, b))
        found = None if pair in self.seconds else regions.round_trip(a, b)
        return found.source if found else self.sources.get(pair, "your own table")

    def with_own(self, own: RoundTrips) -> RoundTrips:
        """Return a copy in which a user's table adds to or overrides these round-trip times."""
        sources = {pair: text for pair, text in self.sources.items() if pair not in own.seconds}
        return attrs.evolve(
            self, seconds={**self.seconds, **own.seconds}, sources=sources, has_own=True
        )

    def between(self, a: str, b: str) -> float:
        """The round trip between two sites, in seconds. Raises ValueError if it is not known."""
        found = self.seconds.get(frozenset((a, b)), WITHIN_SITE_SECONDS if a == b else None)
        if found is not None:
            return found
        if self.knows_regions and (regional := regions.round_trip(a, b)):
            return regional.seconds
        known = sorted(set().union(*self.seconds))
        clouds = list(regions.LOCATIONS) if self.knows_regions else []
        advice = "give your own table with --round-trips FILE"
        if self.has_own:
            advice = "add it to your table"
        for site in (a, b):
            if site in known or regions.region_of(site) in clouds:
                continue
            near = difflib.get_close_matches(site, [*known, *clouds], 1)
            more = ", and regions such as us-east-1, us-central1 and eastus" if clouds else ""
            hint = f"did you mean {near[0]}?" if near else f"there are {', '.join(known)}{more}."
            raise ValueError(f"there is no site {site!r}: {hint} For others, {advice}")
        raise ValueError(f"the round trip between {a} and {b} is not known: {advice}")


class _Value(NamedTuple):
    entry: Entry
    seconds: float
    has_unit: bool
    """Whether the cell itself names a unit."""

    def __str__(self) -> str:
        where, source, target, text, _ = self.entry
        return f"{where}: {text!r} from {source} to {target}"

    @property
    def may_be_seconds(self) -> bool:
        return not (self.has_unit or self.entry.unit) and self.seconds * 1000 < AROUND_THE_EARTH


def read_round_trips(text: str, *, is_yaml: bool) -> RoundTrips:
    """Parse a table. Numbers without any unit are milliseconds. Raises ValueError.

    If both directions are given, their mean counts.
    """
    found: dict[frozenset[str], list[_Value]] = {}
    for entry in _limited(yaml_entries(text) if is_yaml else table_entries(text)):
        if not is_blank(entry.text):
            value = _value(entry)
            if entry.source != entry.target or value.seconds:  # zeros fill many a diagonal
                found.setdefault(frozenset((entry.source, entry.target)), []).append(value)
    if not found:
        raise ValueError("it has no round trips: write lines such as `berlin,paris,18`")
    used = {pair: _used(values) for pair, values in found.items()}
    table = RoundTrips({pair: fmean(v.seconds for v in values) for pair, values in used.items()})
    _check_units([value for pair in used if len(pair) == 2 for value in used[pair]], table)
    return table


def _limited(entries: Iterable[Entry]) -> Iterator[Entry]:
    """Refuse a table that would take minutes to check. YAML aliases make one from a small file."""
    sites: set[str] = set()
    for count, entry in enumerate(entries, 1):
        sites.update((entry.source, entry.target))
        if len(sites) > SITES_MAX or count > CELLS_MAX:
            raise ValueError(
                f"{entry.where}: the table has more than {SITES_MAX} sites or {CELLS_MAX:,} "
                "values: keep only the sites that you need"
            )
        yield entry


def _value(entry: Entry) -> _Value:
    where, source, target, text, unit = entry
    if not (source and target):
        raise ValueError(f"{where}: a round trip needs the names of two sites: {text!r} lacks one")
    word = "".join(text.split()).casefold()
    found = _TIME.fullmatch(word.replace(",", "."))
    scale = UNITS.get(found[2] if found else "", unit or UNITS["ms"])
    if re.match(r"[1-9]\d{0,2},\d{3}(?!\d)", word) and scale < 1:
        raise ValueError(f"{where}: the comma in {text!r} may mean thousands: use a point or none")
    if not found:
        raise ValueError(
            f"{where}: {text!r} is no round trip: write a time such as 18.5 or 18.5ms, or leave "
            "the cell empty"
        )
    value = _Value(entry, float(found[1]) * scale, bool(found[2]))
    if value.seconds > SECONDS_MAX:
        raise ValueError(
            f"{where}: {text!r} is no round trip, as it means {value.seconds:g} s and the most is "
            f"{SECONDS_MAX:g} s: correct the number or its unit"
        )
    if source == target and value.seconds > WITHIN_SITE_SECONDS_MAX and not value.has_unit:
        raise ValueError(
            f"{value} is long within one site. If the row is shifted, give it a cell for each "
            "column; if it is right, write its unit after it"
        )
    return value


def _used(values: Sequence[_Value]) -> Sequence[_Value]:
    """The values of one pair, without the zeros of an unused half. Raises ValueError."""
    used = [value for value in values if value.seconds] or values
    low, high = (pick(used, key=lambda value: value.seconds) for pick in (min, max))
    if not high.seconds and not high.has_unit:
        raise ValueError(
            f"{high} may mean that it was not measured: write the time or nothing; if both are one "
            "site, spell them alike"
        )
    if high.seconds > DIRECTIONS_RATIO_MAX * low.seconds + WITHIN_SITE_SECONDS_MAX:
        raise ValueError(
            f"{low} contradicts {high}: correct or delete one, or name its unit, as in 0.064s"
        )
    return used


def _check_units(values: Sequence[_Value], table: RoundTrips) -> None:
    """Reject numbers that look like seconds rather than milliseconds. Raises ValueError."""
    doubtful = [value for value in values if value.may_be_seconds]
    sites = set[str]().union(*table.seconds)
    for value in doubtful:
        # Two sites that are close together are about equally far from each other site.
        a, b = value.entry.source, value.entry.target
        trips = ([table.seconds.get(frozenset((x, c))) for x in (a, b)] for c in sites - {a, b})
        are_apart = any(x and y and abs(x - y) > max(x, y, 0.02) / 4 for x, y in trips)
        if are_apart or len(doubtful) == len(values) or value.seconds < WITHIN_SITE_SECONDS:
            number = value.entry.text
            raise ValueError(
                f"{value} may be seconds or milliseconds: write {number}s or {number}ms, or put "
                "(s) or (ms) into the heading of its column or into a title"
            )


_CITIES: Final = read_round_trips(_REGIONS, is_yaml=False).seconds
_ZONE_PAIRS: Final = [frozenset(pair) for pair in itertools.combinations(_ZONES, 2)]
BUILT_IN: Final = RoundTrips(
    {**_CITIES, **dict.fromkeys(_ZONE_PAIRS, regions.ZONE_SECONDS)},
    dict.fromkeys(_CITIES, "IBM Cloud's published averages of August 2024")
    | dict.fromkeys(_ZONE_PAIRS, regions.ZONES),
    knows_regions=True,
)
"""Eight cities, the zones of one region, and the regions of three clouds."""
