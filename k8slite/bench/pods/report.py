"""Combines the rounds of `bench pods` into rows with ratios, and formats them. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import median
from typing import Any, NamedTuple

from k8slite.bench.rounds import K8SLITE, KUBERNETES
from raftkv.base.cli.table import format_table
from raftkv.bench.report.spread import ratio_of, with_spread


class Figure(NamedTuple):
    """One measured value. For all figures, lower is better."""

    measurement: str
    unit: str
    value: float


Round = Mapping[str, Sequence[Figure]]
"""The figures of k8slite, and of Kubernetes if it was measured too."""


def combine(rounds: Sequence[Round]) -> list[dict[str, Any]]:
    """Return a row for each measurement, with every round's value for each side."""
    rows: dict[str, dict[str, Any]] = {}
    for each in rounds:
        for side, figures in each.items():
            for name, unit, value in figures:
                row = rows.setdefault(name, {"measurement": name, "unit": unit})
                row.setdefault(side, []).append(round(value, 3))
    for row in rows.values():
        theirs = row.get(KUBERNETES, [])
        if all(theirs) and (ratio := ratio_of(row[K8SLITE], theirs)) is not None:
            ratios = [round(a / b, 3) for a, b in zip(row[K8SLITE], theirs, strict=True)]
            row |= {"ratio": round(ratio, 3), "ratio_range": [min(ratios), max(ratios)]}
    return list(rows.values())


def show(found: Mapping[str, Any]) -> str:
    """Format the results as a table, followed by a legend and the programs' versions."""
    rows = found["results"]
    headings = ["MEASUREMENT", "UNIT", "K8SLITE"]
    notes = ["Lower is better."]
    if (rounds := len(rows[0][K8SLITE])) > 1:
        notes[0] += f" Values are medians of {rounds} rounds, ± the largest deviation."
    if KUBERNETES in rows[0]:
        headings += ["KUBERNETES", "RATIO (RANGE)" if rounds > 1 else "RATIO"]
        notes.append("A ratio is k8slite's median divided by Kubernetes'; its range is by round.")
    notes.append(", ".join(f"{name} {version}" for name, version in found["versions"].items()))
    return format_table(headings, map(_cells, rows)) + "\n" + "".join(f"{n}\n" for n in notes)


def _cells(row: Mapping[str, Any]) -> list[str]:
    cells = [row["measurement"], row["unit"], with_spread(median(row[K8SLITE]), row[K8SLITE])]
    if theirs := row.get(KUBERNETES):
        ratio = f"{row['ratio']:.2f}" if "ratio" in row else ""
        if ratio and len(theirs) > 1:
            ratio += " ({:.2f} to {:.2f})".format(*row["ratio_range"])
        cells += [with_spread(median(theirs), theirs), ratio]
    return cells
