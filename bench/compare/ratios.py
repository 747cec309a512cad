"""Computes ratios between two checkouts' results, and separates real changes from noise (pure)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import median
from typing import Any, Final, NamedTuple

from raftkv.bench.report.columns import table
from raftkv.bench.report.spread import NOISE, compare, with_spread

BETTER: Final = "better"
WORSE: Final = "WORSE"
COLUMNS: Final = {
    "MEASUREMENT": "what",
    "BEFORE": "before",
    "NOW": "now",
    "RATIO": "ratio",
    "BY ROUND": "range",
    "VERDICT": "verdict",
}


class Figure(NamedTuple):
    """Something that is measured. More of a rate is better, and less of anything else."""

    name: str
    is_rate: bool = False


def turns(rounds: int) -> list[int]:
    """Order the two sides as 0 1, 1 0, 0 1 and so on, so that neither always runs first."""
    return [side for number in range(rounds) for side in ((1, 0) if number % 2 else (0, 1))]


def compared(figure: Figure, before: Sequence[float], now: Sequence[float]) -> dict[str, Any]:
    """Build the result row that compares one metric before and after a change."""
    ratios = [ours / theirs for theirs, ours in zip(before, now, strict=True) if theirs]
    ratio, interval, is_real = compare(now, before)
    verdict = NOISE if interval else "unknown"
    if ratio is not None and is_real:
        verdict = BETTER if (ratio > 1) == figure.is_rate else WORSE
    return {
        "what": figure.name,
        "before_by_round": list(before),
        "now_by_round": list(now),
        "ratio_by_round": ratios,
        "ratio": ratio,
        "verdict": verdict,
    }


def report(results: Mapping[str, Any]) -> str:
    """Format the results table, followed by a line that names any regressions."""
    rows, commit = results["results"], results["commit"]
    newer = results.get("newer") or "this checkout"
    worse = [row["what"] for row in rows if row["verdict"] == WORSE]
    return (
        f"# {newer} against {commit}; RATIO is NOW / BEFORE, ± the furthest of the rounds\n"
        + table(COLUMNS, [_shown(row) for row in rows])
        + f"Worse than {commit} beyond the noise: {'; '.join(worse) or 'nothing'}\n"
    )


def _shown(row: Mapping[str, Any]) -> dict[str, Any]:
    shown = dict(row)
    for side in ("before", "now"):
        shown[side] = with_spread(median(row[f"{side}_by_round"]), row[f"{side}_by_round"])
    if ratios := row["ratio_by_round"]:
        shown |= {
            "ratio": f"{row['ratio']:.2f}",
            "range": f"{min(ratios):.2f} to {max(ratios):.2f}" if len(ratios) > 1 else "",
        }
    return shown
