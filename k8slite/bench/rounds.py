"""Reduces repeated measurements of k8slite and Kubernetes to medians and ratios. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

__all__ = ["K8SLITE", "KUBERNETES", "medians"]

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
        rate, other = (middle.get(each, {}).get("per_second") for each in (ours, theirs))
        if rate and other:
            middle[ours]["ratio"] = round(rate / other, 2)
        found += middle.values()
    return found


def _median(rounds: list[Row]) -> Row:
    ordered = sorted(rounds, key=lambda row: row.get("per_second", 0))
    rates = [row.get("per_second") for row in rounds]
    return {**ordered[len(ordered) // 2], "rates": rates, "by_round": rounds}
