"""Reduces repeated measurements of k8slite and Kubernetes to medians and ratios. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from statistics import median
from typing import Any

from raftkv.bench.report.spread import ratio_of

K8SLITE, KUBERNETES = "k8slite", "kubernetes"

Row = dict[str, Any]


def medians(
    rows: Iterable[Row], *fields: str, ours: str = K8SLITE, theirs: str = KUBERNETES
) -> list[Row]:
    """Group rows by `fields` and `server`, and keep each group's median by `per_second`.

    That row also lists the whole group in `by_round`, and its throughputs in `rates`. The row of
    `ours` gets its `ratio` to that of `theirs`.
    """
    cells: dict[tuple[Any, ...], dict[str, list[Row]]] = {}
    for row in rows:
        cell = cells.setdefault(tuple(row[field] for field in fields), {})
        cell.setdefault(row["server"], []).append(row)
    found: list[Row] = []
    for cell in cells.values():
        middle = {server: _median(rounds) for server, rounds in cell.items()}
        if ratio := ratio_of(_rates(cell.get(ours, [])), _rates(cell.get(theirs, []))):
            middle[ours]["ratio"] = round(ratio, 2)
        found += middle.values()
    return found


def _median(rounds: list[Row]) -> Row:
    ordered = sorted(rounds, key=lambda row: row.get("per_second", 0))
    rates = [row.get("per_second") for row in rounds]
    middle = {**ordered[len(ordered) // 2], "rates": rates, "by_round": rounds}
    if known := _rates(rounds):
        middle["per_second"] = round(median(known), 2)
    return middle


def _rates(rounds: list[Row]) -> list[float]:
    return [row["per_second"] for row in rounds if row.get("per_second") is not None]
