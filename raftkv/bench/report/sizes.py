"""Compares each cluster size with the next smaller one. Pure.

Latency is compared under the lightest load, where no request waits for another, and the rate under
the heaviest.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

from raftkv.base.words import pluralize
from raftkv.bench.report.spread import Difference, compare

Row = dict[str, Any]

SATURATED: Final = 0.9
"""A store that answers less than this share of the offered rate is saturated."""
WAITING_SHARE_MAX: Final = 0.1
INTERVAL_FACTOR_MAX: Final = {False: 2, True: 10}
"""An interval whose ends are further apart says nothing. The key is whether it is decided."""


class Cost(NamedTuple):
    """One metric of a cluster size, compared with the next smaller size."""

    field: str
    row: Row
    before: Row

    def estimate(self) -> dict[str, Any]:
        """The result of `compare` for the two figures, as JSON. What is unknown is None."""
        ours, theirs = (row[f"{self.field}_by_round"] for row in (self.row, self.before))
        found = Difference() if None in (*ours, *theirs) else compare(ours, theirs)
        return {
            "ratio": found.ratio and round(found.ratio, 3),
            "interval": found.interval and [round(end, 3) for end in found.interval],
            "decided": found.is_decided,
            "real": found.is_real,
        }


def _series(rows: Sequence[Row]) -> Iterator[list[dict[str, Row]]]:
    """Group rows by store and load, and pick the rows that represent each size."""
    grouped: dict[tuple[Any, ...], dict[int, list[Row]]] = defaultdict(lambda: defaultdict(list))
    for row in rows:
        if "placement" not in row:
            grouped[_kind(row)][row["members"]].append(row)
    for by_size in grouped.values():
        if len(by_size) > 1:
            # An interrupted run lacks the heavier loads of its last size.
            clients = set.intersection(*({r["clients"] for r in each} for each in by_size.values()))
            yield [
                _figures([row for row in by_size[size] if row["clients"] in clients])
                for size in sorted(by_size)
            ]


def _kind(row: Row) -> tuple[str, str, str]:
    return row["store"], f"{row['reads_percent']}% reads", f"{row['value_bytes']} bytes"


def _figures(rows: list[Row]) -> dict[str, Row]:
    rows = sorted(rows, key=lambda row: (row["clients"], row["rate"]))
    lightest, heaviest = rows[0], rows[-1]
    if heaviest["rate"] and heaviest["per_second"] >= SATURATED * heaviest["rate"]:
        return {"p50_ms": lightest}  # It has answered what was offered, which shows no limit.
    return {"p50_ms": lightest, "per_second": heaviest}


def _costs(before: dict[str, Row], size: dict[str, Row]) -> list[Cost]:
    return [Cost(field, row, before[field]) for field, row in size.items() if field in before]


def undecided(rows: Sequence[Row]) -> list[Row]:
    """Select the rows whose comparison needs more rounds."""
    costs = [cost for sizes in _series(rows) for pair in pairwise(sizes) for cost in _costs(*pair)]
    open_ = [cost for cost in costs if not cost.estimate()["decided"]]
    return [row for row in rows if any(row is cost.row or row is cost.before for cost in open_)]


def summary(rows: Sequence[Row]) -> list[Row]:
    """Summarize each size of each series, for the JSON and for `conclusion`."""
    found = []
    for sizes in _series(rows):
        for before, size in pairwise([{}, *sizes]):
            first = size["p50_ms"]
            item = {
                name: first[name] for name in ("store", "members", "reads_percent", "value_bytes")
            }
            item["survives"] = (first["members"] - 1) // 2
            item["versus"] = before["p50_ms"]["members"] if before else None
            item["waiting_share"] = max(row.get("waiting_share", 0.0) for row in size.values())
            item |= {"gap_ms": first["gap_ms"]} if "gap_ms" in first else {}
            for field, row in size.items():
                item[field] = {"value": row[field], "clients": row["clients"], "rate": row["rate"]}
            for cost in _costs(before, size):
                item[cost.field] |= cost.estimate()
            found.append(item)
    return found


def conclusion(items: Sequence[Row], *, is_busy: bool = False) -> str:
    """Format the summary that ends the output. It is empty if no sizes were compared."""
    lines = []
    for heading, sizes in comparisons(items):
        lines += ["", heading, *(f"  {each}" for each in sizes)]
    return "".join(f"{line}\n" for line in [*lines, *remarks(items, is_busy=is_busy)])


def comparisons(items: Sequence[Row]) -> list[tuple[str, list[str]]]:
    """Return the heading of each series, with a line for each of its sizes."""
    found: list[tuple[str, list[str]]] = []
    varies = [len(set(each)) > 1 for each in zip(*map(_kind, items), strict=True)]
    for item in items:
        if item["versus"] is None:
            words = [word for word, shown in zip(_kind(item), varies, strict=True) if shown]
            found.append((_heading(item, ", ".join(words)), []))
        found[-1][1].append(_line(item))
    return found


def remarks(items: Sequence[Row], *, is_busy: bool) -> list[str]:
    """Say what limits the comparisons.

    `is_busy` says that other programs, rather than other members, made the members wait.
    """
    lines = []
    figures = [item.get(field, {}) for item in items for field in ("p50_ms", "per_second")]
    if any(each.get("decided") is False for each in figures):
        lines.append("Some comparisons need more rounds: raise --rounds or --extra-time.")
    waiting = max((item["waiting_share"] for item in items), default=0.0)
    if waiting > WAITING_SHARE_MAX and not is_busy:
        lines += [
            f"Members waited for a CPU up to {waiting:.0%} of the time, which adds to the costs.",
            "Use --failures to estimate costs on separate hosts, or --hosts to measure them.",
        ]
    return lines


def _heading(item: Row, series: str) -> str:
    light = item["p50_ms"]
    heavy = item.get("per_second")
    if light["rate"] or heavy is None:
        loads = f"Median latency at {light['rate']:,}/s, and throughput if saturated"
    else:
        clients = pluralize(light["clients"], "client")
        loads = f"Median latency with {clients}, throughput with {heavy['clients']}"
    return f"{loads}{f' ({series})' if series else ''}; changes have 95% intervals:"


def _line(item: Row) -> str:
    verb = "survives" if item["members"] == 1 else "survive"
    line = (
        f"{pluralize(item['members'], 'member')} {verb} {pluralize(item['survives'], 'failure')}: "
    )
    line += f"{item['p50_ms']['value']:.2f} ms"
    if "per_second" in item:
        line += f", {item['per_second']['value']:,.0f}/s"
    if "gap_ms" in item:
        line += f", failover in {item['gap_ms']:,} ms"
    changes = [
        f"{word} {describe_change(item[field])}"
        for word, field in (("latency", "p50_ms"), ("throughput", "per_second"))
        if "ratio" in item.get(field, {})
    ]
    return f"{line}; versus {item['versus']}: {', '.join(changes)}" if changes else line


def is_informative(figure: Row) -> bool:
    """Whether the interval in a result of `Cost.estimate` is narrow enough to be worth showing."""
    interval = figure["interval"]
    return bool(interval and interval[1] <= INTERVAL_FACTOR_MAX[figure["decided"]] * interval[0])


def describe_change(figure: Row) -> str:
    """Format the result of `Cost.estimate`, such as `-15% (-20% to -9%)`."""
    if figure["ratio"] is None:
        return "unknown"
    note = "too few rounds"
    if is_informative(figure):
        low, high = figure["interval"]
        note = f"{low - 1:+.0%} to {high - 1:+.0%}{'' if figure['decided'] else ', undecided'}"
    return f"{figure['ratio'] - 1:+.0%} ({note})"
